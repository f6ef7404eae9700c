/** A target in a folder, which may be a network file system. Each object is a file. */
import { randomUUID } from "node:crypto";
import { mkdir, open, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDiskFull, systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { syncDirectory } from "#process/durable-file.ts";
import { readSpace } from "#process/free-space.ts";
import {
  MAXIMUM_OBJECT_BYTES,
  type ObjectStore,
  type StoredObject,
  TARGET_FILE,
  targetGone,
  TEMPORARY_FOLDER,
  tooLarge,
} from "./object-store.ts";

const CONCURRENCY = 8;
/** Locks are smaller, so a prune can still free a full target. */
const SMALL_BYTES = 4096;
const MAKE_ROOM =
  "Delete backups that you no longer need, or enlarge its file system. `blixard backup prune` frees what failed backups have left.";

export function createFolderStore(root: string): ObjectStore {
  /** Also those that were only read: the process that changed them may have ended before it synced them. */
  const unsynced = new Set<string>();

  function noteFolder(folder: string): void {
    for (let path = folder; path !== "."; path = dirname(path)) unsynced.add(path);
    unsynced.add(".");
  }

  async function guarded<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw toTargetError(error, root);
    }
  }

  /** An empty mount point must not look like an empty target, and must not be filled. */
  async function requireTarget(): Promise<void> {
    if ((await stat(join(root, TARGET_FILE), { throwIfNoEntry: false })) === undefined) throw targetGone(root);
  }

  async function inFolder(folder: string, key: string, work: () => Promise<void>): Promise<void> {
    if ((await unlessMissing(work().then(() => true))) === true) return;
    if (key !== TARGET_FILE) await requireTarget();
    await mkdir(join(root, folder), { recursive: true, mode: 0o700 });
    await work();
  }

  return {
    name: root,
    isRemote: false,
    get: (key) =>
      guarded(async () => {
        await using file = await unlessMissing(open(join(root, key), "r"));
        if (file === undefined) return undefined;
        if ((await file.stat()).size > MAXIMUM_OBJECT_BYTES) throw tooLarge(key);
        return await file.readFile();
      }),
    sizeOf: (key) =>
      guarded(async () => {
        const found = await stat(join(root, key), { throwIfNoEntry: false });
        if (found !== undefined) noteFolder(dirname(key));
        return found?.size;
      }),
    put: (key, data, signal) =>
      guarded(async () => {
        if (data.length > SMALL_BYTES) await requireRoom(root, data.length);
        const partial = join(root, TEMPORARY_FOLDER, randomUUID());
        try {
          await inFolder(TEMPORARY_FOLDER, key, () => writeFile(partial, data, { mode: 0o600, flush: true }));
          signal.throwIfAborted();
          await inFolder(dirname(key), key, () => rename(partial, join(root, key)));
          noteFolder(dirname(key));
        } catch (error) {
          await succeeds(rm(partial, { force: true }));
          throw error;
        }
      }),
    delete: (key) =>
      guarded(async () => {
        await rm(join(root, key), { force: true });
        noteFolder(dirname(key));
      }),
    list: (folder) =>
      guarded(async () => {
        const names = await unlessMissing(readdir(join(root, folder)));
        const objects: StoredObject[] = [];
        await forEachConcurrently(names ?? [], CONCURRENCY, async (name) => {
          const found = await stat(join(root, folder, name), { throwIfNoEntry: false });
          if (found?.isFile() === true) objects.push({ name, sizeBytes: found.size, modifiedMs: found.mtimeMs });
        });
        if (names !== undefined) noteFolder(folder);
        return { objects, next: undefined };
      }),
    flush: () =>
      guarded(async () => {
        const folders = [...unsynced];
        await forEachConcurrently(folders, CONCURRENCY, (folder) => unlessMissing(syncDirectory(join(root, folder))));
        for (const folder of folders) unsynced.delete(folder);
      }),
    [Symbol.dispose]() {},
  };
}

/** The folder may share its file system with the disks of guests, which are halted when that is full. */
async function requireRoom(root: string, sizeBytes: number): Promise<void> {
  const { freeBytes = 0, reserveBytes = 0 } = (await unlessMissing(readSpace(root))) ?? {};
  if (reserveBytes === 0 || sizeBytes + reserveBytes <= freeBytes) return;
  const message = `there is no space left in ${root}: the last ${approximateSize(reserveBytes)} stay free`;
  throw new BlixardError("BACKUP_TARGET_FULL", message, { hint: MAKE_ROOM });
}

async function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

function toTargetError(cause: unknown, root: string): BlixardError {
  if (cause instanceof BlixardError) return cause;
  if (isDiskFull(cause)) {
    return new BlixardError("BACKUP_TARGET_FULL", `there is no space left in ${root}`, { cause, hint: MAKE_ROOM });
  }
  if (["EACCES", "EPERM", "EROFS"].includes(systemCodeOf(cause) ?? "")) {
    const hint =
      "Let the node's user write to it. With systemd, also add it to `ReadWritePaths=` of the node's service.";
    return new BlixardError("BACKUP_TARGET_REFUSED", `the node may not use ${root}`, { cause, hint });
  }
  const hint = "Check that it is a folder, and that its file system works.";
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", `cannot use ${root}`, { cause, hint });
}
