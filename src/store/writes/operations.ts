/**
 * Makes requests idempotent. Each change also writes a record of its operation in the same transaction. A repeated
 * request finds this record and gets the first response, even if the object has changed or was deleted since.
 *
 *   attempt ─► transaction: "no such operation yet" + the change + its record ─► answer
 *      └─ refused, by a comparison or by a rule ─► is there a record? ─► the first answer
 *
 * A first request therefore needs no additional read. Records are kept for `OPERATION_RETENTION_MS`; then the leader
 * deletes them.
 */
import { createHash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { qualifiedName, splitQualifiedName } from "#model/project.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { applyControlWrites } from "./control-batch.ts";
import { kindPrefix, operationKey, parseKey } from "../kv/keys.ts";
import type { CallOptions, Compare, KeyValue, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { emptyAnswerCodec, operationCodec } from "../records/operation-codec.ts";
import type { RecordCodec, Versioned } from "../records/record-codec.ts";
import { absent, deleteKey, putRecord, unchanged } from "./transaction-parts.ts";

export const OPERATION_RETENTION_MS = 7 * 24 * 3_600_000;
/** This replaces the project of requests about the whole cluster. No project can have this name. */
const CLUSTER = "_cluster";

export interface Operation {
  readonly operationId: string;
  /** Each project has its own operation IDs, so nobody gets the answer to a request of another one. Absent: none. */
  readonly project?: string | undefined;
  /** Result of `digestRequest`. Distinguishes a retry from another request with the same ID. */
  readonly requestDigest: string;
  readonly timeMs: number;
}

/** Additions to the transaction of a write. */
export interface OncePart<Answer> {
  /** True while the operation has not happened. */
  readonly compare: Compare;
  record(answer: Answer): StoreOperation;
}

export interface OnceWrite<Answer extends object, Result> {
  /** Description for messages: "delete VM web". */
  readonly what: string;
  readonly operation: Operation;
  readonly codec: RecordCodec<Answer>;
  /** Makes one attempt. Resolves with undefined if a comparison failed. */
  attempt(once: OncePart<Answer>): Promise<Result | undefined>;
  /** Result for a request that was answered before. */
  repeat(answer: Answer, revision: bigint): Result;
}

/** @throws BlixardError OPERATION_ID_REUSED; errors of `settle` and `attempt` */
export async function settleOnce<Answer extends object, Result>(
  store: KeyValueStore,
  options: CallOptions | undefined,
  { what, operation, codec, attempt, repeat }: OnceWrite<Answer, Result>,
): Promise<Result> {
  const key = keyOf(operation);
  const once: OncePart<Answer> = {
    compare: absent(key),
    record: (answer) => putRecord(key, operationCodec, { ...operation, what, answer: codec.encode(answer) }),
  };

  async function findEarlier(): Promise<{ readonly value: Result } | undefined> {
    const answer = await findAnswer(store, { operation, codec }, options);
    return answer === undefined ? undefined : { value: repeat(answer.value, answer.modRevision) };
  }

  return settle(what, async () => {
    let refusal: BlixardError | undefined;
    try {
      const written = await attempt(once);
      if (written !== undefined) return { value: written };
    } catch (error) {
      // The first request itself may be the reason for the error, for example if it deleted the VM.
      if (!(error instanceof BlixardError) || error.fault !== "user" || error.code === "CANCELLED") throw error;
      refusal = error;
    }
    const earlier = await findEarlier();
    if (earlier === undefined && refusal !== undefined) throw refusal;
    return earlier;
  });
}

/**
 * The first answer to a request. Only needed before work that must not be repeated: `settleOnce` finds it by itself.
 * @throws BlixardError OPERATION_ID_REUSED
 */
export async function findAnswer<Answer extends object>(
  store: Pick<KeyValueStore, "get">,
  {
    operation,
    codec,
  }: Pick<OnceWrite<Answer, unknown>, "codec"> & {
    readonly operation: Omit<Operation, "timeMs">;
  },
  options?: CallOptions,
): Promise<Versioned<Answer> | undefined> {
  const entry = await store.get(keyOf(operation), options);
  if (entry === undefined) return undefined;
  const earlier = operationCodec.decode(entry).value;
  if (earlier.requestDigest !== operation.requestDigest) throw operationIdReused(operation.operationId, earlier.what);
  return codec.decode({ ...entry, value: earlier.answer });
}

function keyOf({ project = CLUSTER, operationId }: Pick<Operation, "project" | "operationId">): string {
  return operationKey(qualifiedName({ project, name: operationId }));
}

export interface OnceChange {
  readonly what: string;
  readonly operation: Operation;
  /** One attempt. `once` is part of its transaction. Undefined if a comparison failed. */
  attempt(once: { readonly compare: Compare; readonly record: StoreOperation }): Promise<bigint | undefined>;
}

/**
 * `settleOnce` for requests with an empty response. Resolves with the revision of the change.
 * @throws BlixardError like `settleOnce`
 */
export function changeOnce(
  store: KeyValueStore,
  options: CallOptions | undefined,
  { what, operation, attempt }: OnceChange,
): Promise<bigint> {
  return settleOnce<object, bigint>(store, options, {
    what,
    operation,
    codec: emptyAnswerCodec,
    attempt: ({ compare, record }) => attempt({ compare, record: record({}) }),
    repeat: (_answer, revision) => revision,
  });
}

export function operationIdReused(operationId: string, what: string): BlixardError {
  return new BlixardError("OPERATION_ID_REUSED", `operation id ${operationId} was already used to ${what}`, {
    field: "operationId",
    hint: "Use a new operation id for every new request.",
  });
}

export interface OperationRepository {
  /**
   * Deletes the records of each project's operations before its time. Returns the size of the others, by project.
   * @throws BlixardError NOT_LEADER, STORE_*
   */
  removeBefore(
    term: LeaderTerm,
    timeMsOf: (project: string) => number,
  ): Promise<{ readonly removed: number; readonly remainingBytes: ReadonlyMap<string, number> }>;
}

const PAGE_SIZE = 500;

export function createOperationRepository(store: KeyValueStore): OperationRepository {
  return {
    async removeBefore(term, timeMsOf) {
      const remainingBytes = new Map<string, number>();
      let removed = 0;
      let startAfter: string | undefined;
      do {
        const { entries } = await store.range(kindPrefix("operations"), {
          signal: term.signal,
          limit: PAGE_SIZE,
          ...(startAfter === undefined ? {} : { startAfter }),
        });
        const old: KeyValue[] = [];
        for (const entry of entries) {
          const { project } = splitQualifiedName(parseKey(entry.key)?.parts[0]?.replace("~", "/") ?? "");
          const bytes = entry.key.length + entry.value.length;
          if (isBefore(entry, timeMsOf(project))) old.push(entry);
          else remainingBytes.set(project, (remainingBytes.get(project) ?? 0) + bytes);
        }
        const deletions = old.map((entry) => ({
          id: entry.key,
          compare: [unchanged(entry.key, entry)],
          operations: [deleteKey(entry.key)],
        }));
        removed += (await applyControlWrites(store, term, deletions)).applied.length;
        startAfter = entries.length < PAGE_SIZE ? undefined : entries.at(-1)?.key;
      } while (startAfter !== undefined);
      return { removed, remainingBytes };
    },
  };
}

function isBefore(entry: KeyValue, timeMs: number): boolean {
  try {
    return operationCodec.decode(entry).value.timeMs < timeMs;
  } catch {
    // The content is unreadable, but the key proves that the operation has happened.
    return false;
  }
}

/**
 * SHA-256 of a request's content in hex. Absent, empty, zero and false values and the order of fields do not matter, so
 * servers of different versions compute the same digest.
 */
export function digestRequest(kind: string, request: object): string {
  return createHash("sha256")
    .update(JSON.stringify([kind, canonical(request)]))
    .digest("hex");
}

function canonical(value: unknown): unknown {
  if (typeof value === "bigint") return canonical(Number(value));
  if (Array.isArray(value)) return value.length === 0 ? undefined : value.map((item) => canonical(item) ?? null);
  if (typeof value !== "object" || value === null)
    return value === "" || value === 0 || value === false ? undefined : value;
  const fields = Object.entries(value)
    .map(([name, field]) => [name, canonical(field)] as const)
    .filter(([, field]) => field !== undefined)
    .toSorted(([left], [right]) => (left < right ? -1 : 1));
  return fields.length === 0 ? undefined : fields;
}
