/** What the state of an apply means. Pure. */
import { type Apply, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";

const ENDS: ReadonlySet<ApplyState> = new Set([
  ApplyState.SUCCEEDED,
  ApplyState.WENT_BACK,
  ApplyState.FAILED,
  ApplyState.REPLACED,
]);

export function hasEnded({ state }: Apply): boolean {
  return ENDS.has(state);
}

/** Its declarations are still being stored, so it does not count yet. */
export function isDraft({ state }: Apply): boolean {
  return state === ApplyState.UNSPECIFIED;
}

export function isRunning(apply: Apply): boolean {
  return !isDraft(apply) && !hasEnded(apply);
}

export function needsLeader(apply: Apply): boolean {
  return isRunning(apply) || apply.isOnProbation;
}
