/**
 * Checks the files of a VM before a start, while its copy is still complete. A start may end that copy, and nothing must
 * end it before the disks that take its place have opened and passed their check.
 */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { VmEnvironment } from "#agent/vm/vm-environment.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmDescription } from "#model/vm/vm.ts";
import type { Runtime } from "#runtime/runtime.ts";
import { isLeased } from "../rules/copy-lease.ts";
import { isInDoubt } from "../rules/disk-copy.ts";
import { guestSpecOf, isMissing } from "../rules/vm-volumes.ts";
import { areDisksIdle, assignedDiskSet } from "./claim-disks.ts";

/** The VM cannot start from its own disks. The node reports that, and the leader lets the copy take over. */
export class OwnDisksError extends BlixardError {
  constructor(damage: string) {
    super("DISK_MISSING", damage, { hint: "The VM starts from the copy of its disks as soon as that is possible." });
  }
}

const ROOT = "root";

/**
 * @param start.copy is the complete copy
 * @param start.continues the guest continues that copy, so the start does not end it
 * @throws OwnDisksError; the reason of `signal`
 */
export async function checkOwnDisks(
  { runtime, drive }: Pick<VmEnvironment, "runtime" | "drive">,
  assignment: VmAssignment,
  { copy, continues }: { readonly copy: VmDiskCopy | undefined; readonly continues: boolean },
  signal: AbortSignal,
): Promise<void> {
  // After a takeover, the VM can go back to the disks that it has left until this node asks the store to let it write.
  if (copy === undefined && assignedDiskSet(assignment)?.wasCopy === true) await drive.awaitWorking(signal);
  // A copy that differs or grants no lease cannot take over from this node, so the VM would wait for it in vain.
  if (copy === undefined || isInDoubt(copy) || !isLeased(copy)) return;
  const damage = await unlessAborted(findDamage(runtime, assignment), signal);
  if (damage !== undefined) throw new OwnDisksError(damage);
  const error = continues ? undefined : await drive.probe(signal);
  if (error !== undefined) throw new OwnDisksError(`the drive takes no writes (${error.message})`);
}

async function findDamage(runtime: Runtime, assignment: VmAssignment): Promise<string | undefined> {
  const { vmId, spec } = assignment;
  const { diskSets } = runtime;
  // After a recovery of the store, the files in the VM's directory may be other ones than those that the launch takes.
  const label = await diskSets.readLabel(vmId);
  if (label === undefined ? await areDisksIdle(diskSets, assignment) : label.id !== assignedDiskSet(assignment)?.id)
    return undefined;
  const present = new Set(await diskSets.listDisks(vmId));
  const { description } = (await runtime.describe(vmId)) ?? {};
  const names = guestSpecOf(spec)
    .disks.filter((disk) => !isMissing(disk))
    .filter(({ name, kind }) => {
      const hadIt = description?.spec.disks.some((disk) => disk.name === name);
      return hadIt === undefined ? kind === "persistent" : hadIt && (kind === "persistent" || present.has(name));
    })
    .map(({ name }) => name);
  const hasRoot = keepsRoot(assignment, description) && (present.has(ROOT) || needsRoot(assignment));
  return runtime.checkDisks(vmId, hasRoot ? [ROOT, ...names] : names);
}

function keepsRoot({ rootResetTimeMs = 0 }: VmAssignment, description: VmDescription | undefined): boolean {
  return description === undefined || rootResetTimeMs <= (description.rootResetTimeMs ?? 0);
}

function needsRoot({ spec, imageDiskBytes }: VmAssignment): boolean {
  return spec.rootDisk === "persistent" && imageDiskBytes > 0;
}
