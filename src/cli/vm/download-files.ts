/**
 * Stores what a guest sends of a file or a folder. The guest may be hostile, and this command may run as root. So nothing
 * is written through a link, no special files are created, and no permissions are set beyond reading, writing and
 * executing.
 */
import { randomUUID } from "node:crypto";
import { type Stats, statSync } from "node:fs";
import { type FileHandle, lstat, open, realpath, rename, rm, stat, symlink } from "node:fs/promises";
import { basename, dirname, join, posix } from "node:path";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { BlixardError, messageOf } from "#base/errors.ts";
import { type FileEntry, FileKind, type ReadFilesResponse } from "#gen/api/blixard/v1/guest_pb.ts";
import { isPathBelow } from "#model/vm/guest-command.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";

export interface Download {
  /** The user has chosen it, so it may be a link or a device. */
  readonly target: string;
  /** The name of the copy, if the target is a folder. An earlier copy may have put anything there. */
  readonly name: string;
  /** Called for each entry that cannot be stored. */
  readonly onFailure: (path: string, message: string) => Promise<void>;
  /**
   * Called instead of creating a link that leads out of the copy. Such a link would catch a later command whose target
   * lies in this copy. Undefined: all links are created.
   */
  readonly onOutsideLink: ((path: string) => Promise<void>) | undefined;
}

/** Archives also have `again`: the current file has the content of an earlier one, which is named. */
export type DownloadEvent = ReadFilesResponse["event"] | { readonly case: "again"; readonly value: string };

/** A file whose content is arriving. Disposing of it before `finish` leaves nothing behind. */
interface ArrivingFile extends AsyncDisposable {
  readonly path: string;
  readonly handle: FileHandle;
  finish(): Promise<void>;
}

const PERMISSIONS = 0o777;

export function isLocalFolder(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}

/** @throws BlixardError FILE_UNUSABLE; errors of the call */
export async function downloadFiles(
  responses: AsyncIterable<{ readonly event: DownloadEvent }>,
  { target, name, onFailure, onOutsideLink }: Download,
): Promise<void> {
  const isInto = isLocalFolder(target);
  const real = await realpath(target).catch(() => target);
  const top = isInto ? name : basename(real);
  const failAll = (cause: unknown) => Promise.reject(cannotWrite(isInto ? join(target, name) : target, cause));
  await using root = await ForeignFolder.open(isInto ? target : dirname(real)).catch(failAll);
  const folders = new Set<string>();
  const files = new Set<string>();
  let file: ArrivingFile | undefined;

  async function store(entry: FileEntry): Promise<ArrivingFile | undefined> {
    const { path, kind, mode = 0o644 } = entry;
    const isInside = path === "" ? folders.size === 0 : isPathBelow(path) && folders.has(posix.dirname(path));
    if (!isInside) throw new Error("it is not in a folder of this copy");
    const local = join(top, path);
    if (kind === FileKind.FILE) {
      const isDevice = path === "" && !isInto && (await stat(target).catch(() => undefined))?.isFile() === false;
      if (isDevice) return openDevice(target);
      return openFile(entry, await root.openFolder(dirname(local)), basename(local), mode & PERMISSIONS);
    }
    if (kind === FileKind.DIRECTORY) {
      // Its owner must be able to fill it.
      await using _made = await root.openFolder(local, (mode & PERMISSIONS) | 0o700);
      folders.add(path || ".");
    } else if (kind === FileKind.LINK && path !== "") {
      if (onOutsideLink !== undefined && leadsOutside(entry)) await onOutsideLink(path);
      else await makeLink(root, local, entry.target);
    } else throw new Error("devices, pipes and sockets are not copied");
    return undefined;
  }

  async function fillFrom(earlier: string, { handle }: ArrivingFile): Promise<true> {
    if (!files.has(earlier)) throw new Error("it is a hard link to a file outside this copy");
    await using source = await root.openFile(join(top, earlier));
    for await (const piece of source.createReadStream({ autoClose: false })) await handle.writeFile(piece as Buffer);
    return true;
  }

  /** Below the target, a failure only costs its entry. */
  async function attempt<T>(path: string, work: Promise<T>): Promise<T | undefined> {
    try {
      return await work;
    } catch (cause) {
      if (path === "") return failAll(cause);
      await onFailure(path, messageOf(cause));
      return undefined;
    }
  }

  async function endFile(isComplete: boolean): Promise<void> {
    await using ended = file;
    file = undefined;
    if (ended === undefined || !isComplete) return;
    await attempt(
      ended.path,
      ended.finish().then(() => files.add(ended.path)),
    );
  }

  try {
    for await (const { event } of responses) {
      if (event.case === "data") {
        await file?.handle.writeFile(event.value).catch(failAll);
      } else if (event.case === "entry") {
        await endFile(true);
        file = await attempt(event.value.path, store(event.value));
      } else if (event.case === "again" && file !== undefined) {
        await endFile((await attempt(file.path, fillFrom(event.value, file))) === true);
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

/** `..` is accepted only at the beginning. After a name, which may be a link itself, it could lead anywhere. */
function leadsOutside({ path, target }: FileEntry): boolean {
  const parts = target.split("/").filter((part) => part !== "" && part !== ".");
  const ups = parts.lastIndexOf("..") + 1;
  return target.startsWith("/") || ups >= path.split("/").length || parts.slice(0, ups).some((part) => part !== "..");
}

async function makeLink(root: ForeignFolder, path: string, target: string): Promise<void> {
  await using folder = await root.openFolder(dirname(path));
  await folder.at(temporaryName(), async (temporary) => {
    await symlink(target, temporary);
    try {
      await folder.at(basename(path), (local) => rename(temporary, local));
    } finally {
      await rm(temporary, { force: true });
    }
  });
}

async function openDevice(target: string): Promise<ArrivingFile> {
  const handle = await open(target, "w");
  return { path: "", handle, finish: () => handle.close(), [Symbol.asyncDispose]: () => handle.close() };
}

/** A file gets its name when it is complete. Renaming replaces a link, and does not follow it. It closes `folder`. */
async function openFile(entry: FileEntry, folder: ForeignFolder, name: string, mode: number): Promise<ArrivingFile> {
  await using opening = new AsyncDisposableStack();
  opening.use(folder);
  const existing: Stats | undefined = await folder.at(name, (path) => lstat(path)).catch(() => undefined);
  const temporary = temporaryName();
  const handle = opening.use(await folder.at(temporary, (path) => open(path, "wx", mode)));
  opening.defer(() => folder.remove(temporary));
  const opened = opening.move();
  return {
    path: entry.path,
    handle,
    async finish() {
      // As with cp, a file that is replaced keeps its permissions.
      if (existing?.isFile() === true) await handle.chmod(existing.mode & PERMISSIONS);
      if (entry.modifyTime !== undefined) await handle.utimes(new Date(), timestampDate(entry.modifyTime));
      await handle.close();
      await folder.at(temporary, (from) => folder.at(name, (to) => rename(from, to)));
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

function temporaryName(): string {
  return `.blixard-${randomUUID()}`;
}

function cannotWrite(target: string, cause: unknown): BlixardError {
  return new BlixardError("FILE_UNUSABLE", `cannot copy to ${target}`, {
    cause,
    hint: "Check the path, its permissions and the free space.",
  });
}
