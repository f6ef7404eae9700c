/**
 * Says which apply has made a request, by its operation ID. So the records of VMs and objects show what an apply has
 * started, and a new leader needs no other progress. Pure.
 */
import { type Apply, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { isRunning } from "#kinds/apply-state.ts";
import { applyIdOf, applyIdsOf, ROLLBACK_SUFFIX } from "#model/applied.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { withApply } from "#store/repositories/apply-repository.ts";

type Operation = Pick<Change, "operationId"> | undefined;

export interface Authorship {
  /** Its operation IDs have this ID. Those of a rollback have another one. */
  readonly writerId: string;
  /** These are the IDs of the applies that it has replaced, and its own. */
  readonly applyIds: readonly string[];
  /** The apply has made the request in its present direction. */
  isOwn(operation: Operation): boolean;
  /** The apply has made it, or one that it has replaced. */
  includes(operation: Operation): boolean;
}

export function authorshipOf({ apply, lineage: chain }: Pick<StoredApply, "apply" | "lineage">): Authorship {
  const writerId = apply.state === ApplyState.GOING_BACK ? `${apply.id}${ROLLBACK_SUFFIX}` : apply.id;
  return {
    writerId,
    applyIds: chain,
    isOwn: (operation) => applyIdOf(operation?.operationId) === writerId,
    includes: (operation) => chain.includes(authorOf(operation) ?? ""),
  };
}

function authorOf(operation: Operation): string | undefined {
  return applyIdsOf(operation)[0];
}

/** Returns why an apply has gone back, if it has made this request in its rollback, and is still known. */
export function reasonOfRollback({ applies }: Pick<StoreView, "applies">, operation: Operation): string | undefined {
  if (applyIdOf(operation?.operationId)?.endsWith(ROLLBACK_SUFFIX) !== true) return undefined;
  const apply = applies.get(authorOf(operation) ?? "")?.value.apply;
  return apply?.failure && `apply ${apply.id} went back: ${apply.failure.message}`;
}

export function isOfRunningApply({ applies }: StoreView, operation: Operation): boolean {
  const id = authorOf(operation);
  const record = id === undefined ? undefined : applies.get(id)?.value;
  if (record === undefined) return false;
  if (record.apply.state !== ApplyState.REPLACED) return isRunning(record.apply);
  return applies.values().some(({ value }) => isRunning(value.apply) && value.lineage.includes(record.apply.id));
}

/** An apply and those that it has replaced share their earlier settings, which are stored under this ID. */
export function firstIdOf({ lineage: chain, apply }: StoredApply): string {
  return chain[0] ?? apply.id;
}

export function turnedBack(record: StoredApply, changes: Partial<Apply>): StoredApply {
  const back = { state: ApplyState.GOING_BACK, firstChangeBack: record.apply.changeCount, isOnProbation: false };
  return withApply(record, { ...changes, ...back, progress: "", endTime: undefined });
}
