/** Reads records, and builds the parts of transactions that change them. */
import type {
  CallOptions,
  Compare,
  KeyValue,
  KeyValueStore,
  StoreOperation,
  Transaction,
} from "../kv/key-value-store.ts";
import type { RecordCodec, Versioned } from "../records/record-codec.ts";

export type RevisionCompare = Extract<Compare, { kind: "modRevision" }>;

/** A record as it was read and its new version. `previous` undefined: the record must not exist. */
export interface RecordChange<T> {
  readonly previous: Versioned<T> | undefined;
  readonly next: T;
}

/** Undefined if it does not exist. @throws BlixardError STORE_* */
export async function readRecord<T extends object>(
  store: Pick<KeyValueStore, "get">,
  key: string,
  codec: RecordCodec<T>,
  options?: CallOptions,
): Promise<Versioned<T> | undefined> {
  const entry = await store.get(key, options);
  return entry && codec.decode(entry);
}

/** Nobody has changed the record since it was read. Undefined: it did not exist. */
export function unchanged(key: string, read: Pick<KeyValue, "modRevision"> | undefined): RevisionCompare {
  return { kind: "modRevision", key, equals: read?.modRevision ?? 0n };
}

export function absent(key: string): RevisionCompare {
  return unchanged(key, undefined);
}

/** @param leaseId the record ends with this lease */
export function putRecord<T extends object>(
  key: string,
  codec: RecordCodec<T>,
  value: T,
  leaseId?: string,
): StoreOperation {
  return { kind: "put", key, value: codec.encode(value), ...(leaseId === undefined ? {} : { leaseId }) };
}

export function deleteKey(key: string): StoreOperation {
  return { kind: "delete", key };
}

export function getKey(key: string): StoreOperation {
  return { kind: "get", key };
}

export function replaceRecord<T extends object>(
  key: string,
  codec: RecordCodec<T>,
  { previous, next }: RecordChange<T>,
  leaseId?: string,
): Transaction {
  return { compare: [unchanged(key, previous)], success: [putRecord(key, codec, next, leaseId)] };
}

export function combine(parts: readonly (Partial<Transaction> | undefined)[]): Transaction {
  return {
    compare: parts.flatMap((part) => part?.compare ?? []),
    success: parts.flatMap((part) => part?.success ?? []),
  };
}
