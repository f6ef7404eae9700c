/** Decides which applies a project has, which of them the leader runs, and what it forgets. Pure. */
import { type Apply, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { addCount } from "#base/maps.ts";
import { isDraft, needsLeader } from "#kinds/apply-state.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { hasRole, type Principal, type UserRole } from "#model/access/principal.ts";
import { nameInStackId } from "#model/stack.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Transaction } from "#store/kv/key-value-store.ts";
import { applyKey, stackKey } from "#store/kv/keys.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import type { StoredStack } from "#store/records/stack-record.ts";
import { deleteList, putApply } from "#store/repositories/apply-repository.ts";
import { deleteKey, unchanged } from "#store/writes/transaction-parts.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { Expiry } from "../../loop/expiry.ts";
import { firstIdOf } from "./authorship.ts";

/**
 * Each project keeps `applies` records, and beyond those the ones that can be undone. `undoable` holds for each stack, so
 * a busy one takes no undo away from the others. Earlier settings include old values of secrets, so they go sooner.
 */
export const historyLimits = { applies: 50, undoable: 3, undoableMs: 7 * 24 * 3_600_000 } as const;
/** A caller may still be sending the declarations, or may be waiting for the deletion of its project. */
const GRACE_MS = 10 * 60_000;

/** The newest comes first. */
function inOrder({ applies }: StoreView) {
  return [...applies.values()].toSorted((a, b) => Number(b.value.sequence - a.value.sequence));
}

/** A project that has got the name of a deleted one must not see its applies, let alone undo them. */
function isOfEarlierProject(view: StoreView, { projectIds }: StoredApply): boolean {
  return Object.entries(projectIds).some(
    ([name, id]) => (view.object(projectKind, name, name)?.metadata.id ?? id) !== id,
  );
}

/** Release 0.2.0 has recorded only the ID. */
export function stackOfRecord({ apply, appliedFrom }: StoredApply): Pick<Apply, "stack" | "stackId"> {
  return { stack: apply.stack || nameInStackId(appliedFrom), stackId: appliedFrom };
}

export function hasRoleIn(principal: Principal, role: UserRole, { projects }: Apply): boolean {
  return projects.every((project) => hasRole(principal, role, project));
}

export function isVisible(view: StoreView, principal: Principal, record: StoredApply): boolean {
  return !isDraft(record.apply) && hasRoleIn(principal, "viewer", record.apply) && !isOfEarlierProject(view, record);
}

/** The newest comes first. */
export function appliesIn(view: StoreView, isSelected: (project: string) => boolean): readonly StoredApply[] {
  return inOrder(view)
    .map(({ value }) => value)
    .filter((record) => record.apply.projects.some(isSelected) && !isOfEarlierProject(view, record));
}

/** Returns their IDs. An apply begins when the earlier ones of its projects have made their first changes, so two files never mix. */
export function findDueApplies(view: StoreView): readonly string[] {
  const busy = new Set<string>();
  const active = [...view.applies.values().filter(({ value }) => needsLeader(value.apply))];
  return active
    .toSorted((a, b) => Number(a.value.sequence - b.value.sequence))
    .flatMap(({ value: { apply } }) => {
      if (apply.state !== ApplyState.WRITING || apply.progress !== "") return apply.id;
      const isFree = !apply.projects.some((project) => busy.has(project));
      for (const project of apply.projects) busy.add(project);
      return isFree ? apply.id : [];
    });
}

/** Deletes the records of the stacks of deleted projects. */
export function planForgettingStacks(view: StoreView, expiry: Expiry): readonly Transaction[] {
  // An apply stores the record before it creates the project.
  const isNew = (project: string, { stack }: StoredStack): boolean =>
    expiry({
      subject: `stack ${stack.id} in ${project}`,
      startTimeMs: timeFromMessage(stack.updated?.time),
      durationMs: GRACE_MS,
    }) > 0;
  return [...view.stacks]
    .filter(([project]) => view.object(projectKind, project, project) === undefined)
    .flatMap(([project, records]) =>
      [...records]
        .filter(([, { value }]) => !isNew(project, value))
        .map(([hash, stored]) => {
          const key = stackKey(project, hash);
          return { compare: [unchanged(key, stored)], success: [deleteKey(key)] };
        }),
    );
}

export function planForgetting(view: StoreView, expiry: Expiry): readonly Transaction[] {
  const counts = new Map<string, number>();
  /** Counts the apply as one more of this sort in each of its projects. */
  function isBeyond(sort: string, { projects }: Apply, limit: number): boolean {
    const keys = projects.map((project) => `${project} ${sort}`);
    for (const key of keys) addCount(counts, key, 1);
    return keys.every((key) => (counts.get(key) ?? 0) > limit);
  }
  return inOrder(view).flatMap((stored) => {
    const { value: record } = stored;
    const { apply } = record;
    if (needsLeader(apply)) return [];
    const isOver = (what: string, durationMs: number): boolean =>
      expiry({
        subject: `${what} of apply ${apply.id}`,
        startTimeMs: timeFromMessage(apply.created?.time),
        durationMs,
      }) <= 0;
    const compare = [unchanged(applyKey(apply.id), stored)];
    const earlier = record.earlierCount > 0 ? [deleteList(firstIdOf(record), "earlier")] : [];
    const isLeftOver =
      isDraft(apply) || apply.projects.some((name) => view.object(projectKind, name, name) === undefined);
    const keepsUndo =
      earlier.length > 0 &&
      !isBeyond(`undoable of ${record.appliedFrom}`, apply, historyLimits.undoable) &&
      !isBeyond("undoable", apply, historyLimits.applies) &&
      !isOver("the undo", historyLimits.undoableMs);
    const isOld = !isDraft(apply) && isBeyond("stored", apply, historyLimits.applies) && !keepsUndo;
    if (isOld || isOfEarlierProject(view, record) || (isLeftOver && isOver("the end", GRACE_MS))) {
      const lists = [deleteList(apply.id, "declared"), deleteList(apply.id, "changes"), ...earlier];
      return { compare, success: [deleteKey(applyKey(apply.id)), ...lists] };
    }
    if (earlier.length === 0 || keepsUndo) return [];
    return { compare, success: [putApply({ ...record, earlierCount: 0, keptImages: [] }), ...earlier] };
  });
}
