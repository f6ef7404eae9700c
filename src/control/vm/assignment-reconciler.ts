/** Keeps the placement and the assignments of each VM in line with requests and reports, by `plan-vm.ts`. */
import type { TraceContext } from "#base/trace-context.ts";
import { userOf, volumeKind } from "#kinds/declared/volume.ts";
import { newestOperation } from "#model/vm/vm-assignments.ts";
import type { ControlWrite } from "#store/writes/control-batch.ts";
import { type PlacementWrite, toPlacementWrite, toWithdrawal } from "#store/writes/placement-write.ts";
import { createTrashExpiry } from "#disks/leader/trash-expiry.ts";
import type { Expiry } from "../loop/expiry.ts";
import {
  outcomeOf,
  planEach,
  type ReconcilePass,
  type Reconciler,
  type ReconcilerOptions,
} from "../loop/reconciler.ts";
import { planVm } from "./plan-vm.ts";

export function createAssignmentReconciler(
  { placements, clock, telemetry }: ReconcilerOptions,
  expiry: Expiry,
): Reconciler {
  const hasExpired = createTrashExpiry(expiry);
  return {
    name: "assignment",
    kinds: [volumeKind.name],
    // The trash ends at a time, and going back to older disks needs room.
    waitingVmIds: ({ vmIdsWithTrash }) => vmIdsWithTrash,
    async reconcile(pass) {
      const writes: ControlWrite[] = [];
      const plans = await planEach(pass, scopeOf(pass), (vmId) => {
        const plan = planVm(pass.view(), vmId, clock.now(), hasExpired);
        const write = plan === undefined ? toWithdrawal(pass.view(), vmId) : toPlacementWrite(plan);
        if (write === undefined || write.operations.length === 0) return [];
        writes.push(write);
        return plan ?? [];
      });
      // A write of one operation belongs to its trace; a batch of several to none.
      const cause = plans.length === 1 && plans[0] !== undefined ? causeOf(plans[0]) : undefined;
      const { applied, revision } = await telemetry.tracing.run(cause, () => placements.apply(pass.term, writes));
      const appliedIds = new Set(applied);
      const done = plans.filter(({ placement }) => appliedIds.has(placement.vmId));
      for (const { records, placement } of done) {
        if (placement.nodeId === records.placement?.value.nodeId) continue;
        const message = `VM ${records.vm.value.name} cannot start from its copy, and goes back to its disks on ${placement.nodeId}`;
        telemetry.logger.warn(message, { "blixard.vm.id": placement.vmId });
      }
      const deleted = done.filter(isDeletion).length;
      return outcomeOf(revision, { assigned: done.length - deleted, deleted });
    },
  };
}

function scopeOf({ view, vmIds, objectIds, nodesChanged }: ReconcilePass): readonly string[] {
  const current = view();
  if (vmIds === undefined) return [...current.scatteredVmIds.union(current.intents)];
  const volumes = [...(objectIds ?? [])].flatMap((id) => current.objectById(volumeKind, id) ?? []);
  const users = volumes.flatMap((volume) => userOf(current, volume)?.vm.intent.id ?? []);
  return [...new Set([...vmIds, ...users, ...(nodesChanged ? current.scatteredVmIds : [])])];
}

function isDeletion({ completesDeletion = false, records }: PlacementWrite): boolean {
  return completesDeletion && records.vm.value.isDeletionComplete !== true;
}

function causeOf(plan: PlacementWrite): TraceContext | undefined {
  return isDeletion(plan) ? newestOperation(plan.records.vm.value).trace : plan.request?.cause;
}
