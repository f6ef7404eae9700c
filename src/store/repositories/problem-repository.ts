/** Writes problems, which only the leader does, and the silences of users. */
import type { Problem, Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { problemKey, silenceKey } from "../kv/keys.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { problemCodec, silenceCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { type Answered, changeOnce, type Operation, settleOnce } from "../writes/operations.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface ProblemChange {
  readonly previous: Versioned<Problem> | undefined;
  /** Undefined: the record is deleted. */
  readonly next: Problem | undefined;
}

function keyOfProblem({ id, startTime }: Problem): string {
  return problemKey(`${id}-${timeFromMessage(startTime)}`);
}

function keyOfSilence({ project, target }: Pick<Silence, "project" | "target">): string {
  return silenceKey(`${project}~${target.replace("/", "~")}`);
}

/** @throws as `applyControlWrites` */
export function recordProblems(
  store: KeyValueStore,
  term: LeaderTerm,
  changes: readonly ProblemChange[],
  endedSilences: readonly Versioned<Silence>[],
): Promise<BatchOutcome> {
  const ofProblems = changes.flatMap(({ previous, next }): ControlWrite[] => {
    const problem = next ?? previous?.value;
    if (problem === undefined) return [];
    const key = keyOfProblem(problem);
    const operation = next === undefined ? deleteKey(key) : putRecord(key, problemCodec, next);
    return [{ id: key, compare: [unchanged(key, previous)], operations: [operation] }];
  });
  const ofSilences = endedSilences.map((silence) => {
    const key = keyOfSilence(silence.value);
    return { id: key, compare: [unchanged(key, silence)], operations: [deleteKey(key)] };
  });
  return applyControlWrites(store, term, [...ofProblems, ...ofSilences]);
}

/** @throws BlixardError OPERATION_ID_REUSED, STORE_*; errors of `plan` */
export function putSilence(
  store: KeyValueStore,
  operation: Operation,
  plan: () => Silence,
  signal: AbortSignal,
): Promise<Answered<Silence>> {
  const options = { signal };
  return settleOnce(store, { what: "create a silence", operation, codec: silenceCodec, options }, async (once) => {
    const silence = plan();
    const success = [putRecord(keyOfSilence(silence), silenceCodec, silence)];
    return store.transact(once(silence, { compare: [], success }), options);
  });
}

/** Returns the revision. @throws BlixardError PROBLEM_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
export function deleteSilence(
  store: KeyValueStore,
  operation: Operation,
  silence: Pick<Silence, "project" | "target">,
  signal: AbortSignal,
): Promise<bigint> {
  const key = keyOfSilence(silence);
  const options = { signal };
  return changeOnce(store, { what: `end the silence of ${silence.target}`, operation, options }, async () => {
    if ((await store.get(key, options)) !== undefined)
      return { compare: [{ kind: "exists", key }], success: [deleteKey(key)] };
    throw new BlixardError("PROBLEM_NOT_FOUND", `${silence.target} has no silence`, {
      field: "target",
      hint: "It may have ended. `blixard problems --silences` lists the silences.",
    });
  });
}
