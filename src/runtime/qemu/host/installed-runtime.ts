/**
 * The kernel and the runtime that this node gives containers. `guest/kernel/` builds the files:
 *
 *   <installation>/guest/built/   runtime.json and runtime.cpio.gz, and the files of a kernel
 *   <data>/guest-kernel/          the files of a kernel, if `blixard node update-kernel` has fetched one
 *   <data>/guest-boot/            the copies that QEMU reads
 *
 * The newer of the two kernels is chosen at each boot. The runtime is the one that was installed when the daemon started,
 * because it must understand this daemon's plans. Its file stays open, so an upgrade can replace it at any time.
 */
import { createHash, hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { chmod, type FileHandle, mkdir, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { createQueue } from "#base/slots.ts";
import { unlessMissing } from "#base/system-error.ts";
import { bootMemoryBytesOf } from "#model/image/guest-runtime.ts";
import { compareVersions, type GuestRuntime } from "#model/runtime-version.ts";
import { createSharedFile } from "#process/durable-file.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { isUnchanged, markUnchanged } from "#process/unchanged-file.ts";

const kernelSchema = z.object({
  version: z.string(),
  /** The options for its command line. */
  options: z.string(),
  /** The drivers that the runtime may load, whether they are modules or part of the kernel. */
  drivers: z.array(z.string()),
  vmlinuxSha256: z.string(),
  modulesSha256: z.string(),
});
const runtimeSchema = z.object({ release: z.string(), sha256: z.string() });

/** The content of `kernel.json`, which lies beside `vmlinux` and `modules.cpio.gz`. */
export type KernelDescription = z.output<typeof kernelSchema>;
/** The content of `runtime.json`. */
export type RuntimeDescription = z.output<typeof runtimeSchema>;

export interface BootFiles {
  readonly runtime: GuestRuntime;
  readonly kernelPath: string;
  readonly initrdPath: string;
  readonly kernelOptions: string;
  readonly minimumMemoryBytes: number;
}

export interface InstalledRuntime {
  /** A guest that boots now gets this version. Undefined: the installation has none. */
  version(): Promise<GuestRuntime | undefined>;
  /** @throws BlixardError TOOL_MISSING, DISK_FULL */
  provide(): Promise<BootFiles>;
  stop(): Promise<void>;
}

export const UPDATED_KERNEL_FOLDER = "guest-kernel";
/** People compare builds by this many digits of a checksum. */
const BUILD_DIGITS = 12;
const PIECE_BYTES = 2 ** 20;

interface FoundKernel extends KernelDescription {
  readonly folder: string;
}

/** @param builtDir the folder `guest/built` of the installation */
export async function openInstalledRuntime(builtDir: string, dataDir: string): Promise<InstalledRuntime> {
  const bootDir = join(dataDir, "guest-boot");
  const description = await readDescription(runtimeSchema, join(builtDir, "runtime.json"));
  const archive = await unlessMissing(open(join(builtDir, "runtime.cpio.gz"), "r"));
  const inOrder = createQueue();
  let isFirstBoot = true;

  async function find() {
    const kernel = await chooseKernel(builtDir, dataDir);
    if (kernel === undefined || description === undefined || archive === undefined) return undefined;
    const { release, sha256 } = description;
    return {
      kernel,
      archive,
      sha256,
      runtime: { kernel: kernel.version, release, build: sha256.slice(0, BUILD_DIGITS) },
    };
  }

  async function provide(): Promise<BootFiles> {
    const found = await find();
    if (found === undefined) throw notInstalled(`${builtDir} has no kernel and no runtime for containers`);
    const { kernel, runtime } = found;
    const names = [kernel.vmlinuxSha256, hash("sha256", found.sha256 + kernel.modulesSha256)] as const;
    const [kernelPath, initrdPath] = [join(bootDir, names[0]), join(bootDir, names[1])];
    await mkdir(bootDir, { recursive: true });
    // An unprivileged hypervisor opens the files by their names.
    await chmod(bootDir, 0o711);
    // Later, another launch may be about to open an earlier copy.
    if (isFirstBoot) await removeOthers(bootDir, names);
    isFirstBoot = false;
    const source = (name: string) => () => createReadStream(join(kernel.folder, name), { highWaterMark: PIECE_BYTES });
    const kernelBytes = await ensureCopy(bootDir, kernelPath, [[source("vmlinux"), kernel.vmlinuxSha256]]);
    // The kernel unpacks one archive after the other.
    const initrdBytes = await ensureCopy(bootDir, initrdPath, [
      [() => readFromStart(found.archive), found.sha256],
      [source("modules.cpio.gz"), kernel.modulesSha256],
    ]);
    const minimumMemoryBytes = bootMemoryBytesOf(kernelBytes + initrdBytes);
    return { runtime, kernelPath, initrdPath, kernelOptions: kernel.options, minimumMemoryBytes };
  }

  return {
    version: async () => (await find())?.runtime,
    provide: () => inOrder(() => provide().catch(throwStorageError)),
    stop: () => inOrder(async () => archive?.close()),
  };
}

/** A kernel that an earlier release has fetched may lack a driver that this runtime needs. */
export async function chooseKernel(builtDir: string, dataDir: string): Promise<FoundKernel | undefined> {
  const [installed, updated] = await Promise.all([builtDir, join(dataDir, UPDATED_KERNEL_FOLDER)].map(readKernel));
  if (installed === undefined || updated === undefined) return installed;
  const hasAllDrivers = installed.drivers.every((name) => updated.drivers.includes(name));
  return hasAllDrivers && compareVersions(updated.version, installed.version) > 0 ? updated : installed;
}

export async function readKernel(folder: string): Promise<FoundKernel | undefined> {
  const description = await readDescription(kernelSchema, join(folder, "kernel.json"));
  return description && { ...description, folder };
}

/** A file that cannot be read counts as missing, because guests with kernels of their own must still start. */
async function readDescription<Schema extends z.ZodMiniType>(schema: Schema, path: string) {
  try {
    return parseJson(schema, await readFile(path, "utf8"), notInstalled);
  } catch {
    return undefined;
  }
}

async function removeOthers(folder: string, keptNames: readonly string[]): Promise<void> {
  for (const name of await readdir(folder))
    if (!keptNames.includes(name)) await rm(join(folder, name), { force: true });
}

async function* readFromStart(file: FileHandle): AsyncGenerator<Uint8Array> {
  const { size } = await file.stat();
  yield (await file.read(Buffer.alloc(size), 0, size, 0)).buffer;
}

type Part = readonly [read: () => AsyncIterable<Uint8Array>, sha256: string];

/** Joins the parts, unless an intact copy exists. Resolves with its size. */
async function ensureCopy(temporaryDirectory: string, path: string, parts: readonly Part[]): Promise<number> {
  const facts = await unlessMissing(stat(path));
  if (facts !== undefined && isUnchanged(facts)) return facts.size;
  await createSharedFile({ temporaryDirectory }, path, async (copy) => {
    for (const [read, sha256] of parts) {
      const sum = createHash("sha256");
      for await (const piece of read()) {
        sum.update(piece);
        await copy.writeFile(piece);
      }
      if (sum.digest("hex") !== sha256)
        throw notInstalled("the kernel for containers is damaged, or is being replaced");
    }
    await markUnchanged(copy);
  });
  return (await stat(path)).size;
}

function notInstalled(message: string): BlixardError {
  return new BlixardError("TOOL_MISSING", message, {
    hint: `Install Blixard again, or run \`npm run setup\` in a checkout. Delete ${UPDATED_KERNEL_FOLDER}/ in the data directory, if it is there. Then restart the node.`,
  });
}
