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
  const { vmId, directory, host } = files;
  const fileName = diskFileName(name);
  if ((await exists(join(directory.guest, fileName))) || !(await exists(join(older.guest, fileName)))) return false;
  const partial = join(directory.guest, `${fileName}.partial`);
  const user = host.confinement.userOf(vmId);
  await makeDisksDirectory(directory.guest);
  try {
    // It takes neither time nor space on a file system that shares blocks.
    const args = ["--reflink=auto", "--remove-destination", join(older.guest, fileName), partial];
    await runCommandOrThrow({ command: findTool("cp", host.tools), args, timeoutMs: CLONE_TIMEOUT_MS, signal });
    await chmod(partial, 0o600);
    if (user !== undefined) await chown(partial, user.uid, user.gid);
    if (!USABLE.has((await runQemuImg(files, ["check", "-q"], `${fileName}.partial`)).code)) return false;
    await syncFile(partial);
    if (name === OVERLAY_NAME) {
      await rm(directory.base, { force: true });
      if (await exists(older.base)) await link(older.base, directory.base);
      await syncDirectory(directory.root);
    }
    await rename(partial, join(directory.guest, fileName));
    await syncDirectory(directory.guest);
    return true;
  } finally {
    await rm(partial, { force: true });
  }
}
