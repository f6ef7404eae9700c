/**
 * An agent's connection to the control plane, through any server. If a server fails, it switches to the next one.
 * Earlier results stay valid, because leases and assignments are in the store. The watch of assignments switches too: a
 * server that has lost its quorum would otherwise send nothing, without an error.
 */
import type { ControlPlane } from "#agent/control-plane.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { heartbeatTiming } from "#model/cluster/lease-timing.ts";
import type { ServerList } from "./server-list.ts";

export interface FailoverControlPlaneOptions {
  readonly servers: ServerList;
  readonly controlPlaneOf: (server: string) => ControlPlane;
  readonly clock: Clock;
  /** Called when a server says that it does not serve. It may know those that do. Must not throw. */
  readonly askForServers?: (formerServer: string) => Promise<void>;
  /** Probes the kernel of a server that is slow to answer. Default: no machine counts as silent. */
  readonly isMachineSilent?: (server: string) => Promise<boolean>;
}

type OnLate = Parameters<ControlPlane["heartbeat"]>[1];

/** An embedded store has no more. With an external one, every node can be a server, and all would call all. */
const MAXIMUM_OTHER_SERVERS = 5;

export function createFailoverControlPlane(options: FailoverControlPlaneOptions): ControlPlane {
  const { servers, controlPlaneOf, clock } = options;
  /** This server has just confirmed a heartbeat that the current one has left unanswered. */
  let standIn: string | undefined;
  /** It is aborted when the server's machine is silent. Its connection would need seconds more to notice that. */
  const silences = new Map<string, AbortController>();

  function leave(server: string): void {
    const failure = new BlixardError("NODE_UNREACHABLE", `the machine of the server at ${server} does not answer`);
    servers.judge(server, failure);
    silences.get(server)?.abort(failure);
    silences.delete(server);
  }

  function probe(server: string): void {
    options.isMachineSilent?.(server).then(
      (isSilent) => isSilent && leave(server),
      () => undefined,
    );
  }

  /** Makes one attempt, because the agent decides when to retry. */
  async function call<T>(work: (controlPlane: ControlPlane) => Promise<T>, server = servers.current): Promise<T> {
    try {
      const { signal } = silences.getOrInsertComputed(server, () => new AbortController());
      return await unlessAborted(work(controlPlaneOf(server)), signal);
    } catch (error) {
      const wasCurrent = server === servers.current;
      const failure = servers.judge(server, toBlixardError(error), true);
      // After an election, the next server may be the one whose death has caused it.
      if (wasCurrent && server !== servers.current) probe(servers.current);
      throw failure;
    }
  }

  /**
   * A read is retried on another server, because the start of a guest must not fail if only one server has a problem.
   */
  async function read<T>(work: (controlPlane: ControlPlane) => Promise<T>): Promise<T> {
    for (let tries = 1; ; tries++) {
      const server = servers.current;
      try {
        return await call(work, server);
      } catch (error) {
        if (servers.current === server || tries >= servers.all.length) throw error;
      }
    }
  }

  /** A node that was away may know only former servers. */
  async function findingServers(server: string, granted: Promise<LeaseGrant>): Promise<LeaseGrant> {
    try {
      return await granted;
    } catch (error) {
      if (toBlixardError(error).code === "SHUTTING_DOWN") await options.askForServers?.(server);
      throw error;
    }
  }

  function heartbeatAt(server: string, leaseId: string, onLate: OnLate): Promise<LeaseGrant> {
    const { timeoutMs } = heartbeatTiming;
    return call(async (controlPlane) => {
      // A server's own agent calls it in process. Its store may lose a write during an election and wait for it.
      const answer = controlPlane.heartbeat(leaseId);
      const grant = await atMost(clock, timeoutMs, answer);
      if (grant !== undefined) return grant;
      answer.then(onLate, () => undefined);
      throw new BlixardError("DEADLINE_EXCEEDED", `no heartbeat was confirmed within ${timeoutMs} ms`);
    }, server);
  }

  /**
   * If the server is slow or fails, all others are asked too, and the first confirmation counts. One server after the
   * other would take too long after an election: see `lease-timing.ts`.
   */
  async function heartbeat(leaseId: string, onLate: OnLate): Promise<LeaseGrant> {
    const { current, all } = servers;
    standIn = undefined;
    const first = heartbeatAt(current, leaseId, onLate);
    const early = await atMost(clock, heartbeatTiming.askOthersAfterMs, first).catch(rethrowLostLease);
    if (early !== undefined) return early;
    const asked = all.filter((server) => server !== current).slice(0, MAXIMUM_OTHER_SERVERS);
    if (asked.length > 0) probe(current);
    const others = asked.map((server) => heartbeatAt(server, leaseId, onLate));
    try {
      const answers = [first, ...others].map(async (grant, index) => [await grant, asked[index - 1]] as const);
      const [grant, server] = await Promise.any(answers);
      standIn = server;
      return grant;
    } catch {
      await Promise.all(others.map((other) => other.catch(rethrowLostLease)));
      return first;
    }
  }

  return {
    register(registration, absenceMs) {
      // The deadline of guests is not extended meanwhile, so it must not wait for a silent server, such as one whose role is changing.
      const server = standIn !== undefined && servers.all.includes(standIn) ? standIn : servers.current;
      standIn = undefined;
      return findingServers(
        server,
        call((controlPlane) => controlPlane.register(registration, absenceMs), server),
      );
    },
    heartbeat: (leaseId, onLate) => findingServers(servers.current, heartbeat(leaseId, onLate)),
    async *watchAssignments(signal) {
      const server = servers.current;
      const until = AbortSignal.any([signal, servers.whileCurrent]);
      try {
        yield* controlPlaneOf(server).watchAssignments(until);
      } catch (error) {
        if (!until.aborted) throw servers.judge(server, toBlixardError(error), true);
      }
    },
    reportStatus: (report, signal) => call((controlPlane) => controlPlane.reportStatus(report, signal)),
    endMigration: (vmId, epoch, end) => call((controlPlane) => controlPlane.endMigration(vmId, epoch, end)),
    permitJobStart: (vmId, instanceId) => call((controlPlane) => controlPlane.permitJobStart(vmId, instanceId)),
    changeVolume: (change) => call((controlPlane) => controlPlane.changeVolume(change)),
    changeDiskCopy: (vmId, change) => call((controlPlane) => controlPlane.changeDiskCopy(vmId, change)),
    readVmSecrets: (vmId, generation) => read((controlPlane) => controlPlane.readVmSecrets(vmId, generation)),
    resolveImage: (name, digest) => read((controlPlane) => controlPlane.resolveImage(name, digest)),
    listImageDeletions: () => read((controlPlane) => controlPlane.listImageDeletions()),
    listImages: () => read((controlPlane) => controlPlane.listImages()),
    // These follow the current server. Their callers retry, and the calls above notice a server that has failed.
    listSpareImages: () => controlPlaneOf(servers.current).listSpareImages(),
    askRestartTurn: (vmId, failedMs) => controlPlaneOf(servers.current).askRestartTurn(vmId, failedMs),
    findLogDestination: (vmId, senderId) => controlPlaneOf(servers.current).findLogDestination(vmId, senderId),
    watchObjects: (signal) =>
      controlPlaneOf(servers.current).watchObjects(AbortSignal.any([signal, servers.whileCurrent])),
  };
}

/** Every server would give this answer. */
function rethrowLostLease(error: unknown): undefined {
  if (toBlixardError(error).code === "LEASE_LOST") throw error;
}
