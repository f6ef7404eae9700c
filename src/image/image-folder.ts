/** Declares what the functions that store images need of their node. `image-store.ts` describes the folder. */
import { chmod, mkdir, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { withContext } from "#base/errors.ts";
import type { TemporaryFiles } from "#process/durable-file.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { toStorageError } from "#process/storage-error.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { isSha256 } from "./manifest.ts";

export interface ImageFolder extends TemporaryFiles {
  /** `<data directory>/images`. */
  readonly directory: string;
  /**
   * Gets a missing chunk from another node and checks it. Undefined: there are no other nodes.
   * @throws BlixardError IMAGE_CORRUPT if no node has it, NODE_UNREACHABLE
   */
  readonly fetchChunk?: (sha256: string, signal: AbortSignal) => Promise<Uint8Array>;
  /** Finds programs that decompress and convert disks, when they are needed. */
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly telemetry: Telemetry;
  readonly clock: Clock;
}

/** These folders name their files by checksums. */
type Content = "chunks" | "files";

export type ManifestFolder = "manifests" | "spare";

export function pathIn({ directory }: ImageFolder, part: Content | ManifestFolder, name = ""): string {
  return join(directory, part, name);
}

/** Call it before images are written, because somebody may have deleted the folders since the start. */
export async function makeFolders(folder: ImageFolder): Promise<void> {
  try {
    await mkdir(folder.temporaryDirectory, { recursive: true, mode: 0o700 });
    for (const part of ["chunks", "files", "manifests", "spare"] as const)
      await mkdir(pathIn(folder, part), { recursive: true, mode: 0o700 });
    // An unprivileged hypervisor must be able to open its files by name, but need not list them.
    for (const path of [folder.directory, pathIn(folder, "files")]) await chmod(path, 0o711);
  } catch (error) {
    refuseFolder(folder, error);
  }
}

export function refuseFolder({ directory }: ImageFolder, error: unknown): never {
  throw withContext(toStorageError(error), `cannot use the image directory ${directory}`);
}

/** Returns the number of removed entries. */
export async function removeUnless(folder: ImageFolder, part: Content, isNeeded: (sha256: string) => boolean) {
  let count = 0;
  for (const name of await readdir(pathIn(folder, part))) {
    if (isSha256(name) && isNeeded(name)) continue;
    await rm(pathIn(folder, part, name), { recursive: true });
    count++;
  }
  return count;
}

export async function measureUsedBytes(folder: ImageFolder, part: Content): Promise<number> {
  let blocks = 0;
  for (const name of await readdir(pathIn(folder, part))) {
    const facts = await stat(pathIn(folder, part, name), { throwIfNoEntry: false });
    // A file may be a hard link to its only chunk.
    if (part === "chunks" || facts?.nlink === 1) blocks += facts?.blocks ?? 0;
  }
  return blocks * 512;
}
