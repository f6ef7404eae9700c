/** Keeps labels and idle disk sets, as in `disks/qemu/disk-sets.ts`. */
import { BlixardError } from "#base/errors.ts";
import type { DiskSets } from "#runtime/runtime.ts";
import { diskNamesOf, type VmDirectory } from "./host-files.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";

/** @param endWrites resolves when nothing reads the VM's disks or writes to a copy of them */
export function createDiskSets(daemon: Daemon, endWrites: (vmId: string) => Promise<void>): DiskSets {
  const { files, guests, onEvent } = daemon.host;
  const pathOf = (vmId: string, setId: string): string => `${vmId}.older/${setId}`;

  async function move(from: Map<string, VmDirectory>, path: string, to: typeof from, newPath: string): Promise<void> {
    await daemon.beforeChange();
    const directory = from.get(path);
    if (directory === undefined || to.has(newPath)) {
      throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `vms/${path} cannot be renamed to vms/${newPath}`);
    }
    from.delete(path);
    to.set(newPath, directory);
  }

  return {
    readLabel: (vmId) => daemon.wait("call").then(() => files.vms.get(vmId)?.label),
    async writeLabel(vmId, label) {
      await daemon.beforeChange();
      files.directoryOf(vmId).label = label;
    },
    async hasDisks(vmId) {
      await daemon.wait("call");
      const directory = files.vms.get(vmId);
      return diskNamesOf(directory).length > 0 || namesEndingWith(directory, ".arriving").length > 0;
    },
    async listDisks(vmId) {
      await daemon.wait("call");
      const directory = files.vms.get(vmId);
      return [...diskNamesOf(directory), ...namesEndingWith(directory, ".replaced")];
    },
    async deactivate(vmId, setId) {
      await endWrites(vmId);
      if (guests.has(vmId)) onEvent({ kind: "misused", message: `the disks of VM ${vmId} become idle while it runs` });
      await move(files.vms, vmId, files.older, pathOf(vmId, setId));
    },
    async activate(vmId, setId) {
      if (diskNamesOf(files.vms.get(vmId)).length > 0) {
        onEvent({ kind: "misused", message: `older disks of VM ${vmId} replace its current ones` });
      }
      await removeDirectory(daemon, files.vms, vmId);
      await move(files.older, pathOf(vmId, setId), files.vms, vmId);
    },
    async listIdle(vmId) {
      await daemon.wait("call");
      return files.olderOf(vmId).map(({ id, directory }) => ({ id, hasRun: directory.label?.hasRun ?? true }));
    },
    remove: (vmId, setId) => removeDirectory(daemon, files.older, pathOf(vmId, setId)).then(() => files.syncJournal()),
  };
}

/** A crash can leave the directory with its records, but without some of its disks. */
export async function removeDirectory(daemon: Daemon, parent: Map<string, VmDirectory>, path: string): Promise<void> {
  const { files, onEvent } = daemon.host;
  const directory = parent.get(path);
  if (directory === undefined) return;
  for (const name of directory.files.keys()) {
    await daemon.wait("file");
    if (files.unlink(directory.files, name)) onEvent({ kind: "erased", what: `vms/${path}/${name}` });
  }
  await daemon.wait("file");
  files.unlink(parent, path);
}

function namesEndingWith(directory: VmDirectory | undefined, suffix: string): readonly string[] {
  return [...(directory?.files.keys() ?? [])].filter((name) => name.endsWith(suffix));
}
