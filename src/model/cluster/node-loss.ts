/**
 * Decides what happens to a VM whose node is lost. Pure.
 *
 * It may start on another node if its rule allows this (`guest-rule.ts`), and if no guest of it can still run: either
 * the node's lease has surely ended, or an operator has declared that the machine will not return. A guest
 * that has its lease from its copy needs neither, because the takeover ends that lease. A failover delay comes on top
 * of all that (`failover-delay.ts`).
 *
 * VMs with two disk copies have `--on-node-loss hold`. The other value, `restart`, allows a start without the disks.
 * These VMs must start only where their data is, so a complete copy is an exception to `hold`.
 */
import { isLeased } from "#disks/rules/copy-lease.ts";
import { currentDiskCopy, goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { formatDuration } from "#base/quantity.ts";
import { type AwaitedNode, failoverDelayMsOf, isFailoverDelayed } from "./failover-delay.ts";
import { guestRuleOf } from "./guest-rule.ts";
import { isFencing, isGone, type Node } from "./node.ts";
import { isGivenUp } from "./node-verdict.ts";
import { isBeingDeleted } from "../vm/vm-intent.ts";
import type { VmPlacement } from "../vm/vm-placement.ts";
import { GUEST_GONE, type Vm } from "../vm/vm.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";

export interface LostVmVerdict {
  readonly mayMove: boolean;
  readonly reason:
    | "node_lost"
    | "replaced"
    | "failover_delayed"
    | "waits_for_node"
    | "node_not_fenced"
    | "disks_lost"
    | "copy_incomplete";
  readonly message: string;
}

type LostNode = Pick<Node, "id" | "alive" | "guestLease" | "verdict"> & AwaitedNode;
type PlacedVm = Pick<Vm, "intent" | "placement">;

export function ruleOfVm(vm: PlacedVm): ReturnType<typeof guestRuleOf> {
  return guestRuleOf(effectiveSpecOf(vm), vm.intent.owner);
}

/**
 * The guests that depend on the node's lease have ended, or are frozen. A frozen one thaws if its node returns first,
 * so only a change of its placement that requires the node to be away makes this final.
 */
export function hasLeaseEnded({ alive, guestLease }: LostNode): boolean {
  return !alive && (guestLease?.hasEnded === true || guestLease?.witnesses.length === 0);
}

/** The last report of a VM stays valid while only the daemon is silent, so that its guest keeps getting requests. */
export function isLost(node: Node, vm: PlacedVm): boolean {
  if (node.verdict === "dead" || isGone(node)) return true;
  if (node.alive) return false;
  // Its machine may have rebooted. Only a lease that its guardian has kept shows that it has not.
  if (node.wasDead === true && (hasLeaseEnded(node) || !isFencing(node))) return true;
  return judgeWithoutDelay(node, vm).mayMove || (isGivenUp(node) && isBeingDeleted(vm.intent));
}

/** Its guest has ended or is frozen, because its node is lost. */
export function hasLostGuest({ status: { state, reason } }: Pick<Vm, "status">): boolean {
  return state === "lost" && (reason === "node_lost" || reason === "disks_lost");
}

/** It is a member that may overlap, and its node is lost. */
export function isReplaced({ status: { state, reason } }: Pick<Vm, "status">): boolean {
  return state === "lost" && reason === "replaced";
}

/** A frozen guest counts until its node's assignment says that the VM leaves. */
export function mayHaveGuest(vm: Vm): boolean {
  const hasNoGuest = hasLostGuest(vm) || vm.status.reason === GUEST_GONE;
  return vm.intent.isDeletionComplete !== true && !(hasNoGuest && vm.placement?.isLeaving === true);
}

export function judgeLostVm(node: LostNode, vm: PlacedVm): LostVmVerdict {
  const verdict = judgeWithoutDelay(node, vm);
  const failsOver = verdict.mayMove || verdict.reason === "replaced";
  if (!failsOver || !isFailoverDelayed(node, vm.intent)) return verdict;
  const cause = node.wasDead === true ? "answers again, but its daemon does not yet" : "does not answer";
  const delay = formatDuration(failoverDelayMsOf(node, vm.intent));
  const message = `${node.id} ${cause}. The failover begins when the cluster has waited for ${delay}`;
  return { mayMove: false, reason: "failover_delayed", message };
}

function judgeWithoutDelay(node: LostNode, vm: PlacedVm): LostVmVerdict {
  const { id, removed } = node;
  const { intent, placement } = vm;
  const spec = effectiveSpecOf(vm);
  const copy = goodDiskCopy(placement);
  if (ruleOfVm(vm) === "may_overlap") {
    return { mayMove: false, reason: "replaced", message: `${id} is lost. A new member replaces this one` };
  }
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
    const message = `${id} does not answer. The VM waits for it: its disks are there, and ${whyNoGoodCopy(placement)}${older}`;
    return { mayMove: false, reason: "copy_incomplete", message };
  }
  const mayTakeOver = node.verdict === "dead" && copy !== undefined && isLeased(copy);
  if (mayTakeOver || hasLeaseEnded(node) || removed) {
    const where = copy === undefined ? "another node" : `${copy.toNodeId}, which has a complete copy of its disks`;
    return { mayMove: true, reason: "node_lost", message: `${id} is lost. The VM starts on ${where}` };
  }
  const next = isFencing(node) ? "The VM starts elsewhere when the node's lease has surely ended. " : "";
  return {
    mayMove: false,
    reason: "node_not_fenced",
    message: `${id} does not answer, and the guest may still run there. ${next}If the machine is off: blixard node remove --force ${id}`,
  };
}

function whyNoGoodCopy(placement: VmPlacement | undefined): string {
  const copy = currentDiskCopy(placement);
  if (copy === undefined) return "they have no copy";
  return copy.state === "complete" ? "a scrub has found that their copy differs" : "their copy is incomplete";
}

/** It names all nodes, because the latest disks may be an incomplete or damaged copy. */
function describeOlderDisks(placement: VmPlacement | undefined, lostNodeId: string): string {
  const nodeIds = new Set(olderDisksOf(placement).map(({ nodeId }) => nodeId));
  nodeIds.delete(lostNodeId);
  if (nodeIds.size === 0) return "";
  const verb = nodeIds.size === 1 ? "has" : "have";
  return `. ${[...nodeIds].toSorted().join(" and ")} ${verb} older disks; \`blixard trash list\` says what they lack`;
}
