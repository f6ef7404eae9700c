/**
 * Begins a new copy from the VM's older disks on this node, so that only differences have to be sent. They are cloned, never
 * changed: until the new copy is complete, they may be the only good ones. Whatever a clone contains, the comparison
 * makes it right (`compare-disks.ts`).
 */
import { chmod, chown, link, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { succeeds } from "#base/waiting.ts";
import { copiedDisksOf } from "../rules/vm-volumes.ts";
import { syncDirectory, syncFile } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import { runQemuImg, type VmFiles } from "./confined-qemu-img.ts";
import { readLastDescription } from "./vm-description.ts";
import { diskFileName, exists, makeDisksDirectory, OVERLAY_NAME } from "./vm-disks.ts";
import { type VmDirectory, vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";

const CLONE_TIMEOUT_MS = 6 * 3_600_000;
/** Exit codes of `qemu-img check`: no fault, and unused clusters, which each crash can leave. */
const USABLE: ReadonlySet<number | undefined> = new Set([0, 3]);

/** A disk for which this fails stays missing, and is created empty. */
export async function seedCopy(files: VmFiles, request: CopyRequest, signal: AbortSignal): Promise<void> {
  const { directory } = files;
  const names = [...(request.image.disk ? [OVERLAY_NAME] : []), ...copiedDisksOf(request.spec).map(({ name }) => name)];
  for (const setId of request.seedSetIds ?? []) {
    const older = vmDirectoryOf(directory.older, setId);
    for (const name of names) {
      const fileName = diskFileName(name);
      if ((await exists(join(directory.guest, fileName))) || !(await exists(join(older.guest, fileName)))) continue;
      if (name === OVERLAY_NAME && !(await hasSameRoot(older, request))) continue;
      await succeeds(cloneDisk(files, older, name, signal));
      signal.throwIfAborted();
    }
  }
  if (!(await exists(join(directory.guest, diskFileName(OVERLAY_NAME))))) await rm(directory.base, { force: true });
}

/** Over another image, the snapshots in the disk would have other content. */
async function hasSameRoot(older: VmDirectory, { image, rootResetTimeMs = 0 }: CopyRequest): Promise<boolean> {
  const description = await readLastDescription(older);
  return description?.imageDigest === image.digest && (description.rootResetTimeMs ?? 0) === rootResetTimeMs;
}

async function cloneDisk(files: VmFiles, older: VmDirectory, name: string, signal: AbortSignal): Promise<void> {
  const { vmId, directory, host } = files;
  const fileName = diskFileName(name);
  const partial = join(directory.guest, `${fileName}.partial`);
  const user = host.confinement.userOf(vmId);
  await makeDisksDirectory(directory.guest);
  try {
    // It takes neither time nor space on a file system that shares blocks.
    const args = ["--reflink=auto", "--remove-destination", join(older.guest, fileName), partial];
    await runCommandOrThrow({ command: findTool("cp", host.tools), args, timeoutMs: CLONE_TIMEOUT_MS, signal });
    await chmod(partial, 0o600);
    if (user !== undefined) await chown(partial, user.uid, user.gid);
    if (!USABLE.has((await runQemuImg(files, ["check", "-q"], `${fileName}.partial`)).code)) return;
    await syncFile(partial);
    if (name === OVERLAY_NAME) {
      await rm(directory.base, { force: true });
      if (await exists(older.base)) await link(older.base, directory.base);
      await syncDirectory(directory.root);
    }
    await rename(partial, join(directory.guest, fileName));
    await syncDirectory(directory.guest);
  } finally {
    await rm(partial, { force: true });
  }
}
