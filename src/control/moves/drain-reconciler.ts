/**
 * Moves VMs away from drained nodes and failed drives, and deletes the records of removed nodes without VMs. With two
 * nodes, it also moves VMs back to the server.
 *
 * Each move has its own trace, with links to the VM's creation and to the cause. A node can have a thousand VMs, so one
 * trace for all of them would be too large.
 */
import { vmPlace } from "#gen/telemetry/spans.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { isGone } from "#model/cluster/node.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import { beginMigration } from "#model/vm/vm-migration.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { recordsOf, toPlacementWrite } from "#store/writes/placement-write.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { planDrain, waitsForRetry } from "./plan-drain.ts";
import { planEvacuation } from "./plan-evacuation.ts";
import { planLeavingUnreadable } from "./plan-leave-unreadable.ts";
import { planReturnToServer } from "./plan-return-to-server.ts";
import type { Expiry } from "../loop/expiry.ts";
import {
  joinOutcomes,
  outcomeOf,
  outcomeOfBatch,
  type PassOutcome,
  planOne,
  type Reconciler,
  type ReconcilerOptions,
} from "../loop/reconciler.ts";
import type { PlannedMigration } from "./plan-migration.ts";

const RETRY_PERIOD_MS = 1_000;

export function createDrainReconciler(
  options: ReconcilerOptions & { readonly nodes: NodeRepository; readonly expiry: Expiry },
): Reconciler {
  const { placements, nodes, clock, telemetry, maximumVmsPerNode } = options;
  let isWaiting = false;
  return {
    name: "drain",
    kinds: [serviceKind.name],
    lookAgainAfterMs: () => (isWaiting ? RETRY_PERIOD_MS : undefined),
    async reconcile(pass) {
      const { term, view } = pass;
      const steps: PassOutcome[] = [];
      for (const nodeId of forgettable(view())) {
        const revision = await nodes.forget(term, nodeId);
        if (revision === undefined) continue;
        steps.push(outcomeOf(revision, { forgotten: 1 }));
        telemetry.logger.info(`node ${nodeId} is no longer part of the cluster`, { "blixard.node.id": nodeId });
      }
      const current = view();
      const timeMs = clock.now();
      isWaiting = waitsForRetry(current, timeMs);
      const limits = { timeMs, maximumVmsPerNode };
      const evacuation = planEvacuation(current, maximumVmsPerNode).concat(
        planLeavingUnreadable(current, limits) ?? [],
      );
      // The others could choose the same VM, and a drive that has failed is more urgent.
      const departures =
        evacuation.length > 0
          ? evacuation
          : planDrain(current, limits, options.expiry).concat(planReturnToServer(current, limits) ?? []);
      const writes = departures.flatMap((departure) => {
        const isMigration = departure.kind === "migration";
        const records = recordsOf(current, (isMigration ? departure.planned : departure).placement.vmId);
        const placement = isMigration
          ? traceMigration(telemetry, records.vm.value, departure.planned)
          : { ...departure.placement, isLeaving: departure.kind === "eviction" };
        const write = planOne(pass, () => toPlacementWrite({ records, placement, timeMs }));
        return write === undefined ? [] : { what: isMigration ? "migrating" : "drained", ...write };
      });
      for (const [what, batch] of Map.groupBy(writes, (write) => write.what)) {
        steps.push(outcomeOfBatch(what, await placements.apply(term, batch)));
      }
      return joinOutcomes(steps);
    },
  };
}

/** Nobody requested the move of this VM, so it has its own trace. */
function traceMigration(
  { tracing }: Telemetry,
  intent: VmIntent,
  { placement, migration }: PlannedMigration,
): VmPlacement {
  const { origin } = intent;
  const span = tracing.startSpan(vmPlace, {
    attributes: { ...intentAttributes(intent), "blixard.node.id": migration.toNodeId },
    parent: null,
    links: origin === undefined ? [] : [{ context: origin, relation: "origin" }],
  });
  span.end();
  return beginMigration(placement, { ...migration, trace: span.context });
}

/** Removed, lost, and no longer referenced. */
function forgettable(view: StoreView): readonly string[] {
  return view
    .nodesToLeave()
    .filter((node) => isGone(node) && view.vmIdsOnNode(node.id).size === 0 && view.assignmentsOf(node.id).size === 0)
    .map(({ id }) => id);
}
