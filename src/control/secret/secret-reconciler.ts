/** Gives changed secrets to the objects that name them, and removes the older values that nothing pins, and what has expired. */
import type { Clock } from "#base/clock.ts";
import { secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";
import { unpinnedVersions, withoutVersions } from "./secret-pins.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { planObjectWrite } from "#store/repositories/object-repository.ts";
import type { Expiry } from "../loop/expiry.ts";
import { joinOutcomes, outcomeOf, type PassOutcome, planEach, type Reconciler } from "../loop/reconciler.ts";
import { planExpiredSecrets } from "./plan-expired-secrets.ts";
import { type ObjectChange, planFollowers } from "./plan-followers.ts";

/** A value goes when two sweeps in a row find it unpinned, because a request that pins it may be on its way. */
const SWEEP_INTERVAL_MS = 30_000;

export function createSecretReconciler(store: KeyValueStore, clock: Clock, expiry: Expiry): Reconciler {
  let nextSweepMs = 0;
  /** The last sweep has found these versions unpinned. The keys are the IDs of their secrets. */
  let unpinned = new Map<string, readonly number[]>();

  function beginSweep(): (view: StoreView, secret: StoredSecret) => readonly ObjectChange[] {
    const earlier = unpinned;
    unpinned = new Map();
    nextSweepMs = clock.monotonicMs() + SWEEP_INTERVAL_MS;
    return (view, before) => {
      const versions = unpinnedVersions(view, before);
      if (versions.length > 0) unpinned.set(before.metadata.id, versions);
      const due = versions.filter((version) => earlier.get(before.metadata.id)?.includes(version));
      return due.length === 0 ? [] : [{ kind: secretKind, before, after: withoutVersions(before, due) }];
    };
  }

  return {
    name: "secrets",
    kinds: [secretKind.name],
    async reconcile(pass) {
      const planRemoval = clock.monotonicMs() < nextSweepMs ? undefined : beginSweep();
      const changedIds = planRemoval === undefined ? pass.objectIds : undefined;
      const ids = changedIds ?? Array.from(pass.view().objects(secretKind), ({ metadata }) => metadata.id);
      const writes = await planEach(pass, ids, (id) => {
        const view = pass.view();
        const secret = view.objectById(secretKind, id);
        const changes = secret ? [...planFollowers(view, secret), ...(planRemoval?.(view, secret) ?? [])] : [];
        return changes.map(({ kind, ...plan }) => ({ kind, ...planObjectWrite(view, kind, plan) }));
      });
      for (const before of planRemoval === undefined ? [] : planExpiredSecrets(pass.view(), expiry))
        writes.push({ kind: secretKind, ...planObjectWrite(pass.view(), secretKind, { before, after: undefined }) });
      const outcomes: PassOutcome[] = [];
      for (const { kind, compare, success } of writes) {
        const revision = await transactInTerm(store, pass.term, success, compare);
        const what = kind.name === secretKind.name ? "pruned" : "updated";
        if (revision !== undefined) outcomes.push(outcomeOf(revision, { [what]: 1 }));
      }
      return joinOutcomes(outcomes);
    },
    termEnded() {
      unpinned.clear();
    },
  };
}
