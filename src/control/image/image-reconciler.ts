/** Deletes the earlier versions and the unclaimed images that nothing needs. The nodes then remove the layers that only they had. */
import type { Clock } from "#base/clock.ts";
import { isRunning } from "#kinds/apply-state.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { planImageDeletion, planVersionDeletion } from "#store/repositories/image-repository.ts";
import { joinOutcomes, nothingDone, outcomeOf, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { FILE_ARCHIVES } from "#model/image/image.ts";
import { findUnusedImages, findUnusedVersions } from "./unused-versions.ts";

/** A version goes when two sweeps in a row find it unused, because a request that uses it may be on its way. */
const SWEEP_INTERVAL_MS = 30_000;
/** A client sends mounted files and images one after the other, before its apply names them. */
const UNCLAIMED_MS = 60 * 60_000;

interface UnusedVersion {
  readonly revision: bigint;
  readonly sinceMs: number;
}

/** An object that waits for its turn names its archives only in the declarations, which the cache does not have. */
function isApplying({ applies }: StoreView, project: string): boolean {
  return applies.values().some(({ value: { apply } }) => isRunning(apply) && apply.projects.includes(project));
}

export function createImageReconciler(store: KeyValueStore, clock: Clock): Reconciler {
  let nextSweepMs = 0;
  /** The last sweep has found these. */
  let unused = new Map<string, UnusedVersion>();

  return {
    name: "images",
    async reconcile(pass) {
      const nowMs = clock.monotonicMs();
      if (nowMs < nextSweepMs) return nothingDone;
      nextSweepMs = nowMs + SWEEP_INTERVAL_MS;
      const { images, earlierImages } = pass.view();
      const candidates = [
        ...findUnusedVersions(pass.view())
          .values()
          .map((key) => ({ key, stored: earlierImages.get(key), planDeletion: planVersionDeletion })),
        ...findUnusedImages(pass.view()).map((key) => ({
          key,
          stored: images.get(key),
          planDeletion: planImageDeletion,
        })),
      ];
      const before = unused;
      unused = new Map();
      const outcomes: PassOutcome[] = [];
      for (const { key, stored, planDeletion } of candidates) {
        if (stored === undefined) continue;
        const known = before.get(key);
        const sinceMs = known?.revision === stored.modRevision ? known.sinceMs : nowMs;
        unused.set(key, { revision: stored.modRevision, sinceMs });
        const awaitsApply = stored.value.name === FILE_ARCHIVES || stored.value.isUnclaimed === true;
        if (nowMs - sinceMs < (awaitsApply ? UNCLAIMED_MS : SWEEP_INTERVAL_MS)) continue;
        if (awaitsApply && isApplying(pass.view(), stored.value.project)) continue;
        const { compare, success } = await planDeletion(store, stored, clock.now());
        const written = await transactInTerm(store, pass.term, success, compare);
        if (written !== undefined) outcomes.push(outcomeOf(written, { pruned: 1 }));
      }
      return joinOutcomes(outcomes);
    },
    termEnded() {
      unused.clear();
    },
  };
}
