/**
 * The times that decide whether guests on healthy nodes survive an election of the consensus. They depend on each other,
 * so they are defined together, and `lease-timing.test.ts` checks that the longest gap ends before the fencing deadline.
 *
 *   last heartbeat ─ interval ─► the leader fails ─ election ─► the store serves ─ recovery ─► next confirmation
 *         └────────────────────────── TTL, less a margin (`fencing.ts`) ─────────────────────────────► deadline
 *
 * A leader that can send but not hear needs up to two election timeouts to step down, its followers wait up to two
 * more, and a split vote costs another two. With our own retries, that leaves room for etcd's default timeout and no
 * more. A needless election costs a second or two, but one that is too long freezes guests. Two split votes in a row,
 * each at its longest, would exceed the deadline. Shorter timers would cause elections under load.
 */

/** A node is lost when it has not renewed its lease for this long. */
export const LEASE_TTL_MS = 15_000;

export const heartbeatTiming = {
  /** A long lease keeps this interval, because the node must learn soon that the usual lease is enough again. */
  intervalMs: LEASE_TTL_MS / 5,
  /** The interval while the node is closely watched: see `judge-silence.ts`. */
  watchedIntervalMs: 1_000,
  /** If the node's server has not answered after this time, the other servers are asked too. */
  askOthersAfterMs: 750,
  /** After this time, the next heartbeat is sent. A later answer still counts, because a slow store renews leases too. */
  timeoutMs: 2_500,
  /** Delay after a heartbeat that no server has confirmed. */
  retryMs: 500,
} as const;

/** Longest delay before the store's client repeats a call. */
export const STORE_RETRY_MS = 500;

export interface ElectionTimers {
  /** Interval of the leading member's heartbeats. */
  readonly heartbeatMs: number;
  /** Members begin an election after a random time between this timeout and twice as much. */
  readonly electionMs: number;
}

/**
 * A single member only holds an election after its restart, and then leads again after 0.3 s instead of 1 to 2 s. Members
 * with peers use etcd's defaults, also on slow disks: no noticeably longer timeout fits within the deadline.
 */
export const electionTimers = {
  alone: { heartbeatMs: 20, electionMs: 200 },
  withPeers: { heartbeatMs: 100, electionMs: 1_000 },
} as const satisfies Record<string, ElectionTimers>;
