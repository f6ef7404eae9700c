/**
 * The node's part of the rule in `disks/rules/disk-set.ts`. A VM has one directory, and a label there says which disk set
 * is in it. Before the node uses the directory for one set, it moves any other set out. So nothing is overwritten, whatever
 * the cluster knows or has forgotten. Every function can be repeated after a crash.
 */
import { BlixardError } from "#base/errors.ts";
import { type DiskSet, isLive, isPurged, newDiskSetId } from "../rules/disk-set.ts";
import { diskNamesOf, isOwn } from "../rules/vm-volumes.ts";
import type { DiskSetReport, VmAssignment } from "#model/vm/vm.ts";
import type { DiskSets } from "#runtime/runtime.ts";
import { succeeds } from "#base/waiting.ts";

/** The node uses this set for its role. A VM without persistent disks has none. */
export function assignedDiskSet({ diskSets }: VmAssignment): DiskSet | undefined {
  return diskSets.find(isLive);
}

/**
 * Brings the assigned set into the VM's directory. The VM must have no machine.
 * @param hasDisks the node has reported the set in that directory. If it is idle all the same, the store has forgotten
 * that the VM has left, so the set is outdated
 */
export async function activateDisks(disks: DiskSets, assignment: VmAssignment, hasDisks: boolean): Promise<void> {
  const { vmId, role } = assignment;
  const set = assignedDiskSet(assignment);
  if (set === undefined) return;
  const label = await disks.readLabel(vmId);
  if (label?.id === set.id) return;
  if (label !== undefined && (await disks.hasDisks(vmId))) await disks.deactivate(vmId, label.id);
  if (!(await isIdle(disks, vmId, set))) {
    const isNew = role === "primary" && !set.hasData;
    await disks.writeLabel(vmId, { id: set.id, hasRun: isNew, ...(isNew && !hasDisks && { isUnfinished: true }) });
  } else if (!hasDisks && !(await disks.hasDisks(vmId))) {
    // An abandoned copy may share its files with this set, which would then have to be cloned.
    await succeeds(deleteObsoleteDisks(disks, assignment));
    await disks.activate(vmId, set.id);
  }
}

/** Resolves with whether the assigned set has yet to come into the VM's directory. */
export async function areDisksIdle(disks: DiskSets, assignment: VmAssignment): Promise<boolean> {
  const set = assignedDiskSet(assignment);
  return set !== undefined && isIdle(disks, assignment.vmId, set);
}

/**
 * A recovered store may repeat a restore after the VM has left this node and come back with another set. This makes that
 * set idle, so that it does not pass for the restored one. The VM must have no machine.
 */
export async function claimForRestore(disks: DiskSets, assignment: VmAssignment): Promise<void> {
  if (assignment.recoveryTimeMs === undefined || (await disks.readLabel(assignment.vmId)) === undefined) return;
  // A restore cannot go on without the files of volumes. The VM does not start without them either, so its user notices.
  if (!assignment.spec.disks.every(isOwn)) return;
  // Only the VM's supervisor may bring an idle set back, because that replaces the directory.
  if (!(await areDisksIdle(disks, assignment))) await activateDisks(disks, assignment, false);
}

/** Call this before a guest writes to the disks in the VM's directory. */
export async function markDisksAsRun(disks: DiskSets, assignment: VmAssignment): Promise<void> {
  const { vmId } = assignment;
  const set = assignedDiskSet(assignment);
  if (set === undefined) return;
  const label = await disks.readLabel(vmId);
  if (label === undefined ? await isIdle(disks, vmId, set) : label.hasRun) return;
  await disks.writeLabel(vmId, { id: (label ?? set).id, hasRun: true });
}

/** Returns whether the assigned set has had all its disks, as far as the store and its label know. */
export async function areDisksMade(disks: DiskSets, assignment: VmAssignment): Promise<boolean> {
  const set = assignedDiskSet(assignment);
  if (set === undefined) return false;
  const label = await disks.readLabel(assignment.vmId);
  // Only the label knows that a restore has filled a new set.
  return (set.hasData || (label?.id === set.id && label.hasRun)) && !label?.isUnfinished;
}

/** Call this when a launch or a restore has made all disks in the VM's directory. */
export async function markDisksAsMade(disks: DiskSets, vmId: string): Promise<void> {
  const label = await disks.readLabel(vmId);
  if (label?.isUnfinished) await disks.writeLabel(vmId, { id: label.id, hasRun: label.hasRun });
}

/**
 * Makes the VM's directory one that another node may overwrite: with a copy, or with the disks of a guest that moves.
 * @throws BlixardError VM_STATE_CONFLICT if a recovered store has forgotten that the VM has started from this copy
 */
export async function claimForTransfer(disks: DiskSets, assignment: VmAssignment): Promise<void> {
  const { vmId, vmName } = assignment;
  const set = assignedDiskSet(assignment);
  await activateDisks(disks, assignment, false);
  if (set === undefined || (await disks.readLabel(vmId))?.hasRun !== true) return;
  if (!set.hasRun) throw new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} has run on these disks, so they are kept`);
  // A daemon that has restarted during a move comes here with the disks on which the guest has run.
  if (await keepForgottenDisks(disks, assignment)) return activateDisks(disks, assignment, false);
  await disks.writeLabel(vmId, { id: set.id, hasRun: false });
}

/**
 * No successor gets a disk that a recovered store has forgotten. So a set with such a disk takes an ID that has no record,
 * and the leader lists it as found. Resolves with whether it has done so.
 */
export async function keepForgottenDisks(disks: DiskSets, assignment: VmAssignment): Promise<boolean> {
  const { vmId, spec, diskSets, recoveryTimeMs } = assignment;
  if (recoveryTimeMs === undefined) return false;
  const label = await disks.readLabel(vmId);
  const set = diskSets.find(({ id }) => id === label?.id);
  if (set === undefined || !label?.hasRun || set.state === "found" || isPurged(set)) return false;
  const known = new Set(diskNamesOf(spec));
  if ((await disks.listDisks(vmId)).every((name) => known.has(name))) return false;
  await disks.writeLabel(vmId, { id: newDiskSetId(set.id, recoveryTimeMs), hasRun: true });
  return true;
}

/** Makes the active disk set idle. Any files that then remain in the VM's directory are worthless. */
export async function deactivateDisks(disks: DiskSets, { vmId, diskSets }: VmAssignment): Promise<void> {
  if (!(await disks.hasDisks(vmId))) return;
  const idle = await disks.listIdle(vmId);
  // Disks whose label is lost belong to the record that has no other files.
  const set = (await disks.readLabel(vmId)) ?? diskSets.findLast(({ id }) => !idle.some((label) => label.id === id));
  if (set !== undefined) await disks.deactivate(vmId, set.id);
}

/** A set stays if a guest has run on it that the store does not know of. The leader then lists it as found. */
export async function deleteObsoleteDisks(disks: DiskSets, { vmId, diskSets }: VmAssignment): Promise<void> {
  for (const { id, hasRun } of await disks.listIdle(vmId)) {
    const set = diskSets.find((each) => each.id === id);
    if (set?.state === "obsolete" && (set.hasRun || !hasRun)) await disks.remove(vmId, id);
  }
}

/** @param assignment is undefined for an orphan */
export async function describeDiskSets(
  disks: DiskSets,
  vmId: string,
  assignment: VmAssignment | undefined,
): Promise<readonly DiskSetReport[]> {
  const inUse = assignment === undefined || assignment.role === "former" ? undefined : assignedDiskSet(assignment);
  const reports = new Map<string, DiskSetReport>();
  for (const { id } of assignment?.diskSets ?? []) reports.set(id, { id, state: "missing", hasRun: false });
  const active = await disks.readLabel(vmId);
  if (active !== undefined) reports.set(active.id, { id: active.id, hasRun: active.hasRun, state: "active" });
  reports.delete(inUse?.id ?? "");
  for (const { id, hasRun } of await disks.listIdle(vmId)) reports.set(id, { id, hasRun, state: "idle" });
  return [...reports.values()];
}

async function isIdle(disks: DiskSets, vmId: string, { id }: DiskSet): Promise<boolean> {
  return (await disks.listIdle(vmId)).some((label) => label.id === id);
}
