/** A store that can lose responses: the caller does not know whether its write happened. */
import { BlixardError } from "#base/errors.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";

export type TransactionFate = "answered" | "answer_lost" | "request_lost";

export interface UnreliableStore extends KeyValueStore {
  /** Results of the next transactions, in order. Later ones succeed. */
  doom(...fates: readonly TransactionFate[]): void;
  /** Runs before the next transaction, to simulate a faster client. */
  interfere(action: () => Promise<unknown>): void;
}

export function createUnreliableStore(store: KeyValueStore): UnreliableStore {
  let fates: TransactionFate[] = [];
  let interference: (() => Promise<unknown>) | undefined;
  return {
    ...store,
    doom(...next) {
      fates = [...next];
    },
    interfere(action) {
      interference = action;
    },
    async transact(transaction, options) {
      const action = interference;
      interference = undefined;
      await action?.();
      const fate = fates.shift() ?? "answered";
      if (fate === "request_lost") throw unknownOutcome();
      const result = await store.transact(transaction, options);
      if (fate === "answer_lost") throw unknownOutcome();
      return result;
    },
  };
}

function unknownOutcome(): BlixardError {
  return new BlixardError("STORE_OUTCOME_UNKNOWN", "the transaction may or may not have happened");
}
