/** For tests that work on the files of a VM with the real tools, and without a guest. */
import { findCacheDir } from "#config/paths.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";

export function vmFilesIn(vmsDir: string, vmId = "vm"): VmFiles {
  const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
  const confinement = createConfinement({ tools, directories: undefined });
  return { vmId, directory: vmDirectoryOf(vmsDir, vmId), host: { confinement, tools } };
}
