/**
 * A thousand agents as a server sees them: each with its certificate and connection, its lease, and its watches of
 * assignments and port routes. Their guests run as soon as they are assigned.
 */
import { setTimeout as pause } from "node:timers/promises";
import { connect } from "node:tls";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import type { ControlPlane } from "#agent/control-plane.ts";
import { createCertificateIssuer } from "#control/access/certificate-issuer.ts";
import { createMembership } from "#control/cluster/membership.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import type { Clock } from "#base/clock.ts";
import { untilNextIntervalMs } from "#base/waiting.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { readCluster } from "#store/repositories/cluster-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { createNodeClient } from "#wire/rpc-error.ts";
import { inParallel, nodeIdAt, registrationOf } from "./stored-cluster.ts";

export interface RemoteNodes extends AsyncDisposable {
  /** Number of guests that run or ran on these nodes. A guest that moves counts again. */
  readonly startedGuests: number;
  /** Number of times that a node has fetched all its VMs. */
  readonly snapshots: number;
  /** Whether the server has confirmed a heartbeat of every node that began after this `performance.now()`. */
  areConfirmedSince(startMs: number): boolean;
  /** Ends some nodes without notice. Resolves with their leases, by node. */
  lose(count: number): Promise<ReadonlyMap<string, string>>;
}

interface RemoteNode {
  readonly nodeId: string;
  readonly leaseId: string;
  end(): Promise<void>;
}

/** As often as agents send them. */
const HEARTBEAT_INTERVAL_MS = 3_000;
const RETRY_MS = 1_000;
const MAXIMUM_RETRIES = 100;
/** A loaded machine may delay this process, and the nodes must not be lost for that. */
const ABSENCE_MS = 300_000;

/** @param address of the server's API */
export async function startRemoteNodes(store: KeyValueStore, address: string, count: number): Promise<RemoteNodes> {
  const clock = createSystemClock();
  const clusterId = (await readCluster(store))?.id ?? "";
  const repository = createAccessRepository(store);
  const issuer = createCertificateIssuer({ repository, clusterId, clock });
  const view = () => ({ serverParts: new Map(), nodes: () => [], node: () => undefined, policy: () => undefined });
  const membership = createMembership({ repository, issuer, clock, view });
  const tracing = { active: () => undefined };
  const nodes: RemoteNode[] = [];
  const startedGuests = new Set<string>();
  const confirmedMs = new Map<string, number>();
  let snapshots = 0;

  async function connect(nodeId: string): Promise<RemoteNode> {
    const material = await requestCertificate((requestPem) =>
      membership.certifyOwnNode({ nodeId, addresses: ["127.0.0.1"], requestPem }),
    );
    const connection = connectAs(material, clusterId, address);
    const client = createNodeClient(ControlPlaneService, connection.transport);
    const controlPlane = createRemoteControlPlane({
      client,
      instanceId: `run-of-${nodeId}`,
      clock: createSystemClock(),
      tracing,
    });
    const { leaseId } = await retry(() => controlPlane.register(registrationOf(nodeId), ABSENCE_MS));
    const ended = new AbortController();
    const { signal } = ended;
    async function beat(): Promise<void> {
      const startMs = performance.now();
      await controlPlane.heartbeat(leaseId);
      confirmedMs.set(nodeId, startMs);
    }
    const work = Promise.allSettled([sendHeartbeats(beat, clock, signal), runGuests(controlPlane, nodeId, signal)]);
    return {
      nodeId,
      leaseId,
      async end() {
        ended.abort();
        connection.session.abort();
        await work;
      },
    };
  }

  async function runGuests(controlPlane: ControlPlane, nodeId: string, signal: AbortSignal): Promise<void> {
    let sequence = 0;
    const noteStart = ({ vmId, epoch }: VmAssignment): void => void startedGuests.add(`${vmId} ${epoch}`);
    const report = async (assignment: VmAssignment): Promise<void> => {
      const { vmId, epoch, generation, role } = assignment;
      const removed = role === "former";
      const status = aStatus({ vmId, nodeId, epoch, observedGeneration: generation, removed });
      await retry(() => controlPlane.reportStatus({ status, sequence: ++sequence }, signal), signal);
      if (!removed) noteStart(assignment);
    };
    async function follow(): Promise<void> {
      for await (const event of controlPlane.watchAssignments(signal)) {
        if (event.kind === "assigned") await report(event.assignment);
        if (event.kind !== "snapshot") continue;
        snapshots++;
        const known = new Map(event.statuses.map((status) => [status.vmId, status]));
        for (const assignment of event.assignments) {
          if (known.get(assignment.vmId)?.epoch === assignment.epoch) noteStart(assignment);
          else await report(assignment);
        }
      }
    }

    // Under load, a watch can fail. Without another one, the benchmark would wait for these guests forever.
    while (!signal.aborted) {
      await follow().catch(() => undefined);
      await pause(RETRY_MS, undefined, { signal });
    }
  }

  const nodeIds = Array.from({ length: count }, (_, index) => nodeIdAt(index));
  await inParallel(nodeIds, async (nodeId) => void nodes.push(await connect(nodeId)));
  return {
    get startedGuests() {
      return startedGuests.size;
    },
    get snapshots() {
      return snapshots;
    },
    areConfirmedSince: (startMs) => nodes.every(({ nodeId }) => (confirmedMs.get(nodeId) ?? 0) >= startMs),
    async lose(lost) {
      const ended = nodes.splice(-lost);
      await Promise.all(ended.map((node) => node.end()));
      return new Map(ended.map(({ nodeId, leaseId }) => [nodeId, leaseId]));
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(nodes.map((node) => node.end()));
    },
  };
}

/**
 * Without the timeouts of real agents: this process waits for its processor, and a thousand connections that are opened
 * again and again would be measured instead.
 */
function connectAs(material: TrustMaterial, clusterId: string, address: string) {
  const [host = "", port] = address.split(":");
  const baseUrl = `https://${COMMON_SERVER_NAME}`;
  const createConnection = () =>
    connect({
      ...clientTlsOptions(material, { clusterId, now: Date.now }),
      host,
      port: Number(port),
      ALPNProtocols: ["h2"],
    });
  const session = new RemoteSession(baseUrl, {}, { createConnection });
  return { session, transport: createGrpcTransport({ baseUrl, sessionManager: session }) };
}

/**
 * Ignores errors of connections that the server has closed. Connect no longer listens for them after it has opened
 * another connection, so they would end the benchmark.
 */
class RemoteSession extends Http2SessionManager {
  override async request(...request: Parameters<Http2SessionManager["request"]>) {
    const stream = await super.request(...request);
    stream.session?.off("error", ignore).on("error", ignore);
    return stream;
  }
}

function ignore(): void {}

/** As an agent does when it starts: connections time out while many others connect. */
async function retry<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  for (let failures = 0; ; failures++) {
    try {
      return await work();
    } catch (error) {
      if (failures === MAXIMUM_RETRIES || signal?.aborted === true) throw error;
      await pause(RETRY_MS, undefined, { signal });
    }
  }
}

async function sendHeartbeats(beat: () => Promise<unknown>, clock: Clock, signal: AbortSignal): Promise<void> {
  const startMs = clock.monotonicMs();
  while (!signal.aborted) {
    await pause(untilNextIntervalMs(clock, startMs, HEARTBEAT_INTERVAL_MS), undefined, { signal });
    await beat().catch(() => undefined);
  }
}
