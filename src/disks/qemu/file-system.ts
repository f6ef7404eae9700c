/**
 * Gives a disk with a path its file system. The host does this, because only it can see that no byte of a disk has ever
 * been written. It replaces the file in one step, so a crash leaves no half of a file system.
 */
import { chown, mkdir, open, writeFile } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { MKE2FS_CONFIG } from "#model/image/mke2fs-config.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { describeVmDisk, isOwn } from "../rules/vm-volumes.ts";
import { findTool } from "#process/find-tool.ts";
import { removeTree } from "#process/foreign-folder.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { unreadable } from "#runtime/qemu/monitor/qmp-query.ts";
import { inspectDisk, qemuImgOnDisk, type VmFiles } from "./confined-qemu-img.ts";
import { createDisk, diskFileName, replaceFile } from "./vm-disks.ts";
import { BYTES_PER_INODE } from "../rules/volume-growth.ts";

/** The superblock of ext2, ext3 and ext4 has this number. Source: the kernel's documentation of ext4. */
const EXT_MAGIC = { offset: 1080, value: 0xef53 };
/** The guest grows it to the size of its disk. Some hosts cannot have a larger file. */
const MAXIMUM_FORMATTED_BYTES = 2 ** 40;
/** Growth adds groups with as many inodes as the first ones have, so a partial group gets those of a whole one. */
const BLOCK_GROUP_BYTES = 128 * 2 ** 20;
const TIMEOUT_MS = 10 * 60_000;

const extents = z.array(
  z.object({ start: z.number(), length: z.number(), data: z.boolean(), offset: z.optional(z.number()) }),
);

/** No machine may have the disk. @throws BlixardError DISK_NOT_MOUNTABLE, DISK_FULL, TOOL_MISSING, TOOL_FAILED */
export async function prepareFileSystem(files: VmFiles, disk: VmDisk, signal: AbortSignal): Promise<void> {
  const { name, path } = disk;
  if (path === undefined) return;
  const first = await findFirstBlock(files, name);
  if (first?.start === 0 && first.offset !== undefined) {
    await using file = await open(join(files.directory.guest, diskFileName(name)), "r");
    const { buffer } = await file.read(Buffer.alloc(2), 0, 2, first.offset + EXT_MAGIC.offset);
    if (buffer.readUInt16LE() === EXT_MAGIC.value) return;
  }
  if (first === undefined && (await formatIfBlank(files, disk, name, signal))) return;
  throw new BlixardError(
    "DISK_NOT_MOUNTABLE",
    `${describeVmDisk(disk)} has content that is not an ext4 file system, so it is neither formatted nor mounted at ${path}`,
    {
      hint: isOwn(disk)
        ? "Use it without a path, or use a new disk."
        : `Detach it with \`blixard volume detach ${name} --wait\`. Then attach it without a path, or use a new volume.`,
    },
  );
}

async function findData(files: VmFiles, name: string, ...options: readonly string[]) {
  const text = await qemuImgOnDisk(files, ["map", "--output=json", ...options], name);
  return parseJson(extents, text, (problem) => unreadable("qemu-img map", problem)).find(({ data }) => data);
}

const findFirstBlock = (files: VmFiles, name: string) => findData(files, name, `--max-length=${EXT_MAGIC.offset + 2}`);

/** Resolves with whether it has done so. @param storedAs is the name that the disk's file has now */
export async function formatIfBlank(
  files: VmFiles,
  disk: VmDisk,
  storedAs: string,
  signal: AbortSignal,
): Promise<boolean> {
  const { vmId, directory, host } = files;
  const { name, sizeBytes } = disk;
  // The map of a whole disk with data is long.
  const data = (await findFirstBlock(files, storedAs)) ?? (await findData(files, storedAs));
  if (data !== undefined || (await inspectDisk(files, storedAs)).tags.length > 0) return false;
  const { tools, confinement } = host;
  const folder = join(directory.root, "formatting");
  const raw = join(folder, "disk.raw");
  const config = join(folder, "mke2fs.conf");
  const user = confinement.userOf(vmId);
  const run = async (tool: string, args: readonly string[], writes: readonly string[] = []): Promise<void> => {
    const jailed = confinement.confine(vmId, findTool(tool, tools), { folder, writes });
    const environment = { ...jailed.environment, MKE2FS_CONFIG: config };
    await runCommandOrThrow({ ...jailed, args, environment, timeoutMs: TIMEOUT_MS, signal });
  };
  await replaceFile({ dir: directory.guest, user }, diskFileName(storedAs), async (target) => {
    await removeTree(folder);
    await mkdir(folder, { mode: 0o700 });
    try {
      await writeFile(config, MKE2FS_CONFIG);
      const bytes = Math.min(sizeBytes, MAXIMUM_FORMATTED_BYTES);
      const inodes = Math.ceil(bytes / BLOCK_GROUP_BYTES) * (BLOCK_GROUP_BYTES / BYTES_PER_INODE);
      await createDisk({ findQemuImg: () => findTool("qemu-img", tools), signal }, target, [], sizeBytes);
      if (user !== undefined) for (const path of [config, folder, target]) await chown(path, user.uid, user.gid);
      await run("mkfs.ext4", ["-q", "-m", "0", "-N", String(inodes), "-L", name.slice(0, 16), raw, `${bytes / 1024}K`]);
      await run("qemu-img", ["convert", "-n", "--target-is-zero", "-f", "raw", "-O", "qcow2", raw, target], [target]);
    } finally {
      await removeTree(folder);
    }
  });
  return true;
}
