/** A leader's term: the condition for every control write, and a signal for its end. */
import { BlixardError } from "#base/errors.ts";
import type { Compare, KeyValue, KeyValueStore, StoreOperation } from "./key-value-store.ts";

export interface LeaderTerm {
  readonly nodeId: string;
  readonly instanceId: string;
  readonly key: string;
  /** Create revision of the leadership key. It identifies the term and increases with each one. */
  readonly createRevision: bigint;
  /** Aborted when the leadership is, or may be, lost. The leader must then stop acting at once. */
  readonly signal: AbortSignal;
}

/** True while the term lasts. Part of every control write. */
export function termCompare(term: LeaderTerm): Extract<Compare, { kind: "createRevision" }> {
  return { kind: "createRevision", key: term.key, equals: term.createRevision };
}

/** @throws BlixardError NOT_LEADER if the entry from the failure branch does not belong to this term */
export function checkTerm(term: LeaderTerm, entry: KeyValue | undefined): void {
  if (entry?.createRevision === term.createRevision) return;
  throw new BlixardError("NOT_LEADER", `node ${term.nodeId} is no longer the leader`);
}

/**
 * Resolves with the revision. Undefined: the term lasts, but one of the comparisons failed.
 * @throws BlixardError NOT_LEADER, STORE_*
 */
export async function transactInTerm(
  store: KeyValueStore,
  term: LeaderTerm,
  success: readonly StoreOperation[],
  compare: readonly Compare[] = [],
): Promise<bigint | undefined> {
  const result = await store.transact(
    { compare: [termCompare(term), ...compare], success, failure: [{ kind: "get", key: term.key }] },
    { signal: term.signal },
  );
  if (result.succeeded) return result.revision;
  checkTerm(term, result.gets[0]);
  return undefined;
}
