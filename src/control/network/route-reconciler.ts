/** Ends the move of a route when its new service has a VM that serves, or its old one has none. */
import { routeKind } from "#kinds/declared/network/route.ts";
import { planFormer } from "#kinds/declared/network/route-move.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { planObjectWrite } from "#store/repositories/object-repository.ts";
import { joinOutcomes, outcomeOf, type PassOutcome, planEach, type Reconciler } from "../loop/reconciler.ts";

export function createRouteReconciler(store: KeyValueStore): Reconciler {
  /** Every change of a VM causes a pass, which looks only at these routes. */
  const movingIds = new Set<string>();

  return {
    name: "routes",
    kinds: [routeKind.name, serviceKind.name],
    async reconcile(pass) {
      const changedIds = pass.objectIds ?? Array.from(pass.view().objects(routeKind), ({ metadata }) => metadata.id);
      const writes = await planEach(pass, new Set([...movingIds, ...changedIds]), (id) => {
        const view = pass.view();
        const before = view.objectById(routeKind, id);
        movingIds.delete(id);
        if (before?.assigned?.former === undefined) return [];
        movingIds.add(id);
        if (planFormer(before, before.assigned.former, view) !== undefined) return [];
        const after = { ...before, assigned: { ...before.assigned, former: undefined } };
        return [planObjectWrite(view, routeKind, { before, after })];
      });
      const outcomes: PassOutcome[] = [];
      for (const { compare, success } of writes) {
        const revision = await transactInTerm(store, pass.term, success, compare);
        if (revision !== undefined) outcomes.push(outcomeOf(revision, { moved: 1 }));
      }
      return joinOutcomes(outcomes);
    },
    termEnded: () => movingIds.clear(),
  };
}
