/** Limits for transactions and keys, checked before sending. They are the same for every store. */
import { BlixardError } from "#base/errors.ts";
import { type Compare, keyOrPrefixOf, type StoreOperation, type Transaction } from "./key-value-store.ts";

/** Twice the default of etcd, because an update of a VM may replace the claims of 64 ports. */
export const MAXIMUM_OPERATIONS = 256;
export const MAXIMUM_TRANSACTION_BYTES = 1.5 * 1024 * 1024;
export const MAXIMUM_KEY_LENGTH = 1024;
/** The limits for a transaction that combines several writes. It may need a few more comparisons. */
export const batchLimits = { operations: 120, bytes: 1024 * 1024 };
/** A record with secrets is stored twice: encrypted, and without them. */
export const SEALED_GROWTH = 2;

/** Splits the items, in order, into batches that fit into one transaction each. Pure. */
export function* inBatches<T>(items: Iterable<T>, sizeOf: (item: T) => typeof batchLimits): Generator<T[]> {
  let batch: T[] = [];
  let left = batchLimits;
  for (const item of items) {
    const { operations, bytes } = sizeOf(item);
    if (batch.length > 0 && (operations > left.operations || bytes > left.bytes)) {
      yield batch;
      batch = [];
      left = batchLimits;
    }
    batch.push(item);
    left = { operations: left.operations - operations, bytes: left.bytes - bytes };
  }
  if (batch.length > 0) yield batch;
}

/** @throws BlixardError INVALID_ARGUMENT, REQUEST_TOO_LARGE */
export function checkTransaction(transaction: Transaction): void {
  const { compare, success, failure = [] } = transaction;
  const longest = Math.max(compare.length, success.length, failure.length);
  if (longest > MAXIMUM_OPERATIONS) {
    throw new BlixardError(
      "INVALID_ARGUMENT",
      `a transaction has ${longest} operations, more than ${MAXIMUM_OPERATIONS}`,
    );
  }
  for (const item of compare) checkKey(keyOrPrefixOf(item));
  for (const branch of [success, failure]) checkBranch(branch);
  const bytes = transactionBytes(transaction);
  if (bytes > MAXIMUM_TRANSACTION_BYTES) {
    throw new BlixardError(
      "REQUEST_TOO_LARGE",
      `a transaction of ${bytes} bytes is larger than ${MAXIMUM_TRANSACTION_BYTES}`,
    );
  }
}

/** @throws BlixardError INVALID_ARGUMENT */
export function checkKey(key: string): void {
  if (key === "" || key.length > MAXIMUM_KEY_LENGTH) {
    throw new BlixardError("INVALID_ARGUMENT", `a key must have 1 to ${MAXIMUM_KEY_LENGTH} characters`);
  }
}

/** Estimated size, at least half of the real one, which is sufficient for batching. */
export function transactionBytes({ compare, success, failure = [] }: Transaction): number {
  return [...compare, ...success, ...failure].reduce((sum, part) => sum + operationBytes(part), 0);
}

export function operationBytes(operation: Compare | StoreOperation): number {
  const key = keyOrPrefixOf(operation).length + 32;
  return operation.kind === "put" ? key + operation.value.byteLength : key;
}

// etcd refuses a transaction that writes a key twice. Checking here allows a message with the key's name.
function checkBranch(operations: readonly StoreOperation[]): void {
  const written = new Set<string>();
  const prefixes: string[] = [];
  for (const operation of operations) {
    checkKey(keyOrPrefixOf(operation));
    if (operation.kind === "deletePrefix") prefixes.push(operation.prefix);
    if (operation.kind !== "put" && operation.kind !== "delete") continue;
    if (written.has(operation.key)) throw writtenTwice(operation.key);
    written.add(operation.key);
  }
  for (const prefix of prefixes) {
    for (const key of written) if (key.startsWith(prefix)) throw writtenTwice(key);
  }
}

function writtenTwice(key: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", `a transaction writes the key ${JSON.stringify(key)} twice`);
}
