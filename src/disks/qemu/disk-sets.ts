/**
 * The disk sets of a VM on this node. When one becomes idle, the VM's whole directory is renamed to
 * `vms/<id>.older/<ID of the set>`, which takes no time and no space, and happens completely or not at all.
 */
import { mkdir, readdir, readFile, rename, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { isDiskSetId } from "../rules/disk-set.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { removeTree } from "#process/foreign-folder.ts";
import type { DiskLabel, DiskSets } from "#runtime/runtime.ts";
import { LABEL_FILE, type VmDirectory, vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { diskNameOf, exists, withStorageErrors } from "./vm-disks.ts";
import { isStagedFile, replacedNameOf } from "./volume-files.ts";

/** @param endWrites resolves when no process writes to a copy of the VM's disks any more */
export function createDiskSets(vmsDir: string, endWrites: (vmId: string) => Promise<void>): DiskSets {
  const directoryOf = (vmId: string): VmDirectory => vmDirectoryOf(vmsDir, vmId);
  return {
    readLabel: (vmId) => readLabel(directoryOf(vmId).root),
    writeLabel: (vmId, label) =>
      withStorageErrors(async () => {
        const { root } = directoryOf(vmId);
        await mkdir(root, { recursive: true, mode: 0o700 });
        await replaceDurableFile(join(root, LABEL_FILE), `${JSON.stringify(label)}\n`);
      }),
    hasDisks: async (vmId) => hasDisks(directoryOf(vmId)),
    async listDisks(vmId) {
      const names = await namesIn(directoryOf(vmId).guest);
      return names.flatMap((name) => diskNameOf(name) ?? replacedNameOf(name) ?? []);
    },
    async deactivate(vmId, setId) {
      const { root, older } = directoryOf(vmId);
      await endWrites(vmId);
      await withStorageErrors(async () => {
        await mkdir(older, { recursive: true, mode: 0o700 });
        await move(root, vmDirectoryOf(older, setId).root);
      });
    },
    async activate(vmId, setId) {
      const { root, older } = directoryOf(vmId);
      await withStorageErrors(async () => {
        await removeTree(root);
        await move(vmDirectoryOf(older, setId).root, root);
      });
      await succeeds(rmdir(older));
    },
    async listIdle(vmId) {
      const { older } = directoryOf(vmId);
      const ids = (await namesIn(older)).filter(isDiskSetId).toSorted();
      const read = async (id: string): Promise<DiskLabel> => {
        const directory = vmDirectoryOf(older, id);
        return { id, hasRun: (await readLabel(directory.root))?.hasRun ?? (await hasDisks(directory)) };
      };
      return Promise.all(ids.map(read));
    },
    async remove(vmId, setId) {
      const { older } = directoryOf(vmId);
      const path = vmDirectoryOf(older, setId).root;
      // The label goes last, so that what a crash leaves is still known.
      await removeTree(join(path, "guest"));
      await removeTree(path);
      // The cluster forgets the set next. If a power loss brought it back, it would be listed as found.
      await syncDirectory((await succeeds(rmdir(older))) || !(await exists(older)) ? vmsDir : older);
    },
  };
}

async function hasDisks({ guest }: VmDirectory): Promise<boolean> {
  return (await namesIn(guest)).some((name) => diskNameOf(name) !== undefined || isStagedFile(name));
}

async function move(from: string, to: string): Promise<void> {
  await rename(from, to);
  await Promise.all([syncDirectory(dirname(from)), syncDirectory(dirname(to))]);
}

/** A directory that cannot be read must not count as empty. */
async function namesIn(directory: string): Promise<readonly string[]> {
  try {
    return await readdir(directory);
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return [];
    throw error;
  }
}

async function readLabel(root: string): Promise<DiskLabel | undefined> {
  try {
    const text = await readFile(join(root, LABEL_FILE), "utf8");
    const { id, hasRun, isUnfinished } = JSON.parse(text) as Record<string, unknown>;
    if (typeof id !== "string" || !isDiskSetId(id)) return undefined;
    return { id, hasRun: hasRun !== false, ...(isUnfinished === true && { isUnfinished }) };
  } catch (error) {
    if (error instanceof SyntaxError || systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}
