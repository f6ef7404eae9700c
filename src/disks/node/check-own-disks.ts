/**
 * Checks the files of a VM before a start, while its copy is still complete. A start may end that copy, and nothing must
 * end it before the disks that take its place have opened and passed their check.
 */
import { BlixardError } from "#base/errors.ts";
import type { VmAssignment, VmDescription } from "#model/vm/vm.ts";
import type { Runtime } from "#runtime/runtime.ts";
import { guestSpecOf, isMissing } from "../rules/vm-volumes.ts";
import { areDisksIdle, assignedDiskSet } from "./claim-disks.ts";

/** The VM cannot start from its own disks. The node reports that, and the leader lets the copy take over. */
export class OwnDisksError extends BlixardError {
  constructor(damage: string) {
    super("DISK_MISSING", damage, { hint: "The VM starts from the copy of its disks as soon as that is possible." });
  }
}

const ROOT = "root";

/** @throws OwnDisksError */
export async function checkOwnDisks(runtime: Runtime, assignment: VmAssignment): Promise<void> {
  const { vmId, spec } = assignment;
  const { diskSets } = runtime;
  // After a recovery of the store, the files in the VM's directory may be other ones than those that the launch takes.
  const label = await diskSets.readLabel(vmId);
  if (label === undefined ? await areDisksIdle(diskSets, assignment) : label.id !== assignedDiskSet(assignment)?.id)
    return;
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
  const damage = await runtime.checkDisks(vmId, hasRoot ? [ROOT, ...names] : names);
  if (damage !== undefined) throw new OwnDisksError(damage);
}

function keepsRoot({ rootResetTimeMs = 0 }: VmAssignment, description: VmDescription | undefined): boolean {
  return description === undefined || rootResetTimeMs <= (description.rootResetTimeMs ?? 0);
}

function needsRoot({ spec, imageDiskBytes }: VmAssignment): boolean {
  return spec.rootDisk === "persistent" && imageDiskBytes > 0;
}
