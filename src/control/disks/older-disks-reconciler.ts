/**
 * Decides when the older disks of VMs are no longer needed, tells their nodes to delete them, and lets a VM go back to
 * them if the copy from which it should start is unusable.
 */
import type { Clock } from "#base/clock.ts";
import { flatMapInTurns } from "#base/turns.ts";
import { vmOlderDisks } from "#gen/telemetry/metrics.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import type { AssignmentRepository } from "#store/repositories/assignment-repository.ts";
import type { PlacementRepository } from "#store/repositories/placement-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { joinOutcomes, outcomeOfBatch, type Reconciler } from "../loop/reconciler.ts";
import { planDeletions, planPlacement } from "./plan-older-disks.ts";
import { createVmGauge } from "./vm-gauge.ts";

export interface OlderDisksReconcilerOptions {
  readonly placements: Pick<PlacementRepository, "apply">;
  readonly assignments: Pick<AssignmentRepository, "apply">;
  readonly clock: Pick<Clock, "now">;
  readonly telemetry: Telemetry;
}

export function createOlderDisksReconciler(options: OlderDisksReconcilerOptions): Reconciler {
  const { placements, assignments, clock, telemetry } = options;
  const gauge = createVmGauge(
    (attributes) => telemetry.metrics.bind(vmOlderDisks, attributes),
    ({ placement }) => olderDisksOf(placement).length,
  );
  return {
    name: "older_disks",
    // The trash ends at a time, and going back to older disks needs room.
    waitingVmIds: ({ strayVmIds }) => [...strayVmIds, ...gauge.vmIds()],
    termEnded: () => gauge.clear(),
    async reconcile({ term, view, vmIds, turns }) {
      gauge.forgetDeleted(view());
      // Nodes keep disks of VMs that no longer exist, too.
      const all = [...(vmIds ?? view().strayVmIds.union(view().intents))];
      const changes = await flatMapInTurns(all, turns, (vmId) => {
        gauge.follow(view(), vmId);
        return planPlacement(view(), vmId, clock.now()) ?? [];
      });
      const changed = await placements.apply(term, changes);
      for (const { vm, assignment, placement } of changes) {
        if (assignment === undefined || !changed.applied.includes(vm.value.id)) continue;
        const message = `the copy of VM ${vm.value.name} is unusable; the VM goes back to its disks on ${placement.nodeId}`;
        telemetry.logger.warn(message, { "blixard.vm.id": vm.value.id });
      }
      const deletions = await flatMapInTurns(all, turns, (vmId) => planDeletions(view(), vmId, clock.now()));
      return joinOutcomes([
        outcomeOfBatch("changed", changed),
        outcomeOfBatch("released", await assignments.apply(term, deletions)),
      ]);
    },
  };
}
