/** Makes all writes through a store depend on the leader's term, and on records that must not change meanwhile. */
import { BlixardError } from "#base/errors.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { checkTerm, type LeaderTerm, termCompare } from "../kv/leader-term.ts";
import { getKey, type RevisionCompare } from "./transaction-parts.ts";

/** Its transactions throw NOT_LEADER after the term, and STORE_CONFLICT if a condition does not hold. */
export function withConditions(
  store: KeyValueStore,
  term: LeaderTerm,
  conditionsOf: () => readonly RevisionCompare[],
): KeyValueStore {
  return {
    ...store,
    async transact({ compare, success, failure = [] }, call) {
      const conditions = conditionsOf();
      const added = [termCompare(term), ...conditions];
      const reads = added.map(({ key }) => getKey(key));
      const transaction = { compare: [...added, ...compare], success, failure: [...reads, ...failure] };
      const result = await store.transact(transaction, call);
      if (result.succeeded) return result;
      const [leadership, ...gets] = result.gets;
      checkTerm(term, leadership);
      if (conditions.some(({ equals }, index) => gets[index]?.modRevision !== equals)) throw outdated();
      return { ...result, gets: gets.slice(conditions.length) };
    },
  };
}

export function outdated(): BlixardError {
  return new BlixardError("STORE_CONFLICT", "the records have changed since the plan was made", { hint: "Try again." });
}
