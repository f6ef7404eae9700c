/**
 * Renews the node's lease at least five times per TTL, and registers the node again if the lease is lost. A heartbeat
 * that fails is counted and repeated soon. Guests are not affected as long as the lease is valid.
 *
 *   register ─► beat … beat ─► LEASE_LOST ─► guests may not start ─► register ─► new snapshot ─► they may
 */
import { nodeHeartbeatMissed } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { planFenceDeadline, PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { heartbeatTiming } from "#model/cluster/lease-timing.ts";
import { atMost, retryWhile, untilNextIntervalMs } from "#base/waiting.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { Logger, Telemetry } from "#telemetry/port.ts";
import type { AgentRegistration, ControlPlane, Heartbeat } from "../control-plane.ts";

export interface HeartbeatOptions {
  readonly controlPlane: Pick<ControlPlane, "register" | "heartbeat">;
  /** When its `server` or what it offers to guests changes, the node registers again. */
  readonly registration: () => AgentRegistration;
  /** At the deadline, the guardian ends the guests that may start on another node, even if this process is dead. */
  readonly runtime: Pick<Runtime, "setDeadline">;
  /**
   * The lease was lost, and VMs may have moved to other nodes. The node registers again when this has resolved. It is
   * not called again before `onReturned`, even if the node loses further leases.
   */
  readonly onLeaseLost: () => Promise<void>;
  readonly onGrant: (grant: LeaseGrant) => void;
  /** A heartbeat was confirmed, and the deadline of guests was extended. */
  readonly onConfirmed: () => void;
  /** The node has registered again after the lease was lost. */
  readonly onReturned: () => void;
  readonly clock: Clock;
  /** Uptime of the host, including time in suspension. */
  readonly readUptimeMs: () => number;
  readonly telemetry: Telemetry;
}

export interface Heartbeats {
  /**
   * Registers, then sends heartbeats. Waits if the control plane is unavailable.
   * @throws BlixardError if the node is refused; the reason of `signal`
   */
  start(signal?: AbortSignal): Promise<void>;
  /** Last confirmed heartbeat. */
  readonly last: Heartbeat | undefined;
  /** Requests a longer lease, so that guests survive a restart of the daemon. */
  stop(): Promise<void>;
}

type Sending = Omit<Heartbeat, "ttlMs">;

/** This only matters for leases that are shorter than usual. */
const BEATS_PER_TTL = 5;
const START_RETRY = { initialMs: 1_000, maximumMs: 1_000 };
/** After a crash of the machine, the node counts as alive until its lease ends. */
const LEASE_ENDS_WITHIN_RETRIES = 30;
const FAREWELL_TIMEOUT_MS = 2_000;

export function createHeartbeats(options: HeartbeatOptions): Heartbeats {
  const { controlPlane, registration, runtime, clock, readUptimeMs, telemetry } = options;
  let last: Heartbeat | undefined;
  let leaseId: string | undefined;
  /** The lease was lost, and the steps after a registration are not complete yet. */
  let isAway = false;
  /**
   * True if the cluster has recorded the node as fenced. VMs of a fenced node move automatically, so the deadline is
   * set before the cluster knows, and removed after.
   */
  let isKnownAsFenced = false;
  /** An earlier daemon may have set a deadline. */
  let mayHaveDeadline = true;
  let knownAs = "";
  let startMs = 0;
  let misses = 0;

  const sendingNow = (): Sending => ({ sentUptimeMs: readUptimeMs(), sentTimeMs: clock.now() });

  async function confirm(sent: Sending, grant: LeaseGrant): Promise<LeaseGrant> {
    leaseId = grant.leaseId;
    last = { ...sent, ttlMs: grant.ttlMs };
    options.onGrant(grant);
    const mustFence = grant.mustFence || isKnownAsFenced;
    if (mustFence || mayHaveDeadline) await runtime.setDeadline(mustFence ? planFenceDeadline(last) : undefined);
    mayHaveDeadline = mustFence;
    options.onConfirmed();
    return grant;
  }

  async function register(fenced: boolean, absenceMs?: number): Promise<LeaseGrant> {
    // After a planned stop, the machine may reboot or get another data directory.
    const sent = absenceMs === undefined ? registration() : { ...registration(), location: undefined };
    const grant = await confirm(sendingNow(), await controlPlane.register(sent, fenced, absenceMs));
    knownAs = changingPartOf(sent);
    isKnownAsFenced = fenced;
    return grant;
  }

  /** The guests already have the deadline of a shorter lease, because the answer to the registration can be lost. */
  async function agree({ mustFence, registerAgain }: LeaseGrant): Promise<void> {
    if (registerAgain || mustFence !== isKnownAsFenced || changingPartOf(registration()) !== knownAs)
      await register(mustFence);
  }

  /** If only punctual answers counted, a store that is slow for 12 s would end guests whose lease it keeps renewing. */
  async function renew(held: string, stopped: AbortSignal): Promise<LeaseGrant> {
    const sent = sendingNow();
    function onLate(grant: LeaseGrant): void {
      const isNews = leaseId === held && sent.sentUptimeMs > (last?.sentUptimeMs ?? 0);
      // The next heartbeat reports a guardian that does not answer.
      if (isNews && !stopped.aborted) confirm(sent, grant).catch(() => undefined);
    }
    return confirm(sent, await controlPlane.heartbeat(held, onLate));
  }

  async function beat(stopped: AbortSignal): Promise<void> {
    await agree(await (leaseId === undefined ? register(isKnownAsFenced) : renew(leaseId, stopped)));
    if (!isAway) return;
    isAway = false;
    options.onReturned();
  }

  const warning = "a heartbeat was not confirmed";
  const loop = telemetry.tasks.repeat({ name: "heartbeat", warning, clock, backoff: heartbeatTiming.retryMs }, pass);

  async function pass(stopped: AbortSignal): Promise<number> {
    try {
      await beat(stopped);
    } catch (error) {
      stopped.throwIfAborted();
      const failure = toBlixardError(error);
      telemetry.metrics.bind(nodeHeartbeatMissed, { "error.type": failure.code }).add(1);
      misses++;
      if (failure.code !== "LEASE_LOST" || leaseId === undefined) throw failure;
      if (misses === 1) telemetry.logger.warn(warning, {}, failure);
      leaseId = undefined;
      if (!isAway) await options.onLeaseLost();
      isAway = true;
      return 0;
    }
    if (misses > 0) telemetry.logger.info(`heartbeats are confirmed again; ${misses} were missed`);
    misses = 0;
    // A slow registration has used up much of its own deadline.
    const isOverdue = readUptimeMs() - (last?.sentUptimeMs ?? 0) > intervalMsAfter(last);
    return isOverdue ? 0 : untilNextIntervalMs(clock, startMs, intervalMsAfter(last));
  }

  return {
    async start(signal = new AbortController().signal) {
      const retrying = { clock, backoff: START_RETRY, signal };
      await retryWhile(retrying, judgeFirstFailures(telemetry.logger), async () => agree(await register(false)));
      startMs = clock.monotonicMs();
      loop.start(intervalMsAfter(last));
    },
    get last() {
      return last;
    },
    async stop() {
      await loop.stop();
      if (!isKnownAsFenced || leaseId === undefined) return;
      const farewell = register(true, PLANNED_ABSENCE_MS);
      // Without this request, the lease ends as if the node had crashed.
      await atMost(clock, FAREWELL_TIMEOUT_MS, farewell).catch(() => undefined);
    },
  };
}

function intervalMsAfter(last: Heartbeat | undefined): number {
  return Math.min((last?.ttlMs ?? 0) / BEATS_PER_TTL, heartbeatTiming.intervalMs);
}

/** Returns a function that decides whether the first registration is retried, and logs each new reason. */
function judgeFirstFailures(logger: Logger): (error: unknown) => boolean {
  const warnedOf = new Set<string | undefined>();
  /** Other failures do not count: while the store is down, no lease ends. */
  let refusals = 0;
  return (error) => {
    const failure = toBlixardError(error);
    const mayPass = failure.code === "NODE_ID_TAKEN" && refusals++ < LEASE_ENDS_WITHIN_RETRIES;
    if (failure.fault === "user" && !mayPass) return false;
    // Servers can fail in different ways, and the first one may not be the one that says what to do.
    if (!warnedOf.has(failure.hint)) logger.warn("the node cannot register yet; retrying", {}, failure);
    warnedOf.add(failure.hint);
    return true;
  };
}

/** The rest of what a node offers follows from these. */
function changingPartOf(registration: AgentRegistration): string {
  const { server, acceleratorReason, hypervisorVersion, processor, missingLimits, addresses } = registration;
  const knowsProcessor = processor !== undefined;
  return JSON.stringify([
    server,
    acceleratorReason,
    hypervisorVersion,
    knowsProcessor,
    missingLimits,
    addresses,
    registration.hasFullDisk,
    registration.etcdVersion,
  ]);
}
