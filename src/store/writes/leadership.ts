/**
 * Elects one node as the leader. It holds the leadership key with a lease.
 *
 *   waiting ─► key free ──► leading ──► (lease lost, deadline passed, resigned) ─► waiting
 *      ▲ watch the key         │ renews every third of the TTL
 *      └───────────────────────┘
 *
 * Being the leader is only a hint. What protects the store is that every control write compares the term
 * (`termCompare`). If a crashed daemon on the same node was the leader, its term is ended at once: only one daemon can
 * use a data directory, so the earlier one must be dead.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { atMost, backoffMs, pause, succeeds, unlessAborted } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { leadershipKey } from "../kv/keys.ts";
import type { KeyValue, KeyValueStore, Lease } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { leaseHolderCodec } from "../records/codecs.ts";
import { absent, deleteKey, putRecord, unchanged } from "./transaction-parts.ts";

export interface LeadershipOptions {
  readonly store: KeyValueStore;
  readonly clock: Clock;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  readonly logger: Logger;
  readonly tasks: Tasks;
  readonly nodeId: string;
  /** New for every start of the daemon. */
  readonly instanceId: string;
  /** Each role has its own leader. Default: `CONTROL_ROLE`. */
  readonly role?: string;
  /** Default 15 s. The store may grant more. */
  readonly leaseTtlMs?: number;
}

export interface Leadership extends AsyncDisposable {
  /** The current term of this node. */
  readonly term: LeaderTerm | undefined;
  /**
   * Starts to campaign. `act` runs once per term and must end soon after `term.signal` is aborted. If `act` returns or
   * throws earlier, the term ends too.
   */
  start(act: (term: LeaderTerm) => Promise<void>): void;
  /** Resigns: waits for `act`, then deletes the key. */
  stop(): Promise<void>;
}

export const CONTROL_ROLE = "control";
const DEFAULT_LEASE_TTL_MS = 15_000;
const REVOKE_TIMEOUT_MS = 2_000;
const RETRY = { initialMs: 100, maximumMs: 5000 };

export function createLeadership(options: LeadershipOptions): Leadership {
  const { store, clock, random, logger, tasks, nodeId, instanceId } = options;
  const role = options.role ?? CONTROL_ROLE;
  const key = leadershipKey(role);
  const office = role === CONTROL_ROLE ? "leader" : `leader for ${role}`;
  const leaseTtlMs = options.leaseTtlMs ?? DEFAULT_LEASE_TTL_MS;
  const stopping = new AbortController();
  let term: LeaderTerm | undefined;
  let campaigning: Repetition | undefined;

  async function campaign(act: (term: LeaderTerm) => Promise<void>): Promise<number> {
    const { signal } = stopping;
    const { entries, revision } = await store.range(key, { signal });
    const holder = entries.find((entry) => entry.key === key);
    if (holder === undefined) {
      await becomeLeader(act);
      return RETRY.initialMs;
    }
    // This node is campaigning, so it is not the leader, and a key with its name is old.
    if (leaseHolderCodec.decode(holder).value.nodeId === nodeId) await endTermOf(store, holder);
    else await watchUntilFree(store, key, revision, signal);
    return 0;
  }

  async function becomeLeader(act: (term: LeaderTerm) => Promise<void>): Promise<void> {
    const lease = await store.grantLease(leaseTtlMs, { signal: stopping.signal });
    const grantedAtMs = clock.monotonicMs();
    try {
      const createRevision = await claim(lease);
      if (createRevision !== undefined) await serve(lease, grantedAtMs, createRevision, act);
    } finally {
      // If the store does not answer, the lease expires.
      await atMost(clock, REVOKE_TIMEOUT_MS, succeeds(store.revokeLease(lease.id)));
    }
  }

  /** Create revision of the key. Undefined if another node was faster. */
  function claim(lease: Lease): Promise<bigint | undefined> {
    return settle("become leader", async () => {
      const result = await store.transact({
        compare: [absent(key)],
        success: [putRecord(key, leaseHolderCodec, { nodeId, instanceId }, lease.id)],
        failure: [{ kind: "get", key }],
      });
      if (result.succeeded) return { value: result.revision };
      // The key is ours: the response to an earlier attempt was lost.
      const holder = result.gets[0];
      return { value: holder?.leaseId === lease.id ? holder.createRevision : undefined };
    });
  }

  async function serve(
    lease: Lease,
    grantedAtMs: number,
    createRevision: bigint,
    act: (term: LeaderTerm) => Promise<void>,
  ): Promise<void> {
    const ended = new AbortController();
    const signal = AbortSignal.any([ended.signal, stopping.signal]);
    term = { nodeId, instanceId, key, createRevision, signal };
    logger.info(`became ${office}`);
    const acting = act(term).finally(() => ended.abort());
    // Awaited below. Until then, an error must not count as unhandled.
    acting.catch(() => undefined);
    try {
      await renewUntilLost(options, lease, grantedAtMs, signal);
    } finally {
      ended.abort();
      term = undefined;
      await acting.finally(() => logger.info(`is no longer ${office}`));
    }
  }

  async function stop(): Promise<void> {
    stopping.abort();
    await campaigning?.stop();
  }

  return {
    get term() {
      return term;
    },
    start(act) {
      const warning = "the leader election failed; retrying";
      const task = { name: "election", warning, clock, backoff: RETRY, random, signal: stopping.signal } as const;
      campaigning ??= tasks.repeat({ ...task, stableAfterMs: leaseTtlMs }, () => campaign(act));
      campaigning.start();
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

async function endTermOf(store: KeyValueStore, holder: KeyValue): Promise<void> {
  if (holder.leaseId !== undefined) await store.revokeLease(holder.leaseId);
  // This also removes a key without a valid lease.
  await store.transact({ compare: [unchanged(holder.key, holder)], success: [deleteKey(holder.key)] });
}

/** @param revision at which the key was read. That of its last change may have been compacted long ago */
async function watchUntilFree(store: KeyValueStore, key: string, revision: bigint, signal: AbortSignal): Promise<void> {
  try {
    for await (const batch of store.watch(key, revision + 1n, signal)) {
      if (batch.events.some((event) => event.kind === "delete" && event.key === key)) return;
    }
  } catch (error) {
    if (!(error instanceof BlixardError) || error.code !== "STORE_COMPACTED") throw error;
  }
}

/** Resolves when the term ends, with a safety margin before other nodes may take over. */
async function renewUntilLost(
  options: LeadershipOptions,
  lease: Lease,
  grantedAtMs: number,
  signal: AbortSignal,
): Promise<void> {
  const { clock } = options;
  let confirmedAtMs = grantedAtMs;
  let { ttlMs } = lease;
  while (!signal.aborted) {
    await pause(clock, ttlMs / 3, signal);
    // The renewal must not be later, because another node may be the leader when the lease expires.
    const deadlineMs = confirmedAtMs + ttlMs * 0.8;
    const sentAtMs = clock.monotonicMs();
    if (signal.aborted) return;
    const renewal = await renewBefore(options, lease, deadlineMs, signal);
    if (renewal === undefined) return;
    confirmedAtMs = sentAtMs;
    ttlMs = renewal.ttlMs;
  }
}

/** Undefined if the lease is lost or about to expire. */
async function renewBefore(
  { store, clock, logger, random }: LeadershipOptions,
  lease: Lease,
  deadlineMs: number,
  signal: AbortSignal,
): Promise<Lease | undefined> {
  for (let failures = 0; !signal.aborted && clock.monotonicMs() < deadlineMs; failures++) {
    try {
      return await unlessAborted(atMost(clock, deadlineMs - clock.monotonicMs(), store.renewLease(lease.id)), signal);
    } catch (error) {
      if (signal.aborted) return undefined;
      logger.warn("the leadership lease was not renewed", {}, error);
      if (error instanceof BlixardError && error.code === "LEASE_LOST") return undefined;
      await pause(clock, backoffMs(failures, RETRY, random), signal);
    }
  }
  return undefined;
}
