/** Moves VMs away from drained nodes, and deletes the records of removed nodes without VMs. */
import { vmPlace } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import type { AssignmentRepository } from "#store/repositories/assignment-repository.ts";
import type { MigrationRepository, PlannedMigration } from "#store/repositories/migration-repository.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { planDrain, waitsForRetry } from "./plan-drain.ts";
import { joinOutcomes, outcomeOf, outcomeOfBatch, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";

export interface DrainReconcilerOptions {
  readonly assignments: Pick<AssignmentRepository, "apply">;
  readonly migrations: Pick<MigrationRepository, "apply">;
  readonly nodes: Pick<NodeRepository, "forget">;
  readonly clock: Pick<Clock, "now">;
  readonly telemetry: Telemetry;
  readonly maximumVmsPerNode: number;
}

const RETRY_PERIOD_MS = 1_000;

export function createDrainReconciler(options: DrainReconcilerOptions): Reconciler {
  const { assignments, migrations, nodes, clock, telemetry, maximumVmsPerNode } = options;
  let isWaiting = false;
  return {
    name: "drain",
    lookAgainAfterMs: () => (isWaiting ? RETRY_PERIOD_MS : undefined),
    async reconcile({ term, view }) {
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
      const departures = planDrain(current, { timeMs, maximumVmsPerNode });
      const planned = departures.flatMap((departure) =>
        departure.kind === "migration" ? [traceMigration(telemetry, departure.planned)] : [],
      );
      steps.push(outcomeOfBatch("migrating", await migrations.apply(term, planned)));
      const writes = departures.flatMap((departure) => {
        if (departure.kind !== "eviction") return [];
        const { nodeId, vmId } = departure;
        const vm = current.intents.get(vmId);
        const previous = current.assignment(nodeId, vmId);
        if (vm === undefined || previous === undefined) return [];
        return [{ nodeId, vm, previous, assignment: { ...previous.value, desiredState: "deleted" as const } }];
      });
      steps.push(outcomeOfBatch("drained", await assignments.apply(term, writes)));
      return joinOutcomes(steps);
    },
  };
}

/** Nobody requested the move of this VM, so it has its own trace. */
function traceMigration({ tracing }: Telemetry, planned: PlannedMigration): PlannedMigration {
  const { vm, receiver, migration } = planned;
  const { id, project, name, origin } = vm.value;
  const span = tracing.startSpan(vmPlace, {
    attributes: { ...intentAttributes({ id, name, project }), "blixard.node.id": migration.toNodeId },
    parent: null,
    links: origin === undefined ? [] : [{ context: origin, relation: "origin" }],
  });
  span.end();
  const trace = span.context;
  return { ...planned, receiver: { ...receiver, cause: trace }, migration: { ...migration, trace } };
}

/** Removed, lost, and no longer referenced. */
function forgettable(view: StoreView): readonly string[] {
  return view
    .nodesToLeave()
    .filter(
      ({ id, removed, alive }) =>
        removed && !alive && view.vmIdsOnNode(id).size === 0 && view.assignmentsOf(id).size === 0,
    )
    .map(({ id }) => id);
}
