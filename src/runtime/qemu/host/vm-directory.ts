/** Paths of a VM's files. */
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";

export type VmDirectory = Readonly<ReturnType<typeof vmDirectoryOf>>;

/** This file in `root` says which disk set the directory contains. */
export const LABEL_FILE = "disk-set.json";
export const OLDER_SUFFIX = ".older";

const VM_ID = /^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/;

export function isVmId(text: string): boolean {
  return VM_ID.test(text);
}

export function vmDirectoryOf(vmsDir: string, vmId: string) {
  if (!isVmId(vmId)) throw new BlixardError("INVALID_ARGUMENT", `${JSON.stringify(vmId)} is not a VM's id`);
  const root = join(vmsDir, vmId);
  return {
    /** All data of the VM. Only the node has access. */
    root,
    /** Working directory of the hypervisor. It contains only disks. The hypervisor has access but cannot create files. */
    guest: join(root, "guest"),
    readiness: join(root, "ready.json"),
    baggage: join(root, "baggage"),
    /** Shell command that says whether the guest is ready. */
    readyCommand: join(root, "ready-command"),
    /** Environment, command and user for the programs of a container image. They may contain passwords. */
    guestPlan: join(root, "plan"),
    /** The same for the runtime of 0.2.0. */
    container: join(root, "container"),
    /** Says which programs the running guest has, for the next daemon. It may contain passwords too. */
    programs: join(root, "programs.json"),
    /** The files that the guest mounts. They may contain secrets. */
    filesArchive: join(root, "files.tar"),
    /** Data for cloud-init. It may contain secrets. */
    seed: join(root, "seed.iso"),
    /** Exists after the guest has continued from its template once. Its disks have changed since then, so it boots. */
    continued: join(root, "continued"),
    /** Disk of the prepared guest that the VM continued from. Its own disk is an overlay over this one. */
    base: join(root, "base"),
    /** Root disks that were replaced. They are kept until the guest is ready with the new one. */
    previousRoots: join(root, "previous-roots"),
    /** Such disks have this name while they are being deleted. */
    deletedRoots: join(root, "deleted-roots"),
    /** Exists while the guest is suspended. `memory` is then its state. */
    suspension: join(root, "suspended.json"),
    memory: join(root, "memory"),
    /** Files that are being saved for a template. */
    save: join(root, "save"),
    /** Disks that are being restored from a backup. */
    restore: join(root, "restore"),
    /** Lists the snapshots that the disks contain, and the work that is left to do on them. */
    snapshots: join(root, "snapshots.json"),
    /** Describes the owner of the disks. */
    description: join(root, "vm.json"),
    /** The same for the copy of disks whose VM is on another node. Without the store, such a copy is not a VM. */
    copyDescription: join(root, "copy.json"),
    /** Lists the files of the copy. */
    copyFiles: join(root, "copy-files.json"),
    /** Says how far the copy of the running guest's disks is. */
    senderState: join(root, "mirror.json"),
    /** Says what that guest has changed since its copy ended. */
    changes: join(root, "changes.json"),
    /** Says to which copy the disks are equal, except for the regions in the activity log. */
    baseline: join(root, "baseline.json"),
    activityLog: join(root, "activity-log"),
    /** Lists the disks of an idle set whose files a later copy has taken over. */
    sharedDisks: join(root, "shared-disks"),
    /** Exists while the last guest has finished all its writes, and no other one has run. */
    rest: join(root, "rest.json"),
    /** It is beside `root`, and has a directory for each idle disk set of the VM. */
    older: `${root}${OLDER_SUFFIX}`,
  };
}
