/**
 * Writes files atomically: to a temporary name, synced, then renamed. A crash leaves at most a temporary file, which is
 * ignored.
 */
import { randomUUID } from "node:crypto";
import { chmodSync, renameSync, writeFileSync } from "node:fs";
import { open, realpath, rename, rm, writeFile } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { dirname, join } from "node:path";
import { toStorageError } from "./storage-error.ts";

/** An unprivileged hypervisor may read images, and nobody may write them. */
const SHARED_FILE_MODE = 0o444;
/** Only the owner has access to the records of the node. */
const PRIVATE_FILE_MODE = 0o600;

export type OpenFile = (path: string, flags: string, mode: number) => Promise<FileHandle>;

export interface TemporaryFiles {
  /** It must be on the same file system as the files. */
  readonly temporaryDirectory: string;
  /** Tests replace how files are opened for writing, to simulate a full disk. */
  readonly open?: OpenFile | undefined;
}

/**
 * Creates `path` with the content that `write` produces. The directory is not synced: see `syncDirectory`.
 * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE; errors of `write`. No file is left then.
 */
export function createSharedFile(files: TemporaryFiles, path: string, write: WriteBeside["write"]): Promise<void> {
  const temporary = join(files.temporaryDirectory, randomUUID());
  return writeBeside({ path, temporary, mode: SHARED_FILE_MODE, open: files.open ?? open, write });
}

/**
 * Replaces a small file (0600), durably. Several processes may do this at the same time.
 * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE; the old file then still exists
 */
export async function replaceDurableFile(path: string, text: string): Promise<void> {
  const temporary = `${path}.${randomUUID()}.new`;
  const write = (file: FileHandle): Promise<void> => file.writeFile(text);
  await writeBeside({ path, temporary, mode: PRIVATE_FILE_MODE, open, write });
  // The client for programs also stores its login on Windows, which cannot sync a directory.
  if (process.platform !== "win32") await syncDirectory(dirname(path));
}

/** Does the same for a file that people may keep elsewhere, such as a key. A link to it stays. */
export async function replaceLinkedFile(path: string, text: string): Promise<void> {
  await replaceDurableFile(await realpath(path).catch(() => path), text);
}

interface WriteBeside {
  readonly path: string;
  readonly temporary: string;
  readonly mode: number;
  readonly open: OpenFile;
  readonly write: (file: FileHandle) => Promise<void>;
}

async function writeBeside({ path, temporary, mode, open, write }: WriteBeside): Promise<void> {
  try {
    const file = await open(temporary, "wx", PRIVATE_FILE_MODE);
    try {
      await write(file);
      await file.chmod(mode);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw toStorageError(error, path);
  }
}

/**
 * Replaces a small file of the node (0600) without syncing it. Use it for data that is worthless after a power failure.
 * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE; the old file then still exists
 */
export async function replaceVolatileFile(path: string, text: string): Promise<void> {
  try {
    await writeFile(`${path}.new`, text, { mode: PRIVATE_FILE_MODE });
    await rename(`${path}.new`, path);
  } catch (error) {
    throw toStorageError(error, path);
  }
}

/** Does the same synchronously, for small files in the run directory. The umask does not apply to `mode`. */
export function replaceVolatileFileSync(path: string, text: string, mode = PRIVATE_FILE_MODE): void {
  writeFileSync(`${path}.new`, text, { mode });
  chmodSync(`${path}.new`, mode);
  renameSync(`${path}.new`, path);
}

/** Syncs the names in a directory. */
export const syncDirectory = syncFile;

export async function syncFile(path: string): Promise<void> {
  await using file = await open(path, "r");
  await file.sync();
}
