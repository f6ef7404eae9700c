/** Deletes the earlier versions of images that nothing needs. The nodes then remove the layers that only they had. */
import type { Clock } from "#base/clock.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { planVersionDeletion } from "#store/repositories/image-repository.ts";
import { joinOutcomes, nothingDone, outcomeOf, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { findUnusedVersions } from "./unused-versions.ts";

/** A version goes when two sweeps in a row find it unused, because a request that uses it may be on its way. */
const SWEEP_INTERVAL_MS = 30_000;

export function createImageReconciler(store: KeyValueStore, clock: Clock): Reconciler {
  let nextSweepMs = 0;
  /** The revisions of the versions that the last sweep found unused. */
  let unused = new Map<string, bigint | undefined>();

  return {
    name: "images",
    async reconcile(pass) {
      if (clock.monotonicMs() < nextSweepMs) return nothingDone;
      nextSweepMs = clock.monotonicMs() + SWEEP_INTERVAL_MS;
      const { earlierImages } = pass.view();
      const before = unused;
      unused = new Map(
        findUnusedVersions(pass.view())
          .values()
          .map((key) => [key, earlierImages.get(key)?.modRevision]),
      );
      const outcomes: PassOutcome[] = [];
      for (const [key, revision] of unused) {
        const version = earlierImages.get(key);
        if (version === undefined || before.get(key) !== revision || version.modRevision !== revision) continue;
        const { compare, success } = await planVersionDeletion(store, version, clock.now());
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
