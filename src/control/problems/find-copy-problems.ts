/** Finds what is wrong with the second copy of a VM's disks, and with the drives that it lies on. Pure. */
import { completeDiskCopy, hasUnreadableSource, isInDoubt, REPAIR_DELAY_MS } from "#disks/rules/disk-copy.ts";
import { hasDifferences, olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { type Finding, grace, type Survey } from "./finding.ts";

type OfVm = Omit<Finding, "project" | "subject" | "path">;
type Texts = Pick<Finding, "reason" | "response" | "advice" | "sinceMs">;

/** It stays open between the attempts, until a copy is complete. */
export function findFailedCopyDrive({ view }: Survey, { intent, placement }: Vm): OfVm | undefined {
  const { failedDrive, state, toNodeId } = placement?.diskCopy ?? {};
  if (failedDrive === undefined || intent.desiredState !== "running") return undefined;
  const { nodeId, symptom } = failedDrive;
  if (view.node(nodeId)?.removed !== false) return undefined;
  return {
    kind: "copy_missing",
    severity: "warning",
    title: `VM ${intent.name} has no second copy`,
    reason: `The drive of ${nodeId} ${symptom}, so the copy there has ended`,
    response:
      state === "copying" && toNodeId !== nodeId
        ? `The cluster is making one on ${toNodeId}`
        : `The guest writes without a copy. The cluster makes one on another node, or on ${nodeId} when that drive works again`,
    advice: `Check the drive of ${nodeId}, or add a node. Until then, the loss of one node loses the data.`,
    graceMs: grace.usualMs,
    nodeIds: [nodeId],
    sharedCause: { key: `drive ${nodeId}`, predicates: ["has no second copy", "have no second copy"] },
  };
}

/** The problem outlasts a repair that no user has asked for, because the guest may be running on the damaged data. */
export function findDifferingCopies(vm: Vm): OfVm | undefined {
  const { name } = vm.intent;
  const copy = completeDiskCopy(vm.placement);
  const texts = copy !== undefined && hasDifferences(copy) ? describeDifferences(name, copy) : describeDispute(vm);
  const title = `The copies of VM ${name} differ`;
  return texts && { kind: "copies_differ", severity: "warning", title, graceMs: grace.usualMs, ...texts };
}

function describeDifferences(name: string, copy: VmDiskCopy): Texts {
  const { fromNodeId, toNodeId, scrub } = copy;
  const disks = scrub?.differences.map(({ disk }) => disk).join(", ");
  const sinceMs = scrub?.timeMs;
  if (hasUnreadableSource(copy)) {
    return {
      sinceMs,
      reason: `A scrub has found that the drive of ${fromNodeId}, on which the VM runs, cannot read a part of ${disks}`,
      response: `The cluster does not repair the copy on ${toNodeId} from there`,
      advice: isInDoubt(copy)
        ? `The copy differs in other places too. To continue from it, stop the VM, and run \`blixard trash restore ${name}\`.`
        : `Replace that drive. If the VM does not move to its copy by itself, run \`blixard vm migrate ${name} --to ${toNodeId}\`.`,
    };
  }
  return {
    sinceMs,
    reason: `A scrub has found that ${fromNodeId} and ${toNodeId} have different data on ${disks}. The copy on ${toNodeId} does not protect the VM until it is repaired`,
    response: `The cluster repairs it from ${fromNodeId} ${REPAIR_DELAY_MS / 60_000} minutes after the scrub, and keeps its data in the trash`,
    advice: `Check the drives of both machines, and the data in the guest. If that data is damaged, stop the VM, and run \`blixard trash restore ${name}\`.`,
  };
}

function describeDispute({ intent: { name }, placement }: Vm): Texts | undefined {
  const set = olderDisksOf(placement).findLast(({ state, isDisputed }) => state === "differing" && isDisputed === true);
  if (set === undefined) return undefined;
  return {
    reason: `A scrub has found that the disks on ${set.nodeId} differed from those that VM ${name} uses, and either may be the right ones`,
    response: `The cluster keeps the disks on ${set.nodeId} in the trash, where they get no more writes`,
    advice: `Check the data in the guest. If it is good, run \`blixard trash purge ${set.id}\`. Otherwise, stop the VM, and run \`blixard trash restore ${set.id}\`.`,
  };
}
