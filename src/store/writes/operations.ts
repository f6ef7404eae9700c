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
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { addCount } from "#base/maps.ts";
import { qualifiedName, splitQualifiedName } from "#model/project.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { emptyAnswerCodec, operationCodec } from "../records/codecs.ts";
import { applyControlWrites } from "./control-batch.ts";
import { kindPrefix, operationKey, parseKey } from "../kv/keys.ts";
import type {
  CallOptions,
  KeyValue,
  KeyValueStore,
  RangeResult,
  Transaction,
  TransactionResult,
} from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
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

export interface OnceRequest<Answer extends object> {
  /** Messages name the request by this text, such as "delete VM web". */
  readonly what: string;
  readonly operation: Operation;
  readonly codec: RecordCodec<Answer>;
  readonly options: CallOptions | undefined;
}

/** Makes a transaction record its operation with this answer, and fail if the operation has happened before. */
export type Once<Answer> = (answer: Answer, transaction: Transaction) => Transaction;

export interface Answered<Answer> {
  readonly answer: Answer;
  readonly revision: bigint;
  /** The same request was answered before, and this is its first answer. */
  readonly repeated: boolean;
}

/**
 * @param attempt sends one transaction that has passed through `once`. It is called again if a comparison has failed
 * @throws BlixardError OPERATION_ID_REUSED; errors of `settle` and `attempt`
 */
export function settleOnce<Answer extends object>(
  store: KeyValueStore,
  { what, operation, codec, options }: OnceRequest<Answer>,
  attempt: (once: Once<Answer>) => Promise<TransactionResult>,
): Promise<Answered<Answer>> {
  const key = keyOf(operation);
  let recorded: Answer;
  const once: Once<Answer> = (answer, { compare, success, failure = [] }) => {
    recorded = answer;
    const record = putRecord(key, operationCodec, {
      ...operation,
      secretDigest: "",
      what,
      answer: codec.encode(answer),
    });
    return { compare: [absent(key), ...compare], success: [...success, record], failure };
  };

  return settle<Answered<Answer>>(what, async () => {
    let refusal: BlixardError | undefined;
    try {
      const { succeeded, revision } = await attempt(once);
      if (succeeded) return { value: { answer: recorded, revision, repeated: false } };
    } catch (error) {
      // The first request itself may be the reason for the error, for example if it deleted the VM.
      if (!(error instanceof BlixardError) || error.fault !== "user" || error.code === "CANCELLED") throw error;
      refusal = error;
    }
    const earlier = await findAnswer(store, operation, codec, options);
    if (earlier === undefined && refusal !== undefined) throw refusal;
    return earlier && { value: { answer: earlier.value, revision: earlier.modRevision, repeated: true } };
  });
}

/**
 * The first answer to a request. Only needed before work that must not be repeated: `settleOnce` finds it by itself.
 * @throws BlixardError OPERATION_ID_REUSED
 */
export async function findAnswer<Answer extends object>(
  store: Pick<KeyValueStore, "get">,
  operation: Omit<Operation, "timeMs">,
  codec: RecordCodec<Answer>,
  options?: CallOptions,
): Promise<Versioned<Answer> | undefined> {
  const entry = await store.get(keyOf(operation), options);
  if (entry === undefined) return undefined;
  const earlier = operationCodec.decode(entry).value;
  if ((earlier.secretDigest || earlier.requestDigest) !== operation.requestDigest)
    throw operationIdReused(operation.operationId, earlier.what);
  return codec.decode({ ...entry, value: earlier.answer });
}

function keyOf({ project = CLUSTER, operationId }: Pick<Operation, "project" | "operationId">): string {
  return operationKey(qualifiedName({ project, name: operationId }));
}

/**
 * `settleOnce` for requests with an empty response. Resolves with the revision of the change.
 * @throws BlixardError like `settleOnce`
 */
export async function changeOnce(
  store: KeyValueStore,
  request: Omit<OnceRequest<object>, "codec">,
  plan: () => Promise<Transaction>,
): Promise<bigint> {
  const attempt = async (once: Once<object>) => store.transact(once({}, await plan()), request.options);
  return (await settleOnce(store, { ...request, codec: emptyAnswerCodec }, attempt)).revision;
}

export function operationIdReused(operationId: string, what: string): BlixardError {
  return new BlixardError("OPERATION_ID_REUSED", `operation id ${operationId} was already used to ${what}`, {
    field: "operationId",
    hint: "Use a new operation id for every new request.",
  });
}

export interface RecordedOperation {
  readonly project: string;
  /** It is by the clock of the server that took the request. */
  readonly timeMs: number;
  readonly revision: bigint;
}

export type OperationRepository = ReturnType<typeof createOperationRepository>;

const PAGE_SIZE = 500;

export function createOperationRepository(store: KeyValueStore) {
  return {
    /**
     * Deletes the records of old operations. Returns the size of the others, by project.
     * @throws BlixardError NOT_LEADER, STORE_*
     */
    async removeOld(term: LeaderTerm, isOld: (operation: RecordedOperation) => boolean) {
      const { signal } = term;
      const remainingBytes = new Map<string, number>();
      let removed = 0;
      let startAfter: string | undefined = "";
      do {
        const page: RangeResult = await store.range(kindPrefix("operations"), { signal, limit: PAGE_SIZE, startAfter });
        const { entries } = page;
        const old: KeyValue[] = [];
        for (const entry of entries) {
          const { project } = splitQualifiedName(parseKey(entry.key)?.parts[0]?.replace("~", "/") ?? "");
          // The key of an unreadable record still proves that the operation has happened.
          const timeMs = unlessThrown(() => operationCodec.decode(entry).value.timeMs) ?? Infinity;
          if (isOld({ project, timeMs, revision: entry.modRevision })) old.push(entry);
          else addCount(remainingBytes, project, entry.key.length + entry.value.length);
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
