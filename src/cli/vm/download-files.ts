/**
 * Stores what a guest sends of a file or a folder. The guest may be hostile, and this command may run as root. So each
 * entry must lie directly in a real folder of this copy, nothing is written through a link, no special files are created,
 * and no permissions are set beyond reading, writing and executing.
 */
import { randomUUID } from "node:crypto";
import { type FileHandle, lstat, mkdir, open, realpath, rename, rm, stat, symlink } from "node:fs/promises";
import { dirname, join, posix } from "node:path";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { type FileEntry, FileKind, type ReadFilesResponse } from "#gen/api/blixard/v1/guest_pb.ts";
import { isPathBelow } from "#model/vm/guest-command.ts";

/** A file whose content is arriving. Disposing of it before `finish` leaves nothing behind. */
interface ArrivingFile extends AsyncDisposable {
  readonly path: string;
  readonly handle: FileHandle;
  finish(): Promise<void>;
}

const PERMISSIONS = 0o777;

/**
 * @param target what the entry with the empty path becomes. The user has chosen it, so it may be a link or a device
 * @param onFailure called for each entry that is left out
 * @throws BlixardError FILE_UNUSABLE; errors of the call
 */
export async function downloadFiles(
  responses: AsyncIterable<ReadFilesResponse>,
  target: string,
  onFailure: (path: string, message: string) => Promise<void>,
): Promise<void> {
  const root = await realpath(target).catch(() => target);
  const folders = new Set<string>();
  let file: ArrivingFile | undefined;

  async function store(entry: FileEntry): Promise<ArrivingFile | undefined> {
    const { path, kind, mode = 0o644, target: linkTarget } = entry;
    const isInside = path === "" ? folders.size === 0 : isPathBelow(path) && folders.has(posix.dirname(path));
    if (!isInside) throw new Error("it is not in a folder of this copy");
    const local = join(root, path);
    if (kind === FileKind.FILE) return openFile(entry, local, mode & PERMISSIONS);
    if (kind === FileKind.DIRECTORY) {
      // Its owner must be able to fill it.
      await mkdir(local, { mode: (mode & PERMISSIONS) | 0o700 }).catch(async (error: unknown) => {
        if (systemCodeOf(error) !== "EEXIST" || !(await lstat(local)).isDirectory()) throw error;
      });
      folders.add(path || ".");
    } else if (kind === FileKind.LINK && path !== "") {
      const temporary = temporaryBeside(local);
      await symlink(linkTarget, temporary);
      await rename(temporary, local).catch(async (error: unknown) => {
        await rm(temporary);
        throw error;
      });
    } else throw new Error("devices, pipes and sockets are not copied");
    return undefined;
  }

  /** Below the target, a failure only costs its entry. */
  async function attempt<T>(path: string, work: Promise<T>): Promise<T | undefined> {
    try {
      return await work;
    } catch (cause) {
      if (path === "") throw cannotWrite(target, cause);
      await onFailure(path, cause instanceof Error ? cause.message : String(cause));
      return undefined;
    }
  }

  async function endFile(isComplete: boolean): Promise<void> {
    await using ended = file;
    file = undefined;
    if (ended !== undefined && isComplete) await attempt(ended.path, ended.finish());
  }

  try {
    for await (const { event } of responses) {
      if (event.case === "data") {
        await file?.handle.writeFile(event.value).catch((cause: unknown) => Promise.reject(cannotWrite(target, cause)));
      } else if (event.case === "entry") {
        await endFile(true);
        file = await attempt(event.value.path, store(event.value));
      } else if (event.case === "failure") {
        await endFile(event.value.path !== file?.path);
        await onFailure(event.value.path, event.value.message);
      }
    }
    await endFile(true);
  } finally {
    await endFile(false);
  }
}

/** A file gets its name when it is complete. Renaming replaces a link, and does not follow it. */
async function openFile({ path, modifyTime }: FileEntry, local: string, mode: number): Promise<ArrivingFile> {
  const existing = await (path === "" ? stat : lstat)(local).catch(() => undefined);
  if (path === "" && existing !== undefined && !existing.isFile()) {
    const handle = await open(local, "w");
    return { path, handle, finish: () => handle.close(), [Symbol.asyncDispose]: () => handle.close() };
  }
  const temporary = temporaryBeside(local);
  const handle = await open(temporary, "wx", mode);
  return {
    path,
    handle,
    async finish() {
      // As with cp, a file that is replaced keeps its permissions.
      if (existing?.isFile() === true) await handle.chmod(existing.mode & PERMISSIONS);
      if (modifyTime !== undefined) await handle.utimes(new Date(), timestampDate(modifyTime));
      await handle.close();
      await rename(temporary, local);
    },
    async [Symbol.asyncDispose]() {
      await handle.close();
      await rm(temporary, { force: true });
    },
  };
}

function temporaryBeside(path: string): string {
  return join(dirname(path), `.blixard-${randomUUID()}`);
}

function cannotWrite(target: string, cause: unknown): BlixardError {
  return new BlixardError("FILE_UNUSABLE", `cannot copy to ${target}`, {
    cause,
    hint: "Check the path, its permissions and the free space.",
  });
}
