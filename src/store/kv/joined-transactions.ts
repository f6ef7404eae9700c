/**
 * Sends transactions that are requested at the same time as one, because a call to the store costs more than what it
 * writes. On a busy server, many VMs are created and reported at once.
 *
 * Only independent transactions are joined: none writes a key that another one writes or compares. So together, they
 * have the same effect as one after the other. If a comparison fails, each is sent by itself.
 */
import { toBlixardError } from "#base/errors.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { batchLimits, transactionBytes } from "./key-value-limits.ts";
import type { CallOptions, KeyValueStore, Transaction, TransactionResult } from "./key-value-store.ts";

interface Waiting {
  readonly transaction: Transaction;
  /** Sends it by itself, in the trace of its caller. */
  readonly sendAlone: () => Promise<TransactionResult>;
  readonly resolve: (result: Promise<TransactionResult>) => void;
}

export function joinTransactions(store: KeyValueStore, tracing: Telemetry["tracing"]): KeyValueStore {
  const waiting: Waiting[] = [];

  function sendWaiting(): void {
    for (const group of planGroups(waiting.splice(0))) {
      const joined = group.length === 1 ? undefined : sendJoined(group);
      for (const { resolve, sendAlone } of group) {
        if (joined === undefined) resolve(sendAlone());
        else resolve(joined.then((result) => (result?.succeeded ? result : sendAlone())));
      }
    }
  }

  async function sendJoined(group: readonly Waiting[]): Promise<TransactionResult | undefined> {
    const compare = group.flatMap(({ transaction }) => transaction.compare);
    const success = group.flatMap(({ transaction }) => transaction.success);
    try {
      // Belongs to none of the callers' traces.
      return await tracing.run(undefined, () => store.transact({ compare, success }));
    } catch (error) {
      // One of them is not valid. The others must not fail for that.
      if (toBlixardError(error).fault === "user") return undefined;
      throw error;
    }
  }

  function transact(transaction: Transaction, options?: CallOptions): Promise<TransactionResult> {
    if (!isSimple(transaction)) return store.transact(transaction, options);
    const trace = tracing.active();
    return new Promise((resolve) => {
      const sendAlone = async () => tracing.run(trace, () => store.transact(transaction, options));
      waiting.push({ transaction, sendAlone, resolve });
      if (waiting.length === 1) setImmediate(sendWaiting);
    });
  }

  return { ...store, transact };
}

/** A simple transaction has no prefixes, leases or results. */
function isSimple({ compare, success }: Transaction): boolean {
  return (
    compare.every((each) => "key" in each) &&
    success.every((operation) => operation.kind === "delete" || (operation.kind === "put" && !("leaseId" in operation)))
  );
}

/** Groups transactions in order, as many as fit and are independent. Pure. */
export function planGroups<T extends { readonly transaction: Transaction }>(waiting: readonly T[]): readonly T[][] {
  const groups: T[][] = [];
  let written = new Set<string>();
  let compared = new Set<string>();
  let operations = 0;
  let bytes = 0;
  for (const item of waiting) {
    const { transaction } = item;
    const writes = transaction.success.flatMap((operation) => ("key" in operation ? operation.key : []));
    const compares = transaction.compare.flatMap((compare) => ("key" in compare ? compare.key : []));
    const prefixes = transaction.compare.flatMap((compare) => ("prefix" in compare ? compare.prefix : []));
    const count = Math.max(writes.length, transaction.compare.length);
    const isIndependent =
      writes.every((key) => !written.has(key) && !compared.has(key)) &&
      compares.every((key) => !written.has(key)) &&
      written.values().every((key) => !prefixes.some((prefix) => key.startsWith(prefix)));
    operations += count;
    bytes += transactionBytes(transaction);
    const group = groups.at(-1);
    if (group !== undefined && isIndependent && operations <= batchLimits.operations && bytes <= batchLimits.bytes) {
      group.push(item);
    } else {
      groups.push([item]);
      written = new Set();
      compared = new Set();
      operations = count;
      bytes = transactionBytes(transaction);
    }
    for (const key of writes) written.add(key);
    for (const key of compares) compared.add(key);
  }
  return groups;
}
