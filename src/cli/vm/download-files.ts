/**
 * Stores what a guest sends of a file or a folder. The guest may be hostile, and this command may run as root. So no link
 * is followed out of the target, no special files are created, and no permissions are set beyond reading, writing and
 * executing.
 */
import { randomUUID } from "node:crypto";
import { type Stats, statSync } from "node:fs";
import { lstat, open, realpath, rename, rm, stat, symlink } from "node:fs/promises";
import { basename, dirname, join, posix } from "node:path";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { BlixardError, messageOf } from "#base/errors.ts";
import { bytesOfName } from "#base/file-names.ts";
import { unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { type FileEntry, FileKind, type ReadFilesResponse } from "#gen/api/blixard/v1/guest_pb.ts";
import { isPathBelow } from "#model/vm/guest-command.ts";
import type { CheckedFolder } from "#process/path-folder.ts";
import { namesFromWire } from "#wire/file-entry.ts";
import { OutputClosedError } from "../failure.ts";
import type { OutputStream } from "../io.ts";
import { openLocalFolder } from "../local-files.ts";
import { copyAttributes } from "../output/copy-attributes.ts";
import { openOutputFile, type OutputFile } from "../output/output-file.ts";

export interface Download {
  /** The user has chosen it, so it may be a link or a device. */
  readonly target: string;
  readonly stdout: OutputStream;
  readonly signal?: AbortSignal;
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

interface ArrivingFile extends OutputFile {
  readonly path: string;
}

const PERMISSIONS = 0o777;
const WRITABLE_BY_OTHERS = 0o022;

export function isLocalFolder(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}

/** @throws BlixardError FILE_UNUSABLE; errors of the call */
export async function downloadFiles(
  responses: AsyncIterable<{ readonly event: DownloadEvent }>,
  { target, stdout, signal, name, onFailure, onOutsideLink }: Download,
): Promise<void> {
  const isInto = isLocalFolder(target);
  const real = await realpath(target).catch(() => target);
  const top = isInto ? name : basename(real);
  const failAll = (cause: unknown) => Promise.reject(cannotWrite(isInto ? join(target, name) : target, cause));
  await using root = await openLocalFolder(isInto ? target : dirname(real)).catch(failAll);
  const folders = new Set<string>();
  const files = new Set<string>();
  let file: ArrivingFile | undefined;

  async function store(entry: FileEntry): Promise<ArrivingFile | undefined> {
    const { path, kind, mode = 0o644 } = entry;
    const isInside = path === "" ? folders.size === 0 : isPathBelow(path) && folders.has(posix.dirname(path));
    if (!isInside) throw new Error("it is not in a folder of this copy");
    if (files.has(path)) throw new Error("another file of this copy has the same name");
    const local = posix.join(top, path);
    if (kind === FileKind.FILE) {
      const modifiedTime = entry.modifyTime && timestampDate(entry.modifyTime);
      const named = path !== "" ? undefined : isInto ? await root.at(name, () => findNamedFile(real, name)) : target;
      if (named !== undefined)
        return { path, ...(await openOutputFile(named, { stdout, signal, mode: mode & PERMISSIONS, modifiedTime })) };
      return openFile(entry, await root.openFolder(posix.dirname(local)), posix.basename(local), mode & PERMISSIONS);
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

  async function fillFrom(earlier: string, arriving: ArrivingFile): Promise<true> {
    if (!files.has(earlier)) throw new Error("it is a hard link to a file outside this copy");
    await using source = await root.openFile(posix.join(top, earlier));
    for await (const piece of source.createReadStream({ autoClose: false })) await arriving.write(piece as Buffer);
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
        await file?.write(event.value).catch(failAll);
      } else if (event.case === "entry") {
        await endFile(true);
        const entry = { ...event.value, ...namesFromWire(event.value) };
        file = await attempt(entry.path, store(entry));
      } else if (event.case === "again" && file !== undefined) {
        await endFile((await attempt(file.path, fillFrom(event.value, file))) === true);
      } else if (event.case === "failure") {
        await endFile(event.value.path !== file?.path.toWellFormed());
        await onFailure(event.value.path, event.value.message);
      }
    }
    await endFile(true);
  } finally {
    await endFile(false);
  }
}

/**
 * The user has chosen the name of a single file in a folder, so it is written as cp would write it. Undefined: it is new,
 * or another user could turn it into a link after this check.
 * @param folder a real path
 */
async function findNamedFile(folder: string, name: string): Promise<string | undefined> {
  const path = join(folder, name);
  const [{ uid, mode }, real] = await Promise.all([stat(folder), realpath(path).catch(() => "")]);
  const isOwn = uid === process.getuid?.() && (mode & WRITABLE_BY_OTHERS) === 0;
  if (isOwn && real.startsWith(join(folder, "/"))) return real;
  if ((await unlessMissing(lstat(path)))?.isSymbolicLink() !== true) return undefined;
  throw new BlixardError("FILE_UNUSABLE", `${path} is a link that a guest or another user may have made`, {
    hint: "To write through it, give the link itself as the target. Otherwise, remove it.",
  });
}

/** `..` is accepted only at the beginning. After a name, which may be a link itself, it could lead anywhere. */
function leadsOutside({ path, target }: FileEntry): boolean {
  // Windows would take these for separators and drives.
  if (process.platform === "win32" && /[\\:]/.test(target)) return true;
  const parts = target.split("/").filter((part) => part !== "" && part !== ".");
  const ups = parts.lastIndexOf("..") + 1;
  return target.startsWith("/") || ups >= path.split("/").length || parts.slice(0, ups).some((part) => part !== "..");
}

async function makeLink(root: CheckedFolder, path: string, target: string): Promise<void> {
  await using folder = await root.openFolder(posix.dirname(path));
  await folder.at(temporaryName(), async (temporary) => {
    await symlink(bytesOfName(target), temporary);
    try {
      await folder.atBytes(posix.basename(path), (local) => rename(temporary, local));
    } finally {
      await rm(temporary, { force: true });
    }
  });
}

/** A file gets its name when it is complete. Renaming replaces a link, and does not follow it. It closes `folder`. */
async function openFile(entry: FileEntry, folder: CheckedFolder, name: string, mode: number): Promise<ArrivingFile> {
  await using opening = new AsyncDisposableStack();
  opening.use(folder);
  const existing: Stats | undefined = await folder.atBytes(name, (path) => lstat(path)).catch(() => undefined);
  if (existing !== undefined && !existing.isFile() && !existing.isSymbolicLink())
    throw new Error("a folder, a device, a pipe or a socket has its name");
  const temporary = temporaryName();
  const handle = opening.use(await folder.at(temporary, (path) => open(path, "wx", mode)));
  opening.defer(() => folder.remove(temporary));
  if (existing?.isFile() === true) await copyAttributes(folder.openFile(name), handle);
  const opened = opening.move();
  return {
    path: entry.path,
    write: (data) => handle.writeFile(data),
    async finish() {
      if (existing?.isFile() === true) {
        // As with cp, a file that is replaced keeps its permissions. Only root can keep another user as its owner.
        await succeeds(handle.chown(existing.uid, existing.gid));
        await handle.chmod(existing.mode & PERMISSIONS);
      }
      if (entry.modifyTime !== undefined) await handle.utimes(new Date(), timestampDate(entry.modifyTime));
      await handle.close();
      await folder.at(temporary, (from) => folder.atBytes(name, (to) => rename(from, to)));
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

function temporaryName(): string {
  return `.blixard-${randomUUID()}`;
}

function cannotWrite(target: string, cause: unknown): Error {
  if (cause instanceof OutputClosedError || cause instanceof BlixardError) return cause;
  return new BlixardError("FILE_UNUSABLE", `cannot copy to ${target}`, {
    cause,
    hint: "Check the path, its permissions and the free space.",
  });
}
