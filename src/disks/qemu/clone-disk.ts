/** Gives a new copy a disk of an idle set on the same node, and leaves that set as it is. */
import { chmod, chown, link, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory, syncFile } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { runQemuImg, type VmFiles } from "./confined-qemu-img.ts";
import { diskFileName, exists, makeDisksDirectory, OVERLAY_NAME } from "./vm-disks.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";

const CLONE_TIMEOUT_MS = 6 * 3_600_000;
/** Exit codes of `qemu-img check`: no fault, and unused clusters, which each crash can leave. */
const USABLE: ReadonlySet<number | undefined> = new Set([0, 3]);

/** Implements `ReceiverFiles.clone`. */
export async function cloneDisk(
  files: VmFiles,
  older: VmDirectory,
  name: string,
  signal: AbortSignal,
): Promise<boolean> {
  const { directory } = files;
  const fileName = diskFileName(name);
  if ((await exists(join(directory.guest, fileName))) || !(await exists(join(older.guest, fileName)))) return false;
  const partial = join(directory.guest, `${fileName}.partial`);
  await makeDisksDirectory(directory.guest);
  try {
    await copyFile(files, join(older.guest, fileName), partial, signal);
    if (!(await isUsable(files, `${fileName}.partial`))) return false;
    await linkBase(directory, older, name);
    await rename(partial, join(directory.guest, fileName));
    await syncDirectory(directory.guest);
    return true;
  } finally {
    await rm(partial, { force: true });
  }
}

/** The new file is durable, and belongs to the VM's user. */
export async function copyFile({ vmId, host }: VmFiles, from: string, to: string, signal?: AbortSignal): Promise<void> {
  const user = host.confinement.userOf(vmId);
  // It takes neither time nor space on a file system that shares blocks.
  const args = ["--reflink=auto", "--remove-destination", from, to];
  await runCommandOrThrow({
    command: findTool("cp", host.tools),
    args,
    timeoutMs: CLONE_TIMEOUT_MS,
    ...(signal && { signal }),
  });
  await chmod(to, 0o600);
  if (user !== undefined) await chown(to, user.uid, user.gid);
  await syncFile(to);
}

export async function isUsable(files: VmFiles, fileName: string): Promise<boolean> {
  return USABLE.has((await runQemuImg(files, ["check", "-q"], fileName)).code);
}

/** A root disk needs the disk of the prepared guest below it, if it has one. */
export async function linkBase(directory: VmDirectory, older: VmDirectory, disk: string): Promise<void> {
  if (disk !== OVERLAY_NAME) return;
  await rm(directory.base, { force: true });
  if (await exists(older.base)) await link(older.base, directory.base);
  await syncDirectory(directory.root);
}
