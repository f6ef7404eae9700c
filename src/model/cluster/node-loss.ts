/**
 * Decides what happens to a VM whose node is lost. Pure.
 *
 * It may start on another node if its user allows this or its data is complete there, and if no guest of it can still
 * run: either the node had set its fencing deadline, or an operator has declared that the machine will not return.
 */
import { completeDiskCopy, currentDiskCopy } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import type { Node } from "./node.ts";
import type { VmPlacement } from "../vm/vm-placement.ts";
import type { Vm } from "../vm/vm.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";

export interface LostVmVerdict {
  readonly mayMove: boolean;
  readonly reason: "node_lost" | "waits_for_node" | "node_not_fenced" | "disks_lost" | "copy_incomplete";
  readonly message: string;
}

type LostNode = Pick<Node, "id" | "fenced" | "removed">;

export function judgeLostVm({ id, fenced, removed }: LostNode, vm: Pick<Vm, "intent" | "placement">): LostVmVerdict {
  const { intent, placement } = vm;
  const spec = effectiveSpecOf(vm);
  const copy = completeDiskCopy(placement);
  // It serves nobody, so nothing would be gained for the loss of its memory.
  if (copy !== undefined && intent.suspension === "requested" && !removed) {
    const message = `${id} does not answer. The VM waits for it: its saved memory is there. \`blixard vm start ${intent.name}\` boots it on ${copy.toNodeId} instead`;
    return { mayMove: false, reason: "waits_for_node", message };
  }
  if (spec.onNodeLoss === "hold" && copy === undefined) {
    const older = describeOlderDisks(placement, id);
    if (removed) {
      return {
        mayMove: false,
        reason: "disks_lost",
        message: `${id} was removed together with the VM's disks${older}`,
      };
    }
    if (spec.diskCopies === 1) {
      const message = `${id} does not answer. The VM waits for it: its disks are there${older}`;
      return { mayMove: false, reason: "waits_for_node", message };
    }
    const why = currentDiskCopy(placement) === undefined ? "they have no copy" : "their copy is incomplete";
    const message = `${id} does not answer. The VM waits for it: its disks are there, and ${why}${older}`;
    return { mayMove: false, reason: "copy_incomplete", message };
  }
  if (fenced || removed) {
    const where = copy === undefined ? "another node" : `${copy.toNodeId}, which has a complete copy of its disks`;
    return { mayMove: true, reason: "node_lost", message: `${id} is lost. The VM starts on ${where}` };
  }
  return {
    mayMove: false,
    reason: "node_not_fenced",
    message: `${id} does not answer, and the guest may still run there. If the machine is off: blixard node remove --force ${id}`,
  };
}

/** It names all nodes, because the latest disks may be an incomplete or damaged copy. */
function describeOlderDisks(placement: VmPlacement | undefined, lostNodeId: string): string {
  const nodeIds = new Set(olderDisksOf(placement).map(({ nodeId }) => nodeId));
  nodeIds.delete(lostNodeId);
  if (nodeIds.size === 0) return "";
  const verb = nodeIds.size === 1 ? "has" : "have";
  return `. ${[...nodeIds].toSorted().join(" and ")} ${verb} older disks; \`blixard trash list\` says what they lack`;
}
