/**
 * Completes the deletion of VMs. When the VM's node has deleted everything (or it never had a node), all its records
 * are deleted in one transaction.
 */
import { forEachConcurrently } from "#base/concurrency.ts";
import { flatMapInTurns } from "#base/turns.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { VmRepository } from "#store/repositories/vm-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { newestOperation } from "../scheduler/plan-assignment.ts";
import { outcomeOf, type Reconciler } from "../loop/reconciler.ts";

export interface DeletionReconcilerOptions {
  readonly vms: VmRepository;
  readonly telemetry: Telemetry;
}

const CONCURRENT_REMOVALS = 16;

export function createDeletionReconciler(options: DeletionReconcilerOptions): Reconciler {
  const { vms, telemetry } = options;
  return {
    name: "deletion",
    async reconcile({ term, view, vmIds, turns }) {
      const { deletedVmIds } = view();
      const candidates = vmIds === undefined ? deletedVmIds : deletedVmIds.intersection(vmIds);
      const due = await flatMapInTurns([...candidates], turns, (vmId) => (isDue(view(), vmId) ? vmId : []));
      let revision: bigint | undefined;
      let deleted = 0;

      await forEachConcurrently(due, CONCURRENT_REMOVALS, async (vmId) => {
        const vm = view().intents.get(vmId);
        if (vm === undefined || !isDue(view(), vmId)) return;
        const removed = await telemetry.tracing.run(newestOperation(vm.value).trace, () =>
          vms.remove(term, vm, settledNodes(view(), vmId)),
        );
        if (removed === undefined) return;
        deleted++;
        if (revision === undefined || removed > revision) revision = removed;
      });
      return outcomeOf(revision, { deleted });
    },
  };
}

/** Excludes nodes that still have to delete their copies, and those that keep one for the user as an orphan. */
function settledNodes(view: StoreView, vmId: string): readonly string[] {
  const placedOn = view.placements.get(vmId)?.value.nodeId;
  return view.nodeIdsHolding(vmId).filter((nodeId) => {
    const isRecalled = view.assignment(nodeId, vmId)?.value.desiredState === "deleted";
    const isWaitedFor = isRecalled && !view.hasNothingOf(nodeId, vmId);
    const isGone = view.node(nodeId)?.removed ?? true;
    const isOrphan = view.status(nodeId, vmId)?.value.orphan !== undefined;
    return (nodeId === placedOn && !isInTrash(view, nodeId, vmId)) || isGone || !(isWaitedFor || isOrphan);
  });
}

/** No node has, or can have, anything of the VM. */
function isDue(view: StoreView, vmId: string): boolean {
  if (view.intents.get(vmId)?.value.desiredState !== "deleted") return false;
  const nodeId = view.placements.get(vmId)?.value.nodeId;
  if (nodeId === undefined) return true;
  // The second node deletes its copy of the disks only when its assignment says so.
  const isKept = (id: string): boolean => (view.assignment(id, vmId)?.value.desiredState ?? "deleted") !== "deleted";
  if (view.nodeIdsHolding(vmId).some((id) => id !== nodeId && isKept(id))) return false;
  // A removed node will not report any more.
  const node = view.node(nodeId);
  if (node === undefined || (node.removed && !node.alive)) return true;
  return view.hasNothingOf(nodeId, vmId) || isInTrash(view, nodeId, vmId);
}

/** The node has set the disks aside, and its assignment outlives the VM (`disks/trash.ts`). */
function isInTrash(view: StoreView, nodeId: string, vmId: string): boolean {
  const isKept = [view.intents.get(vmId), view.assignment(nodeId, vmId)].every((each) => each?.value.purgeTimeMs);
  return isKept && view.hasRemoved(nodeId, vmId) && !view.hasNothingOf(nodeId, vmId);
}
