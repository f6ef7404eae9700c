/**
 * Renews the node's lease at least five times per TTL, and registers the node again if the lease is lost. A heartbeat
 * that fails is counted and repeated soon. Guests are not affected as long as the lease is valid.
 *
 *   register ─► beat … beat ─► LEASE_LOST ─► guests may not start ─► register ─► new snapshot ─► they may
 *
 * Heartbeats carry only the ID of a lease. Status reports have sequence numbers, but heartbeats need none: a lease
 * belongs to one registration of one daemon, and a late heartbeat can only extend it. The uptime at which a heartbeat
 * was sent stays on the node, because only its guardian needs it.
 */
import { nodeHeartbeatMissed } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { heartbeatTiming, LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { isFencing, type NodeRegistration } from "#model/cluster/node.ts";
import { isRemoval } from "#model/cluster/node-removal.ts";
import { atMost, NOT_NEEDED, pause, retryWhile, succeeds, unlessAborted, untilNextIntervalMs } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { Logger, Telemetry } from "#telemetry/port.ts";
import type { ControlPlane, Heartbeat } from "../control-plane.ts";
import { createNodeLeaseKeeper, type FenceRule, NO_FENCE, type NodeLeaseOptions } from "./node-lease.ts";

export interface HeartbeatOptions extends Pick<NodeLeaseOptions, "runtime" | "witnessBind" | "listNodes"> {
  readonly controlPlane: Pick<ControlPlane, "register" | "heartbeat">;
  /** When its `server` or what it offers to guests changes, the node registers again. */
  readonly registration: () => NodeRegistration;
  /**
   * The lease was lost, and VMs may have moved to other nodes. The node registers again when this has resolved. It is
   * not called again before `onReturned`, even if the node loses further leases.
   */
  readonly onLeaseLost: () => Promise<void>;
  /** The cluster has removed the node, so it gets no assignments any more. This is called after each refusal. */
  readonly onRemoved: () => Promise<void>;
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
  /** The registration has changed, and the cluster must not wait for the next heartbeat to hear of it. */
  hurry(): void;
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
  const { controlPlane, registration, clock, readUptimeMs, telemetry } = options;
  let last: Heartbeat | undefined;
  let leaseId: string | undefined;
  /** The lease was lost, and the steps after a registration are not complete yet. */
  let isAway = false;
  const nodeLease = createNodeLeaseKeeper(options);
  /** The cluster has recorded this rule. */
  let knownRule = NO_FENCE;
  let knownAs = "";
  let startMs = 0;
  let misses = 0;
  let intervalMs: number = heartbeatTiming.intervalMs;

  const sendingNow = (): Sending => ({ sentUptimeMs: readUptimeMs(), sentTimeMs: clock.now() });

  async function confirm(sent: Sending, grant: LeaseGrant): Promise<LeaseGrant> {
    leaseId = grant.leaseId;
    last = { ...sent, ttlMs: grant.ttlMs };
    intervalMs = Math.min(grant.ttlMs / BEATS_PER_TTL, grant.heartbeatIntervalMs ?? heartbeatTiming.intervalMs);
    options.onGrant(grant);
    await nodeLease.renew(grant, last, knownRule);
    options.onConfirmed();
    return grant;
  }

  async function register(rule: FenceRule, absenceMs?: number): Promise<LeaseGrant> {
    // After a planned stop, the machine may reboot or get another data directory.
    const sent = { ...registration(), ...rule, ...(absenceMs !== undefined && { location: undefined }) };
    const sending = sendingNow();
    // The answer can be lost, so the new lease must cover the deadline that the guests have.
    const grant = await controlPlane.register(sent, absenceMs ?? (leaseId === undefined ? 0 : last?.ttlMs));
    knownRule = rule;
    await confirm(sending, grant);
    knownAs = changingPartOf(sent);
    return grant;
  }

  /** The guests already have the deadline of a shorter lease, because the answer to the registration can be lost. */
  async function agree(grant: LeaseGrant): Promise<void> {
    const rule = nodeLease.ruleFor(grant);
    const isKnown = hasSameContent(rule, knownRule) && changingPartOf(registration()) === knownAs;
    if (isKnown && !grant.registerAgain) return;
    const ended = new AbortController();
    await Promise.all([register(rule).finally(() => ended.abort(NOT_NEEDED)), keepAlive(grant.leaseId, ended.signal)]);
  }

  /**
   * These heartbeats keep the node alive in the cluster while it registers again, and find a server that has failed. Their
   * answers do not count: the registration revokes this lease, and its own may have begun before they were sent.
   */
  async function keepAlive(held: string, ended: AbortSignal): Promise<void> {
    while (await pause(clock, intervalMs, ended)) await succeeds(unlessAborted(controlPlane.heartbeat(held), ended));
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
    await agree(await (leaseId === undefined ? register(knownRule) : renew(leaseId, stopped)));
    if (!isAway) return;
    isAway = false;
    options.onReturned();
  }

  const warning = "a heartbeat was not confirmed";
  const wake = createWakeSignal(clock);
  const task = { name: "heartbeat", warning, clock, backoff: heartbeatTiming.retryMs, wake } as const;
  const loop = telemetry.tasks.repeat(task, pass);

  async function pass(stopped: AbortSignal): Promise<number> {
    try {
      await beat(stopped);
    } catch (error) {
      stopped.throwIfAborted();
      const failure = toBlixardError(error);
      telemetry.metrics.bind(nodeHeartbeatMissed, { "error.type": failure.code }).add(1);
      misses++;
      // Only a node without a lease can be removed. An earlier refusal comes from a server that lacks a new key.
      const hasLease = last !== undefined && readUptimeMs() < last.sentUptimeMs + Math.min(last.ttlMs, LEASE_TTL_MS);
      if (isRemoval(failure) && !hasLease) await options.onRemoved();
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
    const isOverdue = readUptimeMs() - (last?.sentUptimeMs ?? 0) > intervalMs;
    return isOverdue ? 0 : untilNextIntervalMs(clock, startMs, intervalMs);
  }

  return {
    async start(signal = new AbortController().signal) {
      const retrying = { clock, backoff: START_RETRY, signal };
      try {
        await retryWhile(retrying, judgeFirstFailures(telemetry.logger), async () => agree(await register(NO_FENCE)));
      } catch (error) {
        if (isRemoval(error)) await options.onRemoved();
        throw error;
      }
      startMs = clock.monotonicMs();
      loop.start(intervalMs);
    },
    hurry: () => wake.wake(),
    get last() {
      return last;
    },
    async stop() {
      await loop.stop();
      // No other server would notice the absence of one that does not fence.
      if ((registration().server && !isFencing(knownRule)) || leaseId === undefined) return;
      const farewell = register(knownRule, PLANNED_ABSENCE_MS);
      // Without this request, the lease ends as if the node had crashed.
      await atMost(clock, FAREWELL_TIMEOUT_MS, farewell).catch(() => undefined);
    },
  };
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
function changingPartOf(registration: NodeRegistration): string {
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
    registration.driveFault,
    registration.etcdVersion,
    registration.leaseKey,
  ]);
}
