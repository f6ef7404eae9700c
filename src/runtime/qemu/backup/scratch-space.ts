/** The temporary files of a reading. They share a file system with the disks of guests, and must never fill it. */
import { chmod, chown, copyFile, mkdir, readdir, rm, stat } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { PartSource } from "#model/backup/archive.ts";
import { connectNbd } from "#nbd/nbd-client.ts";
import { readSpace } from "#process/free-space.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { createSparseFile } from "#disks/qemu/sparse-file.ts";
import { exists, withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { UEFI_VARIABLES } from "../plan/qemu-plan.ts";
import { type StorageDaemon, serveDisks } from "./storage-daemon.ts";

/**
 * The folder is in QEMU's working directory. It exists from before a reading changes anything until all of it is
 * undone.
 */
export const SCRATCH_FOLDER = "backup";
export const UEFI_PART = "firmware/uefi-variables";

const SOCKET = "scratch.sock";
const START_TIMEOUT_MS = 30_000;

export async function makeScratchFolder(directory: string): Promise<void> {
  await removeScratchFolder(directory);
  await withStorageErrors(async () => {
    await mkdir(join(directory, SCRATCH_FOLDER));
    await chmod(join(directory, SCRATCH_FOLDER), 0o711);
  });
}

export async function removeScratchFolder(directory: string): Promise<void> {
  await rm(join(directory, SCRATCH_FOLDER), { recursive: true, force: true });
}

/** Disposing of it ends all writes to the files. */
export interface ScratchFiles extends AsyncDisposable {
  /** Arguments of `blockdev-add` for one of them. */
  driverOf(name: string): object;
}

/**
 * Creates sparse files, which QEMU writes through a server that ends with the daemon. Only the daemon watches the free
 * space. If QEMU had the files open, they would go on growing without it, until the guests' own disks have no room.
 * @throws BlixardError DISK_FULL, TOOL_MISSING, TOOL_FAILED
 */
export async function serveScratchFiles(
  files: VmFiles,
  sizesBytes: ReadonlyMap<string, number>,
): Promise<ScratchFiles> {
  const folder = join(files.directory.guest, SCRATCH_FOLDER);
  const names = [...sizesBytes.keys()];
  const socketPath = join(folder, SOCKET);
  const user = files.host.confinement.userOf(files.vmId);
  for (const [name, sizeBytes] of sizesBytes) await createSparseFile(join(folder, name), sizeBytes, user);
  await using opening = new AsyncDisposableStack();
  const served = { folder, names, base: undefined, isWritable: true, areRaw: true, socketPath };
  const server = opening.use(await serveDisks(files, served));
  await chmod(socketPath, 0o600);
  if (user !== undefined) await chown(socketPath, user.uid, user.gid);
  await awaitAnswer(server, names[0]);
  const opened = opening.move();
  return {
    driverOf: (name) => ({
      driver: "nbd",
      server: { type: "unix", path: join(SCRATCH_FOLDER, SOCKET) },
      export: server.addressOf(name).exportName,
    }),
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

/** The guest would stand still while its QEMU waits for the server to start. */
async function awaitAnswer(server: StorageDaemon, name: string | undefined): Promise<void> {
  if (name === undefined) return;
  const { socketPath, exportName } = server.addressOf(name);
  try {
    using _client = await connectNbd(
      connect({ path: socketPath, signal: AbortSignal.timeout(START_TIMEOUT_MS) }),
      exportName,
    );
  } catch (error) {
    const cause = server.process.stderrTail().trim() || error;
    throw new BlixardError("TOOL_FAILED", "the server for the temporary files of a backup does not answer", { cause });
  }
}

/** A guest writes these variables besides its disks. */
export async function copyFirmwareVariables(directory: string): Promise<readonly PartSource[]> {
  if (!(await exists(join(directory, UEFI_VARIABLES)))) return [];
  const path = join(directory, SCRATCH_FOLDER, UEFI_VARIABLES);
  await withStorageErrors(() => copyFile(join(directory, UEFI_VARIABLES), path));
  return [{ name: UEFI_PART, kind: "file", sizeBytes: (await stat(path)).size, from: { kind: "file", path } }];
}

/** Undefined: the reading may go on. A nearly full node can still be backed up, as long as that takes little. */
export async function findLackOfSpace(directory: string): Promise<BlixardError | undefined> {
  const { freeBytes, reserveBytes } = await readSpace(directory);
  if (freeBytes >= reserveBytes) return undefined;
  const folder = join(directory, SCRATCH_FOLDER);
  const files = await Promise.all((await readdir(folder)).map((name) => stat(join(folder, name))));
  const usedBytes = files.reduce((sum, { blocks }) => sum + blocks * 512, 0);
  if (usedBytes < freeBytes / 4) return undefined;
  return new BlixardError("DISK_FULL", "the node has no room for the temporary files of a backup or an export", {
    hint: "Free some space on the node. A backup needs room for what the guest overwrites meanwhile, and an export for the whole disk.",
  });
}
