/**
 * The node's part of the rule in `model/vm/older-disks.ts`. A mark beside the disks says to which life of the VM they
 * belong. Before a life uses the VM's directory, it sets the disks of any other life aside. So nothing is overwritten,
 * whatever the cluster knows or has forgotten. Every function can be repeated after a crash.
 */
import { BlixardError } from "#base/errors.ts";
import { hasLastingData, ORPHAN_EPOCH } from "#model/vm/older-disks.ts";
import type { SetAsideDisks, VmAssignment } from "#model/vm/vm.ts";
import type { DiskSets } from "#runtime/runtime.ts";

/** After a restore of the store, an epoch can be used twice. The later disks then get a number that is no epoch. */
const SPARE_EPOCHS = 1_000_000;

/**
 * Makes the VM's directory that of this life, from which its guest starts.
 * @param hasDisks the node has reported disks of this life
 */
export async function claimOwnDisks(disks: DiskSets, assignment: VmAssignment, hasDisks: boolean): Promise<void> {
  const { vmId, epoch, restoredEpoch, spec } = assignment;
  if (!hasLastingData(spec) || restoredEpoch === ORPHAN_EPOCH) return;
  const mark = await disks.readMark(vmId);
  // A higher epoch is that of an adopted orphan, or of a life that a restored store has forgotten.
  if (mark !== undefined && mark.epoch < epoch && mark.epoch !== restoredEpoch) await setDisksAside(disks, assignment);
  if (await disks.hasDisks(vmId)) return;
  // This life's own disks were set aside if a drain was called off, or if the node had not reported them yet.
  const wanted = [restoredEpoch, hasDisks ? undefined : epoch];
  const found = (await disks.list(vmId)).findLast((set) => wanted.includes(set.epoch));
  if (found !== undefined) await disks.takeBack(vmId, found.epoch);
}

/** Call this before a guest writes to the VM's own disks. */
export async function markDisksAsRun(disks: DiskSets, { vmId, epoch, spec }: VmAssignment): Promise<void> {
  if (!hasLastingData(spec)) return;
  const mark = await disks.readMark(vmId);
  if (mark?.epoch !== epoch || !mark.hasRun) await disks.writeMark(vmId, { epoch, hasRun: true });
}

/**
 * Makes the VM's directory one that another node may overwrite: with a copy, or with the disks of a guest that moves.
 * @throws BlixardError VM_STATE_CONFLICT if a restored store has forgotten that the VM has started from this copy
 */
export async function claimEmptyDisks(disks: DiskSets, assignment: VmAssignment): Promise<void> {
  const { vmId, vmName, epoch, restoredEpoch, spec } = assignment;
  if (!hasLastingData(spec)) return;
  const mark = await disks.readMark(vmId);
  if (mark?.epoch === epoch) {
    if (mark.hasRun)
      throw new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} has run on these disks, so they are kept`);
    return;
  }
  await setDisksAside(disks, assignment);
  // The node has set them aside after a crash, because it had not reported them yet. Or the guest has left them for its copy.
  const isOwn = (set: SetAsideDisks): boolean => (set.epoch === epoch && !set.hasRun) || set.epoch === restoredEpoch;
  const own = (await disks.list(vmId)).findLast(isOwn);
  if (own !== undefined && !(await disks.hasDisks(vmId))) await disks.takeBack(vmId, own.epoch);
  await disks.writeMark(vmId, { epoch, hasRun: false });
}

/** What remains in the VM's directory afterwards is worth nothing. */
export async function setDisksAside(disks: DiskSets, { vmId, epoch, spec }: VmAssignment): Promise<void> {
  const mark = await disks.readMark(vmId);
  if ((mark === undefined && !hasLastingData(spec)) || !(await disks.hasDisks(vmId))) return;
  const taken = new Set((await disks.list(vmId)).map((set) => set.epoch));
  let name = mark?.epoch ?? epoch;
  while (taken.has(name)) name += SPARE_EPOCHS;
  await disks.setAside(vmId, name);
}
