/** Decides which VMs get a copy of their disks, on which node, and which copies are replaced or end. Pure. */
import { completeFilesOf, dataOf, volumeKind } from "#kinds/declared/volume.ts";
import {
  beginDiskCopy,
  completeDiskCopy,
  currentDiskCopy,
  endDiskCopy,
  endNextDiskCopy,
  nextDiskCopyOf,
  refusedDiskCopy,
  waitsForRetry,
} from "../rules/disk-copy.ts";
import { describeDriveFault, isDriveDown } from "#model/cluster/drive-fault.ts";
import { hasStopped, type Node } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { releaseKeyOf } from "#model/cluster/rolling-upgrade.ts";
import { olderDisksOf } from "../rules/vm-disk-sets.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import type { PlacementRefusal, VmDiskCopy, VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { onlyServerOf } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { planRepair } from "./plan-scrub.ts";
import type { Expiry } from "#control/loop/expiry.ts";
import type { PendingVm } from "#control/scheduler/nodes-and-vms.ts";
import { pendingOf, placementSnapshot } from "#control/scheduler/placement-snapshot.ts";
import { damageOf } from "#control/scheduler/plan-moves.ts";
import {
  createPlacementPlanner,
  type PlacementDecision,
  type PlacementPlanner,
} from "#control/scheduler/plan-placements.ts";
import {
  effectiveSpecOf,
  findVolumeReport,
  isMissing,
  isSettled,
  type VolumeDisk,
  volumesOf,
} from "../rules/vm-volumes.ts";

export interface DiskCopyPlan {
  /** A copy is refused if no node is suitable. It ends if it is damaged, or if its node cannot keep it. */
  readonly kind: "begun" | "refused" | "ended";
  readonly placement: VmPlacement;
}

/** A planner serves one pass: each decision takes the earlier ones into account. */
export type DiskCopyPlanner = (view: StoreView, vmId: string, timeMs: number) => DiskCopyPlan | undefined;

const MAXIMUM_NAMED_NODES = 3;
const MAXIMUM_PREFERRED_NODES = 16;
/** After more failed copies in a row, the node with older disks is not preferred. */
const TOLERATED_FAILURES = 1;
const PATIENCE_MS = 5_000;
/** A drain waits this long for the only node that can take a copy. That is enough for a reboot. */
const NEXT_COPY_NODE_TIMEOUT_MS = 300_000;

export function createDiskCopyPlanner(maximumVmsPerNode: number, expiry: Expiry): DiskCopyPlanner {
  /** Only the same release certainly keeps copies in the same way. */
  const planners = new Map<string, PlacementPlanner>();

  function plannerFor(view: StoreView, own: Node): PlacementPlanner {
    const { driver } = own;
    const release = releaseKeyOf(own);
    return planners.getOrInsertComputed(`${driver} ${release}`, () => {
      const snapshot = placementSnapshot(view, [], maximumVmsPerNode);
      const nodes = snapshot.nodes.filter(({ id }) => {
        const node = view.node(id);
        return node?.driver === driver && releaseKeyOf(node) === release && node.apiAddress !== undefined;
      });
      return createPlacementPlanner({ ...snapshot, nodes });
    });
  }

  /** Filling a node can take hours. So that gives way when the node with the earlier disks is suitable again. */
  function planGivingWay(
    view: StoreView,
    intent: VmIntent,
    placement: VmPlacement,
    timeMs: number,
  ): VmPlacement | undefined {
    const { state, earlier, fromNodeId = "", toNodeId, failures = 0, failedDrive } = currentDiskCopy(placement) ?? {};
    if (state !== "copying" || earlier === undefined || earlier.nodeId === toNodeId) return undefined;
    // The nodes take turns then, and that one may be the reason.
    if (failures > TOLERATED_FAILURES || failedDrive?.nodeId === earlier.nodeId) return undefined;
    const { nodeId } = earlier;
    const from = view.node(fromNodeId);
    const preferredNodeIds = preferredNodesOf(view, placement);
    if (from === undefined || currentMigration(placement) !== undefined || preferredNodeIds[0] !== nodeId)
      return undefined;
    if (plannerFor(view, from).place({ ...pendingOf(view, intent), preferredNodeIds }).nodeId !== nodeId)
      return undefined;
    return endDiskCopy(placement, { reason: `${nodeId} has returned, and needs only the changes`, timeMs });
  }

  return (view, vmId, timeMs) => {
    const vm = view.vm(vmId);
    if (vm?.placement === undefined || !wantsDiskCopy(vm)) return undefined;
    const { intent, placement, status } = vm;
    const current = currentDiskCopy(placement);
    const ended =
      planRepair(view, vm, expiry, timeMs) ??
      planEnd(view, placement, timeMs) ??
      planGivingWay(view, intent, placement, timeMs);
    if (ended !== undefined) return { kind: "ended", placement: ended };
    if (current !== undefined && !needsNextCopy(view, placement)) return undefined;
    const from = view.node(placement.nodeId ?? "");
    if (from === undefined || !isAnswering(from) || placement.isLeaving) return undefined;
    // Its copy would end again when the guest starts or moves.
    if (status.state !== "running" || currentMigration(placement) !== undefined) return undefined;
    // Until it has restarted, its guest may have other disks than its settings say.
    if (status.observedRestartGeneration < intent.restartGeneration) return undefined;
    if (!volumesOf(vm).every((disk) => isSettled(vm, disk) || isStuck(view, vm, disk))) return undefined;
    const pending = { ...pendingOf(view, intent), preferredNodeIds: preferredNodesOf(view, placement) };
    // It is about to give the VM up. Another node would need all data.
    const isLeaving = pending.leavingNodeIds.includes(pending.preferredNodeIds[0] ?? "");
    if (isLeaving && Math.abs(timeMs - (placement.diskCopy?.timeMs ?? 0)) < PATIENCE_MS) return undefined;
    const last = current === undefined ? placement.diskCopy : placement.nextDiskCopy;
    const decision = placeCopy(plannerFor(view, from), pending, listLastResorts(view, pending, last));
    // That node is suitable in a moment. A refusal would tell a drain not to wait for the new copy.
    if (decision.nodeId === undefined && decision.refusals.some((one) => isAboutToFit(placement, one)))
      return undefined;
    const to = view.node(decision.nodeId ?? "");
    if (to === undefined) {
      if (current === undefined) return refuse(placement, decision.refusals, timeMs);
      if (awaitsNextNode(view, placement, expiry)) return undefined;
      const reason = `${current.toNodeId} was drained, and no other node is suitable`;
      return { kind: "ended", placement: endDiskCopy(placement, { reason, timeMs }) };
    }
    if (waitsForRetry(last, timeMs)) return undefined;
    const route = { fromNodeId: from.id, toNodeId: to.id, toAddress: to.apiAddress ?? "" };
    return { kind: "begun", placement: beginDiskCopy(placement, route, timeMs) };
  };
}

/**
 * These nodes get a copy only if no other one is suitable. The worst comes first.
 *
 * - Its drive has ended the last copy. Filling a copy does not stop the guest, and tests that drive.
 * - It is the only server, and has no older disks. While it is off, nobody could end the copy, so the guest is frozen.
 */
function listLastResorts(view: StoreView, pending: PendingVm, last: VmDiskCopy | undefined): readonly string[] {
  const serverId = onlyServerOf(view);
  const needsAllData = pending.preferredNodeIds?.[0] !== serverId;
  return [last?.failedDrive?.nodeId, needsAllData ? serverId : undefined].filter((nodeId) => nodeId !== undefined);
}

function placeCopy(planner: PlacementPlanner, pending: PendingVm, lastResorts: readonly string[]): PlacementDecision {
  if (lastResorts.length === 0) return planner.place(pending);
  const elsewhere = planner.place({ ...pending, leavingNodeIds: [...pending.leavingNodeIds, ...lastResorts] });
  return elsewhere.nodeId === undefined ? placeCopy(planner, pending, lastResorts.slice(0, -1)) : elsewhere;
}

/** A short absence of the next copy's node must not cost the complete copy. A long one must not hold the drain up. */
function awaitsNextNode(view: StoreView, { vmId, nextDiskCopy }: VmPlacement, expiry: Expiry): boolean {
  const node = view.node(nextDiskCopy?.toNodeId ?? "");
  if (nextDiskCopy === undefined || node === undefined || node.removed || node.cordoned) return false;
  if (isAnswering(node) && !hasStopped(node)) return false;
  const subject = `the node of the next copy of VM ${vmId}`;
  return expiry({ subject, startTimeMs: nextDiskCopy.timeMs, durationMs: NEXT_COPY_NODE_TIMEOUT_MS }) > 0;
}

/**
 * The guest does not let the volume go, only older disks have it, or no node that has its file answers. That can last for
 * days, in which the VM needs a copy.
 */
function isStuck(view: StoreView, { status }: Vm, disk: VolumeDisk): boolean {
  if (isMissing(disk)) return true;
  if (disk.volume.state === "leaving") return findVolumeReport(status, disk)?.isDone === false;
  const volume = view.objectById(volumeKind, disk.volume.id);
  if (disk.volume.state !== "waiting" || volume === undefined) return false;
  const data = dataOf(volume);
  return data.hasData && !completeFilesOf(data).some(({ nodeId }) => isAnswering(view.node(nodeId)));
}

/** The complete copy is on a drained node, and nothing replaces it yet. */
export function needsNextCopy(view: StoreView, placement: VmPlacement | undefined): boolean {
  const node = view.node(completeDiskCopy(placement)?.toNodeId ?? "");
  return node?.draining === true && isAnswering(node) && nextDiskCopyOf(placement) === undefined;
}

/**
 * Returns the node with the VM's latest older disks, because only differences are sent to it. If copies keep failing,
 * the nodes take turns instead: the VM's node may be unable to reach some of them.
 */
function preferredNodesOf(view: StoreView, placement: VmPlacement): readonly string[] {
  const { failures = 0, toNodeId = "", failedDrive } = placement.nextDiskCopy ?? placement.diskCopy ?? {};
  const isUsable = (nodeId: string): boolean => {
    const node = view.node(nodeId);
    const isOther = nodeId !== placement.nodeId && nodeId !== failedDrive?.nodeId;
    return isOther && isAnswering(node) && node?.cordoned === false;
  };
  const usableOf = (nodeIds: readonly string[]): readonly string[] => nodeIds.filter(isUsable);
  if (failures <= TOLERATED_FAILURES) return usableOf(olderDisksOf(placement).map(({ nodeId }) => nodeId)).slice(-1);
  const all = usableOf(view.nodes().map(({ id }) => id)).toSorted();
  return [...all.filter((id) => id > toNodeId), ...all.filter((id) => id < toNodeId)].slice(0, MAXIMUM_PREFERRED_NODES);
}

function isAboutToFit(placement: VmPlacement, { nodeId, reason }: PlacementRefusal): boolean {
  return reason === "leaving" && nodeId !== placement.nodeId && nodeId !== "";
}

export function wantsDiskCopy(vm: Vm): boolean {
  return effectiveSpecOf(vm).diskCopies > 1 && !isEnding(vm);
}

function planEnd(view: StoreView, placement: VmPlacement, timeMs: number): VmPlacement | undefined {
  const copy = currentDiskCopy(placement);
  if (copy === undefined) return undefined;
  const fault = findFault(view, placement.vmId, copy);
  if (fault !== undefined) return endDiskCopy(placement, { ...fault, timeMs });
  const next = nextDiskCopyOf(placement);
  if (next === undefined) return undefined;
  const end = findFault(view, placement.vmId, next) ?? whyNotReplaced(view, placement, copy);
  return end && endNextDiskCopy(placement, { ...end, timeMs });
}

function findFault(view: StoreView, vmId: string, copy: VmDiskCopy) {
  const damage = damageOf(view, vmId, copy);
  const isDamaged = damage !== undefined;
  const why = isDamaged ? `reports that ${damage}` : whyUseless(view, copy);
  if (why !== undefined) return { reason: `${copy.toNodeId} ${why}`, hasFailed: isDamaged, isDamaged };
  const driveSymptom = findDriveSymptom(view, vmId, copy);
  if (driveSymptom === undefined) return undefined;
  return { reason: `the drive of ${copy.toNodeId} ${driveSymptom}`, hasFailed: true, driveSymptom };
}

/** The VM's node notices a bad drive only when it writes there, which a quiet guest may not do for a long time. */
function findDriveSymptom(view: StoreView, vmId: string, copy: VmDiskCopy): string | undefined {
  const [from, to] = [view.node(copy.fromNodeId), view.node(copy.toNodeId)];
  if (to?.driveFault === undefined || to.driveFault.kind === "suspect") return undefined;
  // Until a guest runs on a drive that is well, the drive of a complete copy may be the first to work again.
  const isOwnWell = isAnswering(from) && from?.driveFault === undefined && view.vm(vmId)?.status.state === "running";
  return copy.state === "copying" || (isDriveDown(to) && isOwnWell) ? describeDriveFault(to.driveFault) : undefined;
}

function whyUseless(view: StoreView, { state, fromNodeId, toNodeId }: VmDiskCopy): string | undefined {
  const node = view.node(toNodeId);
  if (node === undefined || node.removed) return "was removed";
  if (state === "copying") return node.draining ? "was drained" : isAnswering(node) ? undefined : "does not answer";
  // A complete copy is worth something while its node may return, and above all while the VM's node is lost.
  const isSwitchedOff = node.draining && !node.alive && isAnswering(view.node(fromNodeId));
  return isSwitchedOff ? "was drained and switched off" : undefined;
}

function whyNotReplaced(view: StoreView, placement: VmPlacement, { toNodeId }: VmDiskCopy) {
  const node = view.node(toNodeId);
  if (node === undefined || !isAnswering(node)) return { reason: `${toNodeId} does not answer` };
  if (view.vm(placement.vmId)?.status.state === "stopped") return { reason: "the VM has stopped" };
  const isWanted = node.draining || currentMigration(placement) !== undefined;
  return isWanted ? undefined : { reason: `the drain of ${toNodeId} has ended` };
}

/** The reason leaves out figures, because they change all the time. */
function refuse(
  placement: VmPlacement,
  refusals: readonly PlacementRefusal[],
  timeMs: number,
): DiskCopyPlan | undefined {
  const others = refusals.filter(({ nodeId, reason }) => nodeId !== placement.nodeId && reason !== "no_nodes");
  const named = others.slice(0, MAXIMUM_NAMED_NODES).map(({ nodeId, reason }) => {
    if (reason === "found_disks") return `${nodeId} (keeps found disks of the VM in the trash)`;
    const words = reason === "leaving" ? "still has the VM's earlier files" : reason.replaceAll("_", " ");
    const isTaken = reason === "insufficient_disk" && olderDisksOf(placement).some((older) => older.nodeId === nodeId);
    return nodeId === "" ? words : `${nodeId} (${words}${isTaken ? " beside the VM's older disks" : ""})`;
  });
  const more = others.length > named.length ? `, and ${others.length - named.length} more` : "";
  const reason =
    others.length === 0
      ? "there is no other node with the same release and a fixed address (node.bind)"
      : `no other node is suitable: ${named.join(", ")}${more}`;
  if (placement.diskCopy?.reason === reason) return undefined;
  return { kind: "refused", placement: { ...placement, diskCopy: refusedDiskCopy(placement, reason, timeMs) } };
}
