/**
 * A target in a folder, which may be a network file system. Each object is a file. Others may write to the folder and to
 * those above it, so no link is followed in any part of a path.
 */
import { randomUUID } from "node:crypto";
import type { Stats } from "node:fs";
import { access, constants, lstat, rename, unlink, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDiskFull, systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { syncDirectory } from "#process/durable-file.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";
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
export const FOLDER_MODE = 0o700;
/** Locks are smaller, so a prune can still free a full target. */
const SMALL_BYTES = 4096;
const MAKE_ROOM =
  "Delete backups that you no longer need, or enlarge its file system. `blixard backup prune` frees what failed backups have left.";

export function createFolderStore(root: string): ObjectStore {
  /** It includes folders that were only read: the process that changed them may have ended before it synced them. */
  const unsynced = new Set<string>();

  function noteFolder(folder: string): void {
    for (let path = folder; path !== "."; path = dirname(path)) unsynced.add(path);
    unsynced.add(".");
  }

  function fail(error: unknown): never {
    throw toTargetError(error, root);
  }

  /** Each request opens the folder again, because one that was unmounted or moved is not the target any more. */
  async function inFolder<T>(folder: string, work: (opened: ForeignFolder) => Promise<T>): Promise<T | undefined> {
    await using opened = await unlessMissing(openTargetFolder(join(root, folder))).catch(fail);
    return opened && (await unlessMissing(work(opened)).catch(fail));
  }

  /** An empty mount point must not look like an empty target, and must not be filled. */
  async function makeFolder(folder: string, key: string): Promise<ForeignFolder> {
    const existing = await unlessMissing(openTargetFolder(join(root, folder)));
    if (existing !== undefined) return existing;
    await using target = await unlessMissing(openTargetFolder(root, key === TARGET_FILE ? FOLDER_MODE : undefined));
    if (target === undefined || (key !== TARGET_FILE && !(await findEntry(target, TARGET_FILE))))
      throw targetGone(root);
    return await target.openFolder(folder, FOLDER_MODE);
  }

  async function put(key: string, data: Buffer, signal: AbortSignal): Promise<void> {
    await using temporary = await makeFolder(TEMPORARY_FOLDER, key);
    if (data.length > SMALL_BYTES) await requireRoom(temporary, root, data.length);
    await temporary.at(randomUUID(), async (partial) => {
      try {
        await writeFile(partial, data, { flag: "wx", mode: 0o600, flush: true });
        signal.throwIfAborted();
        await using folder = await makeFolder(dirname(key), key);
        await folder.at(basename(key), (path) => rename(partial, path));
        noteFolder(dirname(key));
      } catch (error) {
        await succeeds(unlink(partial));
        throw error;
      }
    });
  }

  return {
    name: root,
    isRemote: false,
    get: (key) =>
      inFolder(dirname(key), async (folder) => {
        await using file = await folder.openFile(basename(key));
        if ((await file.stat()).size > MAXIMUM_OBJECT_BYTES) throw tooLarge(key);
        return await file.readFile();
      }),
    stat: (key) =>
      inFolder(dirname(key), async (folder) => {
        const found = await findEntry(folder, basename(key));
        // Links, pipes and devices are not objects.
        if (found?.isFile() !== true) return undefined;
        noteFolder(dirname(key));
        const isReadable = await succeeds(folder.at(basename(key), (path) => access(path, constants.R_OK)));
        return { sizeBytes: found.size, isReadable };
      }),
    put: (key, data, signal) => put(key, data, signal).catch(fail),
    async delete(key) {
      await inFolder(dirname(key), (folder) => folder.at(basename(key), unlink));
      noteFolder(dirname(key));
    },
    async list(path) {
      const objects: StoredObject[] = [];
      const folders: string[] = [];
      await inFolder(path, async (folder) => {
        await forEachConcurrently(await folder.list(), CONCURRENCY, async (name) => {
          // One broken entry must neither hide the others, nor look deleted.
          const found = await findEntry(folder, name).catch(() => {
            objects.push({ name, sizeBytes: 0, modifiedMs: Number.NaN });
          });
          if (found?.isFile() === true) objects.push({ name, sizeBytes: found.size, modifiedMs: found.mtimeMs });
          if (found?.isDirectory() === true) folders.push(name);
        });
        noteFolder(path || ".");
      });
      return { objects, folders, next: undefined };
    },
    async flush() {
      const paths = [...unsynced];
      await forEachConcurrently(paths, CONCURRENCY, (path) =>
        inFolder(path, (folder) => folder.at(".", syncDirectory)),
      );
      for (const path of paths) unsynced.delete(path);
    },
    [Symbol.dispose]() {},
  };
}

/** @param path absolute. @throws BlixardError FILE_UNUSABLE if any part of it is a link; errors of the file system */
export function openTargetFolder(path: string, createMode?: number): Promise<ForeignFolder> {
  return ForeignFolder.below("/", path.slice(1), createMode);
}

function findEntry(folder: ForeignFolder, name: string): Promise<Stats | undefined> {
  return unlessMissing(folder.at(name, (path) => lstat(path)));
}

/** The folder may share its file system with the disks of guests, which are halted when that is full. */
async function requireRoom(folder: ForeignFolder, root: string, sizeBytes: number): Promise<void> {
  const { freeBytes, reserveBytes } = await folder.at(".", readSpace);
  if (reserveBytes === 0 || sizeBytes + reserveBytes <= freeBytes) return;
  const message = `there is no space left in ${root}: the last ${approximateSize(reserveBytes)} stay free`;
  throw new BlixardError("BACKUP_TARGET_FULL", message, { hint: MAKE_ROOM });
}

/** @param uid the user that works in the folder */
export function toTargetError(cause: unknown, root: string, uid = process.getuid?.()): BlixardError {
  if (cause instanceof BlixardError) {
    const { code, message, hint } = cause;
    return code === "FILE_UNUSABLE" ? new BlixardError("BACKUP_TARGET_REFUSED", message, { hint }) : cause;
  }
  if (isDiskFull(cause)) {
    return new BlixardError("BACKUP_TARGET_FULL", `there is no space left in ${root}`, { cause, hint: MAKE_ROOM });
  }
  if (["EACCES", "EPERM", "EROFS"].includes(systemCodeOf(cause) ?? "")) {
    const hint =
      `Backups run as user ${uid}. Use a new folder, or run \`chown -R ${uid} ${root}\`; with NFS, run it on the server. ` +
      `Mount a CIFS share with \`uid=${uid}\`. With systemd, also add the folder to \`ReadWritePaths=\` of the node's service.`;
    return new BlixardError("BACKUP_TARGET_REFUSED", `the node may not use ${root}`, { cause, hint });
  }
  const hint = "Check that it is a folder, and that its file system works.";
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", `cannot use ${root}`, { cause, hint });
}
