/** Deletes the earlier versions of images that nothing needs. The nodes then remove the layers that only they had. */
import type { Clock } from "#base/clock.ts";
import { isRunning } from "#kinds/apply-state.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { planVersionDeletion } from "#store/repositories/image-repository.ts";
import { joinOutcomes, nothingDone, outcomeOf, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { FILE_ARCHIVES } from "#model/image/image.ts";
import { findUnusedVersions } from "./unused-versions.ts";

/** A version goes when two sweeps in a row find it unused, because a request that uses it may be on its way. */
const SWEEP_INTERVAL_MS = 30_000;
/** A client sends mounted files first, and may then build and import images before it names them. */
const UNUSED_ARCHIVE_MS = 60 * 60_000;

interface UnusedVersion {
  readonly revision: bigint;
  readonly sinceMs: number;
}

/** A part that waits for its turn names its archives only in the declarations, which the cache does not have. */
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
      const { earlierImages } = pass.view();
      const before = unused;
      unused = new Map(
        findUnusedVersions(pass.view())
          .values()
          .map((key) => {
            const [known, revision = 0n] = [before.get(key), earlierImages.get(key)?.modRevision];
            return [key, known?.revision === revision ? known : { revision, sinceMs: nowMs }];
          }),
      );
      const outcomes: PassOutcome[] = [];
      for (const [key, { revision, sinceMs }] of unused) {
        const version = earlierImages.get(key);
        if (version?.modRevision !== revision) continue;
        const isArchive = version.value.name === FILE_ARCHIVES;
        if (nowMs - sinceMs < (isArchive ? UNUSED_ARCHIVE_MS : SWEEP_INTERVAL_MS)) continue;
        if (isArchive && isApplying(pass.view(), version.value.project)) continue;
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
