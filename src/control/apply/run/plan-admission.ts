/** Decides what a new apply means for those in progress, and which apply an undo takes back. Pure. */
import { create } from "@bufbuild/protobuf";
import { ApplyFailureSchema, ApplyState, type UndoApplyRequest } from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatDuration, formatSize } from "#base/quantity.ts";
import { hasEnded, isDraft, isRunning, needsLeader } from "#kinds/apply-state.ts";
import type { Principal } from "#model/access/principal.ts";
import { describe, listFirst } from "#model/names.ts";
import { namedLike } from "#model/stack.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Transaction } from "#store/kv/key-value-store.ts";
import { applyKey } from "#store/kv/keys.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { deleteList, putApply, withApply } from "#store/repositories/apply-repository.ts";
import { combine, unchanged } from "#store/writes/transaction-parts.ts";
import { findRecord, findStacks } from "../../stacks/read-stacks.ts";
import { appliesIn, hasRoleIn, historyLimits, isVisible, stackOfRecord } from "./plan-history.ts";

/** Each project may have this many applies that have not ended, with declarations of this size. */
export const activeLimits = { applies: 100, bytes: 64 * 2 ** 20 };
const MAXIMUM_CHAIN_LENGTH = 20;
const NAMED_STACKS = 10;

function othersOf(view: StoreView, { apply }: StoredApply): readonly StoredApply[] {
  const others = appliesIn(view, (project) => apply.projects.includes(project));
  return others.filter((other) => other.apply.id !== apply.id && (needsLeader(other.apply) || isDraft(other.apply)));
}

/** Files of different stacks are applied side by side. */
export function findPredecessors(view: StoreView, record: StoredApply): readonly StoredApply[] {
  const { appliedFrom } = record;
  const isSame = (other: StoredApply): boolean =>
    other.digest === record.digest || (appliedFrom !== "" && other.appliedFrom === appliedFrom);
  return othersOf(view, record).filter((other) => !isDraft(other.apply) && isSame(other));
}

/** After a failure, the same request is a new attempt. */
export function findTwin(view: StoreView, record: StoredApply): StoredApply | undefined {
  return findPredecessors(view, record).find(
    ({ apply, digest }) => digest === record.digest && isRunning(apply) && apply.state !== ApplyState.GOING_BACK,
  );
}

/** @throws BlixardError TOO_MANY_REQUESTS */
export function requireRoom(view: StoreView, record: StoredApply): void {
  const replaced = findPredecessors(view, record);
  const others = othersOf(view, record).filter((other) => !replaced.includes(other));
  const bytes = others.reduce((sum, { declaredBytes }) => sum + declaredBytes, record.declaredBytes);
  if (others.filter(({ apply }) => !hasEnded(apply)).length < activeLimits.applies && bytes <= activeLimits.bytes)
    return;
  const limit = `${activeLimits.applies} applies or ${formatSize(activeLimits.bytes)} of declarations`;
  throw new BlixardError("TOO_MANY_REQUESTS", `more than ${limit} would be in progress`, {
    hint: "Wait until some have ended. `blixard applies` lists them.",
  });
}

/**
 * The new apply continues the one that it replaces. So if it fails, everything returns to what has last worked, and not
 * to the mix of old and new settings that the other one has left.
 * @throws BlixardError APPLY_IN_PROGRESS
 */
export function planTakeover(view: StoreView, record: StoredApply, principal: Principal): Transaction {
  const { id, created } = record.apply;
  const predecessors = findPredecessors(view, record);
  const foreign = predecessors.find(({ apply }) => isRunning(apply) && !hasRoleIn(principal, "operator", apply));
  if (foreign !== undefined) {
    throw new BlixardError(
      "APPLY_IN_PROGRESS",
      "this file is being applied, also in a project that you may not change",
      {
        hint: "This apply has changed nothing. Try again when the other one has ended.",
      },
    );
  }
  const continued = predecessors.find(({ apply }) => isRunning(apply));
  const message = `apply ${id} by ${created?.caller} has replaced it`;
  const failure = create(ApplyFailureSchema, { message, code: "APPLY_FAILED", time: created?.time });
  const ends = predecessors.map((other) => {
    const end = { state: ApplyState.REPLACED, failure, endTime: created?.time, progress: "" };
    const ended = withApply(other, isRunning(other.apply) ? end : { isOnProbation: false });
    const left = other === continued ? { ...ended, earlierCount: 0, keptImages: [] } : ended;
    return rewrite(view, left, deleteList(other.apply.id, "declared"));
  });
  return combine([...ends, { success: [putApply(continued === undefined ? record : continuing(record, continued))] }]);
}

function continuing(record: StoredApply, earlier: StoredApply): StoredApply {
  const { earlierCount, keptImages, projectIds } = earlier;
  const all = [...earlier.lineage, record.apply.id];
  const chain = all.length > MAXIMUM_CHAIN_LENGTH ? all.toSpliced(1, 1) : all;
  const projects = [...new Set([...earlier.apply.projects, ...record.apply.projects])].toSorted();
  return { ...withApply(record, { projects }), lineage: chain, earlierCount, keptImages, projectIds };
}

/** Changes a record that the leader may be working on. */
export function rewrite(view: StoreView, next: StoredApply, ...others: Transaction["success"]): Transaction {
  const { id } = next.apply;
  const success = [putApply({ ...next, interventions: next.interventions + 1 }), ...others];
  return { compare: [unchanged(applyKey(id), view.applies.get(id))], success };
}

export function canBeUndone({ apply, earlierCount }: StoredApply): boolean {
  return isRunning(apply) ? apply.state !== ApplyState.GOING_BACK : earlierCount > 0;
}

export function applyNotFound(id: string): BlixardError {
  return new BlixardError("OBJECT_NOT_FOUND", `there is no apply ${JSON.stringify(id.slice(0, 40))}`, {
    field: "id",
    hint: "`blixard applies` lists the applies of a project.",
  });
}

/** @throws BlixardError OBJECT_NOT_FOUND, PERMISSION_DENIED, APPLY_NOT_UNDOABLE */
export function chooseUndone(
  view: StoreView,
  principal: Principal,
  { project, id, stack }: Pick<UndoApplyRequest, "project" | "id" | "stack">,
): StoredApply {
  const all = appliesIn(view, (name) => name === project).filter(({ apply }) => !isDraft(apply));
  const record =
    id === ""
      ? findLastChange(view, all, project, stack)
      : all.find((each) => each.apply.id === id && isVisible(view, principal, each));
  if (record === undefined && id !== "") throw applyNotFound(id);
  if (record === undefined)
    throw notUndoable(`no apply${stack && ` of stack ${describe(stack)}`} has changed anything in project ${project}`);
  const { apply } = record;
  if (!hasRoleIn(principal, "operator", apply)) {
    const hint = "Ask somebody who is an operator in all its projects.";
    throw new BlixardError("PERMISSION_DENIED", "the apply has also changed a project that you may not change", {
      hint,
    });
  }
  if (canBeUndone(record)) return record;
  // It may have failed a moment before the user gave up. Nobody wants to go back twice then.
  if (apply.state === ApplyState.GOING_BACK) throw notUndoable(`apply ${apply.id} is going back already`);
  if (apply.state === ApplyState.WENT_BACK) throw notUndoable(`apply ${apply.id} has gone back already`);
  const kept = `only the last ${historyLimits.undoable} of a stack have them, for ${formatDuration(historyLimits.undoableMs)}`;
  throw notUndoable(`apply ${apply.id} has no earlier settings: ${kept}`);
}

/**
 * The last apply of a project may be that of a colleague's application, so the user has to say which stack is meant.
 * @param all the newest comes first
 * @throws BlixardError STACK_CONFLICT
 */
function findLastChange(
  view: StoreView,
  all: readonly StoredApply[],
  project: string,
  stack: string,
): StoredApply | undefined {
  const idOf = ({ appliedFrom }: StoredApply): string =>
    findRecord(view, project, appliedFrom)?.stack.id ?? appliedFrom;
  const changes = all.filter(
    ({ apply, earlierCount }) =>
      apply.state !== ApplyState.REPLACED && (isRunning(apply) || earlierCount + apply.changeCount > 0),
  );
  const latest = [...Map.groupBy(changes, idOf).values()].flatMap((own) => own.slice(0, 1));
  const meant = namedLike(latest, stack, (each) => [stackOfRecord(each).stack, idOf(each)]);
  const living = new Set(meant.length > 1 ? findStacks(view, project).map(({ record }) => record.stack.id) : []);
  // A stack that was deleted long ago is no choice.
  const choices = meant.filter((each, index) => index === 0 || canBeUndone(each) || living.has(idOf(each)));
  if (choices.length <= 1) return choices[0];
  const names = choices.map((each) => `${stackOfRecord(each).stack || each.apply.file} (apply ${each.apply.id})`);
  throw new BlixardError("STACK_CONFLICT", `the undo could mean ${listFirst(names, NAMED_STACKS)}`, {
    hint: "Run it in the folder of the stack, or give --stack NAME or the ID of the apply.",
  });
}

export function notUndoable(
  message: string,
  hint = "`blixard applies` lists the applies. Name one of them, or apply an earlier file.",
): BlixardError {
  return new BlixardError("APPLY_NOT_UNDOABLE", message, { hint });
}
