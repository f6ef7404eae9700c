/** Decides which VMs get a copy of their disks, on which node, and which copies end. Pure. */
import { currentDiskCopy } from "#model/vm/disk-copy.ts";
import type { Node } from "#model/cluster/node.ts";
import type { PlacementRefusal, VmDiskCopy, VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { nextEpoch } from "#model/vm/vm-epoch.ts";
import type { PlannedDiskCopy } from "#store/repositories/disk-copy-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { planAssignment } from "../scheduler/plan-assignment.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { createPlacementPlanner, type PlacementPlanner } from "../scheduler/plan-placements.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import { damageOf } from "./plan-older-disks.ts";
import { areVolumesSettled } from "#model/vm/vm-volumes.ts";

export type DiskCopyPlan =
  | { readonly kind: "none" }
  | { readonly kind: "begin"; readonly planned: PlannedDiskCopy }
  /** No node is suitable. */
  | { readonly kind: "refuse"; readonly reason: string }
  /** It is damaged, or its node leaves the cluster, or was lost before the copy was complete. */
  | { readonly kind: "end"; readonly copy: VmDiskCopy; readonly reason: string; readonly hasFailed: boolean };

/** For one pass: each decision takes the earlier ones into account. */
export type DiskCopyPlanner = (view: StoreView, vmId: string, timeMs: number) => DiskCopyPlan;

const NONE: DiskCopyPlan = { kind: "none" };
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
    if (vm === undefined || !wantsDiskCopy(vm)) return NONE;
    const { intent, placement, status } = vm;
    const current = currentDiskCopy(placement);
    if (current !== undefined) return planEnd(view, vmId, current);
    const from = view.node(placement?.nodeId ?? "");
    const stored = view.intents.get(vmId);
    const placed = view.placements.get(vmId);
    const sender = view.assignment(from?.id ?? "", vmId);
    if (from === undefined || stored === undefined || placed === undefined || sender === undefined) return NONE;
    // Its copy would end again when the guest starts or moves.
    if (status.state !== "running" || currentMigration(placement) !== undefined) return NONE;
    // Until it has restarted, its guest may have other disks than its settings say.
    if (status.observedRestartGeneration < intent.restartGeneration) return NONE;
    if (!areVolumesSettled(intent.spec, status)) return NONE;
    const preferred = nodeWithMostData(view, placed.value) ?? "";
    const pending = { ...pendingOf(view, intent), preferredNodeIds: [preferred] };
    // It is about to set its disks aside. Another node would need all data.
    const isLeaving = pending.leavingNodeIds.includes(preferred);
    if (isLeaving && timeMs - (placed.value.diskCopy?.timeMs ?? 0) < PATIENCE_MS) return NONE;
    const decision = plannerFor(view, from).place(pending);
    // That node is suitable in a moment. A refusal would tell a drain not to wait for the new copy.
    if (decision.nodeId === undefined && decision.refusals.some((one) => isAboutToFit(one, from))) return NONE;
    const to = view.node(decision.nodeId ?? "");
    if (to === undefined) return refuse(placed.value, decision.refusals, from.id);
    const { failures, retryTimeMs = 0 } = placed.value.diskCopy ?? {};
    if (timeMs < retryTimeMs) return NONE;
    const isRepair = olderDisksOf(placed.value).some(({ nodeId, differs }) => nodeId === to.id && differs === true);
    const epoch = nextEpoch(placed.value);
    const route = { fromNodeId: from.id, toNodeId: to.id, toAddress: to.apiAddress ?? "" };
    return {
      kind: "begin",
      planned: {
        vm: stored,
        placement: placed,
        toNodeId: to.id,
        sender,
        receiver: { ...planAssignment(intent, undefined, epoch), desiredState: "stopped" },
        // It may keep older disks, beside which the copy is made.
        receiverRevision: view.assignment(to.id, vmId)?.modRevision ?? 0n,
        diskCopy: { ...route, epoch, state: "copying", timeMs, reason: "", failures, ...(isRepair && { isRepair }) },
      },
    };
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

export function wantsDiskCopy({ intent }: Pick<Vm, "intent">): boolean {
  return intent.spec.diskCopies > 1 && intent.desiredState !== "deleted";
}

function planEnd(view: StoreView, vmId: string, copy: VmDiskCopy): DiskCopyPlan {
  const damage = damageOf(view, vmId, copy);
  const why = damage === undefined ? whyUseless(view, copy) : `reports that ${damage}`;
  return why === undefined
    ? NONE
    : { kind: "end", copy, reason: `${copy.toNodeId} ${why}`, hasFailed: damage !== undefined };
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
function refuse(placement: VmPlacement, refusals: readonly PlacementRefusal[], fromNodeId: string): DiskCopyPlan {
  const others = refusals.filter(({ nodeId }) => nodeId !== fromNodeId);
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
  return placement.diskCopy?.reason === reason ? NONE : { kind: "refuse", reason };
}
