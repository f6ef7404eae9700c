/** Decides which VMs get a copy of their disks, on which node, and which copies end. Pure. */
import { currentDiskCopy, endDiskCopy, refusedDiskCopy } from "#model/vm/disk-copy.ts";
import type { Node } from "#model/cluster/node.ts";
import { olderDisksOf } from "#model/vm/vm-disk-sets.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import { nextEpoch, type PlacementRefusal, type VmDiskCopy, type VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { damageOf } from "../scheduler/plan-moves.ts";
import { createPlacementPlanner, type PlacementPlanner } from "../scheduler/plan-placements.ts";
import { areVolumesSettled, effectiveSpecOf } from "#model/vm/vm-volumes.ts";

export interface DiskCopyPlan {
  /** A copy is refused if no node is suitable. It ends if it is damaged, or if its node cannot keep it. */
  readonly kind: "begun" | "refused" | "ended";
  readonly placement: VmPlacement;
}

/** For one pass: each decision takes the earlier ones into account. */
export type DiskCopyPlanner = (view: StoreView, vmId: string, timeMs: number) => DiskCopyPlan | undefined;

const MAXIMUM_NAMED_NODES = 3;
const PATIENCE_MS = 5_000;

export function createDiskCopyPlanner(maximumVmsPerNode: number): DiskCopyPlanner {
  /** Only the same release certainly keeps copies in the same way. */
  const planners = new Map<string, PlacementPlanner>();

  function plannerFor(view: StoreView, { version, driver }: Node): PlacementPlanner {
    return planners.getOrInsertComputed(`${driver} ${version}`, () => {
      const snapshot = placementSnapshot(view, [], maximumVmsPerNode);
      const nodes = snapshot.nodes.filter(({ id }) => {
        const node = view.node(id);
        return node?.version === version && node.driver === driver && node.apiAddress !== undefined;
      });
      return createPlacementPlanner({ ...snapshot, nodes });
    });
  }

  return (view, vmId, timeMs) => {
    const vm = view.vm(vmId);
    if (vm?.placement === undefined || !wantsDiskCopy(vm)) return undefined;
    const { intent, placement, status } = vm;
    const current = currentDiskCopy(placement);
    if (current !== undefined) return planEnd(view, placement, current, timeMs);
    const from = view.node(placement.nodeId ?? "");
    if (from === undefined || placement.isLeaving) return undefined;
    // Its copy would end again when the guest starts or moves.
    if (status.state !== "running" || currentMigration(placement) !== undefined) return undefined;
    // Until it has restarted, its guest may have other disks than its settings say.
    if (status.observedRestartGeneration < intent.restartGeneration) return undefined;
    if (!areVolumesSettled(vm)) return undefined;
    const preferred = nodeWithMostData(view, placement) ?? "";
    const pending = { ...pendingOf(view, intent), preferredNodeIds: [preferred] };
    // It is about to give the VM up. Another node would need all data.
    const isLeaving = pending.leavingNodeIds.includes(preferred);
    if (isLeaving && timeMs - (placement.diskCopy?.timeMs ?? 0) < PATIENCE_MS) return undefined;
    const decision = plannerFor(view, from).place(pending);
    // That node is suitable in a moment. A refusal would tell a drain not to wait for the new copy.
    if (decision.nodeId === undefined && decision.refusals.some((one) => isAboutToFit(one, from))) return undefined;
    const to = view.node(decision.nodeId ?? "");
    if (to === undefined) return refuse(placement, decision.refusals, timeMs);
    const { failures, retryTimeMs = 0 } = placement.diskCopy ?? {};
    if (timeMs < retryTimeMs) return undefined;
    const isRepair = olderDisksOf(placement).some(({ nodeId, state }) => nodeId === to.id && state === "differing");
    const epoch = nextEpoch(placement);
    const route = { fromNodeId: from.id, toNodeId: to.id, toAddress: to.apiAddress ?? "" };
    const diskCopy = { ...route, epoch, state: "copying", timeMs, reason: "", failures, isRepair } as const;
    return { kind: "begun", placement: { ...placement, diskCopy } };
  };
}

/** A copy there begins from older disks, so only differences are sent. Undefined also if copies keep failing. */
function nodeWithMostData(view: StoreView, placement: VmPlacement): string | undefined {
  if ((placement.diskCopy?.failures ?? 0) > 1) return undefined;
  const isUsable = (nodeId: string): boolean => {
    const node = view.node(nodeId);
    return nodeId !== placement.nodeId && node?.alive === true && !node.cordoned;
  };
  return olderDisksOf(placement).findLast(({ nodeId }) => isUsable(nodeId))?.nodeId;
}

function isAboutToFit({ nodeId, reason }: PlacementRefusal, from: Node): boolean {
  return reason === "leaving" && nodeId !== from.id && nodeId !== "";
}

export function wantsDiskCopy(vm: Vm): boolean {
  return effectiveSpecOf(vm).diskCopies > 1 && !isEnding(vm);
}

function planEnd(view: StoreView, placement: VmPlacement, copy: VmDiskCopy, timeMs: number): DiskCopyPlan | undefined {
  const damage = damageOf(view, placement.vmId, copy);
  const why = damage === undefined ? whyUseless(view, copy) : `reports that ${damage}`;
  if (why === undefined) return undefined;
  const end = { reason: `${copy.toNodeId} ${why}`, hasFailed: damage !== undefined, timeMs };
  return { kind: "ended", placement: endDiskCopy(placement, end) };
}

function whyUseless(view: StoreView, { state, fromNodeId, toNodeId }: VmDiskCopy): string | undefined {
  const node = view.node(toNodeId);
  if (node === undefined || node.removed) return "was removed";
  // While the VM's node is lost, only this copy may have the data.
  const isLast = state === "complete" && view.node(fromNodeId)?.alive !== true;
  if (node.draining && !isLast) return "was drained";
  // A complete copy is still worth something: its node may return when the other one is lost.
  return state === "copying" && !node.alive ? "does not answer" : undefined;
}

/** Without figures, which change all the time. */
function refuse(
  placement: VmPlacement,
  refusals: readonly PlacementRefusal[],
  timeMs: number,
): DiskCopyPlan | undefined {
  const others = refusals.filter(({ nodeId }) => nodeId !== placement.nodeId);
  const named = others.slice(0, MAXIMUM_NAMED_NODES).map(({ nodeId, reason }) => {
    const words = reason === "leaving" ? "still has the VM's earlier files" : reason.replaceAll("_", " ");
    const isTaken = reason === "insufficient_disk" && olderDisksOf(placement).some((older) => older.nodeId === nodeId);
    return nodeId === "" ? words : `${nodeId} (${words}${isTaken ? " beside the VM's older disks" : ""})`;
  });
  const more = others.length > named.length ? `, and ${others.length - named.length} more` : "";
  const reason =
    others.length === 0
      ? "there is no other node with the same release and a fixed address"
      : `no other node is suitable: ${named.join(", ")}${more}`;
  if (placement.diskCopy?.reason === reason) return undefined;
  return { kind: "refused", placement: { ...placement, diskCopy: refusedDiskCopy(placement, reason, timeMs) } };
}
