/**
 * The store port: a key-value store with revisions, compare-and-swap transactions, watches and leases, like etcd.
 * `etcd/client/etcd-key-value-store.ts` implements it. The in-memory store of unit tests passes the same contract tests.
 * Repositories know keys and records; code above them never sees a key.
 */

export interface KeyValue {
  readonly key: string;
  readonly value: Uint8Array;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  /** Lease ID in hex, or undefined. */
  readonly leaseId: string | undefined;
}

export type Compare =
  /** The key was last changed at exactly this revision. 0n: it does not exist. */
  | { readonly kind: "modRevision"; readonly key: string; readonly equals: bigint }
  | { readonly kind: "createRevision"; readonly key: string; readonly equals: bigint }
  | { readonly kind: "exists"; readonly key: string }
  /** No key starts with this prefix. */
  | { readonly kind: "prefixEmpty"; readonly prefix: string }
  /** No key that starts with this prefix was written after this revision. Deleted keys do not count. */
  | { readonly kind: "prefixNotNewer"; readonly prefix: string; readonly than: bigint };

export type StoreOperation =
  | { readonly kind: "put"; readonly key: string; readonly value: Uint8Array; readonly leaseId?: string }
  | { readonly kind: "delete"; readonly key: string }
  | { readonly kind: "deletePrefix"; readonly prefix: string }
  | { readonly kind: "get"; readonly key: string };

export interface Transaction {
  readonly compare: readonly Compare[];
  readonly success: readonly StoreOperation[];
  /** Usually `get`s that tell why the comparison failed. */
  readonly failure?: readonly StoreOperation[];
}

export interface TransactionResult {
  readonly succeeded: boolean;
  readonly revision: bigint;
  /** Results of the `get`s in the executed branch, in order. Undefined if the key does not exist. */
  readonly gets: readonly (KeyValue | undefined)[];
}

export interface RangeResult {
  readonly revision: bigint;
  readonly entries: readonly KeyValue[];
}

export type WatchEvent =
  | { readonly kind: "put"; readonly entry: KeyValue }
  | { readonly kind: "delete"; readonly key: string; readonly modRevision: bigint };

export interface WatchBatch {
  /** All changes to the prefix up to this revision were delivered. */
  readonly revision: bigint;
  readonly events: readonly WatchEvent[];
}

export interface Lease {
  readonly id: string;
  /** The store has granted this time, which may be longer than requested. */
  readonly ttlMs: number;
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  /** Default: the client's. */
  readonly timeoutMs?: number;
  /** Name of the data for `db.collection.name`, with few distinct values. Default: derived from the key. */
  readonly collection?: string;
}

export interface KeyValueStore {
  get(key: string, options?: CallOptions): Promise<KeyValue | undefined>;
  /** All keys with the prefix, ascending, read in pages at one revision. */
  range(
    prefix: string,
    options?: CallOptions & { readonly limit?: number; readonly startAfter?: string },
  ): Promise<RangeResult>;
  /**
   * Yields pages, prefix by prefix, all at one revision. For data that does not fit into memory twice. The timeout is
   * for each page, because the number of pages is not limited.
   * @throws BlixardError STORE_COMPACTED if reading took so long that the revision was compacted; start again
   */
  pages(prefixes: readonly string[], options?: CallOptions): AsyncIterable<RangeResult>;
  /**
   * A transaction has at most 256 operations and 1.5 MiB. Never retried after an unknown outcome.
   * @throws BlixardError STORE_OUTCOME_UNKNOWN if the transaction may have happened; STORE_UNAVAILABLE if it certainly
   * did not; STORE_FULL; INVALID_ARGUMENT
   */
  transact(transaction: Transaction, options?: CallOptions): Promise<TransactionResult>;
  /**
   * Yields all changes from `fromRevision` on, exactly once, even over broken connections. Ends when `signal` is
   * aborted. @throws BlixardError STORE_COMPACTED; then list again
   * @param onFollowing called when the watch is connected to a store with a quorum, and when it no longer is
   */
  watch(
    prefix: string,
    fromRevision: bigint,
    signal: AbortSignal,
    onFollowing?: (isFollowing: boolean) => void,
  ): AsyncIterable<WatchBatch>;
  grantLease(ttlMs: number, options?: CallOptions): Promise<Lease>;
  /** Any process can renew a lease. @throws BlixardError LEASE_LOST if it has expired; STORE_UNAVAILABLE */
  renewLease(leaseId: string): Promise<Lease>;
  /** Revokes a lease, and deletes its keys. Succeeds if the lease no longer exists. */
  revokeLease(leaseId: string, options?: CallOptions): Promise<void>;
  close(): Promise<void>;
}

/** Status of this node's consensus member. Absent for external stores without access. */
export interface MemberStatus {
  /** Hex. */
  readonly memberId: string;
  readonly leaderId: string | undefined;
  readonly version: string;
  readonly raftTerm: bigint;
  readonly raftIndex: bigint;
  readonly raftAppliedIndex: bigint;
  readonly databaseSizeBytes: bigint;
  readonly databaseInUseBytes: bigint;
  readonly learner: boolean;
  readonly alarms: readonly string[];
}

/** Revision of the transaction that made the change. */
export function revisionOf(event: WatchEvent): bigint {
  return event.kind === "put" ? event.entry.modRevision : event.modRevision;
}

/** The key by which messages and metrics name a transaction. */
export function firstKeyOf({ success, compare }: Transaction): string {
  const first = success[0] ?? compare[0];
  return first === undefined ? "" : keyOrPrefixOf(first);
}

export function keyOrPrefixOf(part: Compare | StoreOperation): string {
  return "key" in part ? part.key : part.prefix;
}
