/**
 * Decides how the placement of one VM follows its user's requests and its nodes' reports. The scheduler, drains and disk
 * copies choose nodes. Everything else that the leader does for a VM is here, and takes one transaction. Pure.
 */
import { joinVm } from "#model/cluster/join-vm.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { isGone } from "#model/cluster/node.ts";
import { isReplaced } from "#model/cluster/node-loss.ts";
import { expireWithOwner, type HasExpired, planDeletions } from "#disks/rules/disk-set.ts";
import { goodDiskCopy, endDiskCopy } from "#disks/rules/disk-copy.ts";
import { newPlacement } from "#model/vm/move-vm.ts";
import { newestOperation, roleOf } from "#model/vm/vm-assignments.ts";
import { followDiskReports, hasReported, keepsFoundDisks, successorOf } from "#disks/rules/vm-disk-sets.ts";
import { isBeingDeleted, isEnding } from "#model/vm/vm-intent.ts";
import { callOffMigration, currentMigration } from "#model/vm/vm-migration.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type PlacementWrite, recordsOf } from "#store/writes/placement-write.ts";
import { planReturn } from "#disks/leader/go-back.ts";
import { planAttachments } from "#disks/leader/plan-attachments.ts";
import { followRequestedSnapshots } from "#disks/leader/requested-snapshots.ts";
import { withoutUnreachable } from "#disks/leader/plan-volumes.ts";
import { freshRequest } from "../scheduler/fresh-request.ts";
import { damageOf } from "../scheduler/plan-moves.ts";

/** The VM may be in the trash. */
export function planVm(
  view: StoreView,
  vmId: string,
  timeMs: number,
  hasExpired: HasExpired,
): PlacementWrite | undefined {
  if (!view.intents.has(vmId) && !view.trashedVms.has(vmId)) return undefined;
  const records = recordsOf(view, vmId);
  const intent = records.vm.value;
  if (records.placement === undefined && !isBeingDeleted(intent)) return undefined;
  const stored = records.placement?.value ?? newPlacement(vmId, timeMs);
  const vm = view.vm(vmId) ?? joinVm(intent, stored, undefined);
  const back = planReturn(view, vm, timeMs);
  if (back !== undefined) return back;

  const failure = whyMigrationEnds(view, intent, stored);
  const staying = failure === undefined ? stored : callOffMigration(stored, failure, timeMs);
  const attachments = planAttachments(view, { ...vm, placement: staying }, timeMs);
  const leaving = followLeaving(view, intent, attachments.placement, timeMs);
  const recorded = followRequestedSnapshots(view, { ...vm, placement: leaving });
  const placement = followDiskSets(view, { ...vm, placement: recorded }, timeMs, hasExpired);
  const assigned = records.assignments.get(placement.nodeId ?? "")?.value;
  const isBehind = assigned?.generation !== intent.generation || stored.isLeaving !== placement.isLeaving;
  // A VM that a drain takes away gets the request on its next node.
  const getsRequest = isBehind && (!placement.isLeaving || isBeingDeleted(intent));
  return {
    records,
    placement,
    timeMs,
    volumes: attachments.volumes,
    request: getsRequest ? freshRequest(view, intent, placement, newestOperation(intent).trace) : undefined,
    recalledNodeIds: view.nodeIdsHolding(vmId).filter((nodeId) => mustGiveUp(view, intent, placement, nodeId)),
    finishedNodeIds: [...records.assignments.keys().filter((nodeId) => hasFinished(view, intent, placement, nodeId))],
    completesDeletion:
      intent.isDeletionComplete === true ||
      (isEnding({ intent, placement }) && (hasLeft(view, placement) || isLeftBehind(view, vm))),
  };
}

function whyMigrationEnds(view: StoreView, intent: VmIntent, placement: VmPlacement): string | undefined {
  const migration = currentMigration(placement);
  if (migration === undefined) return undefined;
  const lostNodeId = [migration.fromNodeId, migration.toNodeId].find((nodeId) => !isAnswering(view.node(nodeId)));
  if (lostNodeId !== undefined) return `${lostNodeId} was lost`;
  const damage = damageOf(view, intent.id, migration);
  if (damage !== undefined) return `${migration.toNodeId} could not take the guest: ${damage}`;
  if (view.assignment(migration.fromNodeId, intent.id)?.value.generation === intent.generation) return undefined;
  return `a request to ${newestOperation(intent).kind} the VM ended the migration`;
}

/** A deleted VM leaves its node. Any other stays after all if the drain has ended, or the drive is well again. */
function followLeaving(view: StoreView, intent: VmIntent, placement: VmPlacement, timeMs: number): VmPlacement {
  if (intent.isDeletionComplete === true) return placement;
  if (isEnding({ intent, placement })) {
    const alone = endDiskCopy(placement, { reason: "the VM was deleted", timeMs });
    return { ...alone, isLeaving: true, diskSets: expireWithOwner(alone.diskSets, intent.expiry) };
  }
  const { draining = false, driveFault } = view.node(placement.nodeId ?? "") ?? {};
  const isCalledOff = placement.isLeaving && !draining && driveFault === undefined;
  return isCalledOff ? { ...placement, isLeaving: false } : placement;
}

function followDiskSets(
  view: StoreView,
  vm: Vm & { readonly placement: VmPlacement },
  timeMs: number,
  hasExpired: HasExpired,
): VmPlacement {
  const { intent, status } = vm;
  let { placement } = vm;
  for (const nodeId of view.nodeIdsHolding(intent.id)) {
    const report = view.status(nodeId, intent.id)?.value;
    if (report?.diskSets === undefined || isGone(view.node(nodeId))) continue;
    placement = followDiskReports(placement, { ...report, nodeId }, { isDeleted: isEnding(vm), timeMs });
  }
  if (placement.diskSets.length === 0) return placement;
  const copy = goodDiskCopy(placement);
  const successor = successorOf(vm, copy !== undefined && damageOf(view, intent.id, copy) === undefined);
  const hasReports = successor.wantedCopies > 1 && hasReported(status);
  const diskSets = withoutUnreachable(view, planDeletions(placement.diskSets, successor, timeMs, hasExpired));
  return { ...placement, diskSets, ...(hasReports && { guestReports: true }) };
}

/**
 * The node has the VM as an orphan: it was removed and has returned, or the store was recovered. If its guest has run on
 * disks that the store did not know, it may have the latest data, so it runs on until a user decides, or deletes the VM.
 */
function mustGiveUp(view: StoreView, intent: VmIntent, placement: VmPlacement, nodeId: string): boolean {
  const { vmId } = placement;
  const status = view.status(nodeId, vmId)?.value;
  if (status?.orphan === undefined || view.assignment(nodeId, vmId) !== undefined) return false;
  if (roleOf(placement, nodeId) !== "former" || isGone(view.node(nodeId))) return false;
  return isBeingDeleted(intent) || !keepsFoundDisks(placement, status);
}

function hasFinished(view: StoreView, intent: VmIntent, placement: VmPlacement, nodeId: string): boolean {
  if (roleOf(placement, nodeId) !== "former" || (nodeId === placement.nodeId && !isBeingDeleted(intent))) return false;
  if (isGone(view.node(nodeId))) return true;
  return view.hasRemoved(nodeId, intent.id) && !placement.diskSets.some((set) => set.nodeId === nodeId);
}

/**
 * A member that was replaced must not keep its network and its image from being deleted until a dead node returns. Its
 * assignment stays, so that node then ends it.
 */
function isLeftBehind(view: StoreView, vm: Vm): boolean {
  return isReplaced(vm) && view.node(vm.placement?.nodeId ?? "")?.verdict === "dead";
}

/** No guest of the VM can run any more, and its node has deleted what it should. */
function hasLeft(view: StoreView, { vmId, nodeId, diskSets }: VmPlacement): boolean {
  if (nodeId === undefined || isGone(view.node(nodeId))) return true;
  return view.hasRemoved(nodeId, vmId) && !diskSets.some((set) => set.nodeId === nodeId && set.state === "obsolete");
}
