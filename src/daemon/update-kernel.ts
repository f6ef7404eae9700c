/** Gives this machine's node a newer kernel for containers. The daemon finds it by itself, so it need not run. */
import { mkdir, rename, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { compareVersions } from "#model/runtime-version.ts";
import { runCommand } from "#process/run.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { chooseKernel, readKernel, UPDATED_KERNEL_FOLDER } from "#runtime/qemu/host/installed-runtime.ts";

export interface KernelUpdate {
  /** Containers have got this version so far. */
  readonly before: string;
  /** The distribution has this one. */
  readonly fetched: string;
  readonly isNewer: boolean;
}

const TIMEOUT_MS = 30 * 60_000;
/** In a bundle, it is beside the entry point. */
const ENTRY = join(
  import.meta.dirname,
  import.meta.filename.endsWith(".ts") ? "../../guest/kernel/update.ts" : "../kernel-updater.js",
);

export interface KernelUpdateOptions {
  readonly dataDir: string;
  /** It has the kernel of the installation. */
  readonly builtDir: string;
  /** apt may need a proxy from it. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly signal: AbortSignal;
}

/** @throws BlixardError DOWNLOAD_FAILED, DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function updateKernel({
  dataDir,
  builtDir,
  environment,
  signal,
}: KernelUpdateOptions): Promise<KernelUpdate> {
  const before = (await chooseKernel(builtDir, dataDir))?.version ?? "";
  const folder = resolve(dataDir, UPDATED_KERNEL_FOLDER);
  const partial = `${folder}.partial`;
  const discard = (path: string): Promise<void> => rm(path, { recursive: true, force: true }).catch(throwStorageError);
  await discard(partial);
  await mkdir(partial).catch(throwStorageError);
  try {
    const run = { environment, timeoutMs: TIMEOUT_MS, signal };
    const { code, stderr } = await runCommand({ ...run, command: process.execPath, args: [ENTRY, partial] });
    const fetched = code === 0 ? (await readKernel(partial))?.version : undefined;
    if (fetched === undefined) {
      throw new BlixardError("DOWNLOAD_FAILED", `cannot fetch a kernel: ${stderr.trim() || "it took too long"}`, {
        hint: "Check that `apt-get update` works on this machine. Containers still get the kernel that they got before.",
      });
    }
    const isNewer = compareVersions(fetched, before) > 0;
    if (isNewer) {
      // After a power failure, no container could boot from incomplete files.
      await runCommandOrThrow({ ...run, command: "sync", args: ["--file-system", partial] });
      await discard(folder);
      await rename(partial, folder).catch(throwStorageError);
    }
    return { before, fetched, isNewer };
  } finally {
    await discard(partial);
  }
}
