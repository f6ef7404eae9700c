/** Finds the failed applies that no later one has made up for. Pure. */
import { type ApplyFailure, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredApply } from "#store/records/apply-record.ts";

export type FailedApply = StoredApply & { readonly failure: ApplyFailure };

/** A failure counts until a later apply of the same set has ended or failed, or has found nothing to do. */
export function listStandingFailures({ applies }: Pick<StoreView, "applies">): readonly FailedApply[] {
  const decided = applies
    .values()
    .map(({ value }) => value)
    .filter(({ apply }) => apply.state === ApplyState.SUCCEEDED || apply.failure !== undefined);
  const sets = Map.groupBy(decided, ({ appliedFrom }) => appliedFrom);
  return [...sets.values()].flatMap((set) =>
    set.flatMap((record) => {
      const { failure, state } = record.apply;
      // Its user has replaced it or taken it back.
      const isWithdrawn = state === ApplyState.REPLACED || record.undoneBy !== "";
      if (failure === undefined || isWithdrawn || record.isSuperseded) return [];
      const failed = { ...record, failure };
      const isOutdated = set.some(
        ({ sequence, apply }) => sequence > record.sequence && covers(apply.projects, failed),
      );
      return isOutdated ? [] : failed;
    }),
  );
}

/** Says whether an apply of the same set in these projects includes what has failed. */
export function covers(projects: readonly string[], { failure, apply }: FailedApply): boolean {
  const failed = failure.project === "" ? apply.projects : [failure.project];
  return failed.length === 0 || failed.some((project) => projects.includes(project));
}
