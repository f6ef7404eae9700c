/** Paths of a VM's files. */
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";

export interface VmDirectory {
  /** All data of the VM. Only the node has access. */
  readonly root: string;
  /** Working directory of the hypervisor. It contains only disks. The hypervisor has access but cannot create files. */
  readonly guest: string;
  readonly readiness: string;
  readonly baggage: string;
  /** Shell command that says whether the guest is ready. */
  readonly readyCommand: string;
  /** Environment, command and user for the program of a container image. They may contain secrets. */
  readonly container: string;
  /** Data for cloud-init. It may contain secrets. */
  readonly seed: string;
  /** Exists after the guest has continued from its template once. Its disks have changed since then, so it boots. */
  readonly continued: string;
  /** Disk of the prepared guest that the VM continued from. Its own disk is an overlay over this one. */
  readonly base: string;
  /** Root disks that were replaced. They are kept until the guest is ready with the new one. */
  readonly previousRoots: string;
  /** Exists while the guest is suspended. `memory` is then its state. */
  readonly suspension: string;
  readonly memory: string;
  /** Files that are being saved for a template. */
  readonly save: string;
  /** Disks that are being restored from a backup. */
  readonly restore: string;
  /** Which snapshots the disks contain, and what is left to do to them. */
  readonly snapshots: string;
  /** Describes the owner of the disks. */
  readonly description: string;
  /** The same for the copy of disks whose VM is on another node. Without the store, such a copy is not a VM. */
  readonly copyDescription: string;
  /** Which files the copy consists of. */
  readonly copyFiles: string;
  /** It is beside `root`, and has a directory for each idle disk set of the VM. */
  readonly older: string;
}

/** This file in `root` says which disk set the directory contains. */
export const LABEL_FILE = "disk-set.json";
export const OLDER_SUFFIX = ".older";

const VM_ID = /^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/;

export function isVmId(text: string): boolean {
  return VM_ID.test(text);
}

export function vmDirectoryOf(vmsDir: string, vmId: string): VmDirectory {
  if (!isVmId(vmId)) throw new BlixardError("INVALID_ARGUMENT", `${JSON.stringify(vmId)} is not a VM's id`);
  const root = join(vmsDir, vmId);
  return {
    root,
    guest: join(root, "guest"),
    readiness: join(root, "ready.json"),
    baggage: join(root, "baggage"),
    readyCommand: join(root, "ready-command"),
    container: join(root, "container"),
    seed: join(root, "seed.iso"),
    continued: join(root, "continued"),
    base: join(root, "base"),
    previousRoots: join(root, "previous-roots"),
    suspension: join(root, "suspended.json"),
    memory: join(root, "memory"),
    save: join(root, "save"),
    restore: join(root, "restore"),
    snapshots: join(root, "snapshots.json"),
    description: join(root, "vm.json"),
    copyDescription: join(root, "copy.json"),
    copyFiles: join(root, "copy-files.json"),
    older: `${root}${OLDER_SUFFIX}`,
  };
}
