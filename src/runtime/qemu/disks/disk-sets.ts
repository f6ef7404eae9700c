/**
 * The files of a VM's earlier lives on this node. To set them aside, the VM's whole directory is renamed to
 * `vms/<id>.older/<epoch>`, which takes no time and no space, and happens completely or not at all.
 */
import { mkdir, readdir, readFile, rename, rm, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import type { SetAsideDisks } from "#model/vm/vm.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { removeTree } from "#process/foreign-folder.ts";
import type { DiskSets } from "../../runtime.ts";
import { MARK_FILE, type VmDirectory, vmDirectoryOf } from "../host/vm-directory.ts";
import { diskNameOf, withStorageErrors } from "./vm-disks.ts";

/** @param endWrites resolves when no process writes to a copy of the VM's disks any more */
export function createDiskSets(vmsDir: string, endWrites: (vmId: string) => Promise<void>): DiskSets {
  const directoryOf = (vmId: string): VmDirectory => vmDirectoryOf(vmsDir, vmId);
  return {
    readMark: (vmId) => readMark(directoryOf(vmId).root),
    writeMark: (vmId, mark) =>
      withStorageErrors(async () => {
        const { root } = directoryOf(vmId);
        await mkdir(root, { recursive: true, mode: 0o700 });
        await replaceDurableFile(join(root, MARK_FILE), `${JSON.stringify(mark)}\n`);
      }),
    removeMark: (vmId) => rm(join(directoryOf(vmId).root, MARK_FILE), { force: true }),
    hasDisks: async (vmId) => (await namesIn(directoryOf(vmId).guest)).some((name) => diskNameOf(name) !== undefined),
    async setAside(vmId, epoch) {
      const { root, older } = directoryOf(vmId);
      await endWrites(vmId);
      await withStorageErrors(async () => {
        await mkdir(older, { recursive: true, mode: 0o700 });
        await move(root, join(older, String(epoch)));
      });
    },
    async takeBack(vmId, epoch) {
      const { root, older } = directoryOf(vmId);
      await withStorageErrors(async () => {
        await removeTree(root);
        await move(join(older, String(epoch)), root);
      });
      await succeeds(rmdir(older));
    },
    async list(vmId) {
      const { older } = directoryOf(vmId);
      const names = (await namesIn(older)).filter((name) => /^\d+$/.test(name));
      const read = async (name: string): Promise<SetAsideDisks> => ({
        epoch: Number(name),
        hasRun: (await readMark(join(older, name)))?.hasRun ?? true,
      });
      return (await Promise.all(names.map(read))).toSorted((left, right) => left.epoch - right.epoch);
    },
    async remove(vmId, epoch) {
      const { older } = directoryOf(vmId);
      const path = join(older, String(epoch));
      // The mark goes last, so that what a crash leaves is still known.
      await removeTree(join(path, "guest"));
      await removeTree(path);
      await succeeds(rmdir(older));
    },
  };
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

async function readMark(root: string): Promise<SetAsideDisks | undefined> {
  try {
    const { epoch, hasRun } = JSON.parse(await readFile(join(root, MARK_FILE), "utf8")) as Record<string, unknown>;
    return typeof epoch === "number" ? { epoch, hasRun: hasRun !== false } : undefined;
  } catch (error) {
    if (error instanceof SyntaxError || systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}
