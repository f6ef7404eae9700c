/**
 * Writes to a path that the user has named, with the result of cp: links are followed, devices and pipes stay, and a file
 * keeps its other names, its owner and its mode. Unlike with cp, a plain file changes only when its content is complete.
 *
 * Connections break more often than disks, and cp would leave half a file. `guest/agent/files.c` does the same in a
 * guest.
 */
import { randomUUID } from "node:crypto";
import { constants, fstatSync, type Stats } from "node:fs";
import { access, type FileHandle, lstat, open, realpath, rename, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { isatty } from "node:tty";
import { BlixardError } from "#base/errors.ts";
import { isDiskFull, systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import type { OutputStream } from "../io.ts";
import { usageError } from "../usage-error.ts";
import { copyAttributes } from "./copy-attributes.ts";

/** Disposing of it before `finish` leaves no file behind. */
export interface OutputFile extends AsyncDisposable {
  write(data: Uint8Array): Promise<void>;
  finish(): Promise<void>;
}

export interface OutputOptions {
  readonly stdout: OutputStream;
  /** A new file gets this mode. */
  readonly mode: number;
  readonly modifiedTime?: Date | undefined;
  /** No terminal gets the content, and a file that others could read is replaced with a new one. */
  readonly isSecret?: boolean;
  /** It ends the wait for the reader of a named pipe. */
  readonly signal?: AbortSignal | undefined;
}

const READER_POLL_MS = 20;
const PERMISSIONS = 0o777;
const OTHERS = 0o077;
/** The caller has opened these files, and would not see one that takes their name. */
const DESCRIPTOR = /^\/(dev\/(stderr|fd\/\d+)|proc\/\w+\/fd\/\d+)$/;

/** A command must print nothing else then. */
export async function isStandardOutput(path: string): Promise<boolean> {
  if (path === "/dev/stdout") return true;
  const [named, own] = [await stat(path).catch(() => undefined), fstatSync(1)];
  return named?.dev === own.dev && named.ino === own.ino;
}

/** @throws BlixardError FILE_UNUSABLE, USAGE; the error of a full disk */
export async function openOutputFile(path: string, options: OutputOptions): Promise<OutputFile> {
  // Opening it again would fail for a socket, and would empty a file to which the shell appends.
  if (await isStandardOutput(path)) return openStandardOutput(options);
  try {
    return await openPath(path, options);
  } catch (cause) {
    if (cause instanceof BlixardError || isDiskFull(cause)) throw cause;
    const hint = (await succeeds(lstat(path)))
      ? "Check that it is a file to which you may write."
      : `Check that ${dirname(resolve(path))} is a folder to which you may write.`;
    throw new BlixardError("FILE_UNUSABLE", `${path} cannot be written`, { cause, hint });
  }
}

function openStandardOutput({ stdout, isSecret = false }: OutputOptions): OutputFile {
  if (isSecret && stdout.isTerminal) refuseTerminal();
  const keepOpen = (): Promise<void> => Promise.resolve();
  return { write: (data) => stdout.write(data), finish: keepOpen, [Symbol.asyncDispose]: keepOpen };
}

async function openPath(path: string, options: OutputOptions): Promise<OutputFile> {
  const existing = await unlessMissing(stat(path));
  if (existing === undefined) {
    if (!(await succeeds(lstat(path)))) return openBeside(path, undefined, options);
    throw new BlixardError("FILE_UNUSABLE", `${path} is a link to a file that does not exist`, {
      hint: "Write to the link's target, or remove the link.",
    });
  }
  if (DESCRIPTOR.test(path)) return openDirectly(path, options);
  const isForeign = existing.uid !== process.getuid?.();
  if (options.isSecret === true && existing.isFIFO() && isForeign)
    usageError(`the pipe ${path} belongs to another user, so it gets no private keys`, "Use a pipe of your own.");
  await using _held = existing.isFIFO() ? await waitForReader(path, options.signal) : undefined;
  if (!existing.isFile()) return await openDirectly(path, options);
  const real = await realpath(path);
  await access(real, constants.W_OK);
  if (options.isSecret === true && (isForeign || (existing.mode & OTHERS) !== 0))
    return openBeside(real, undefined, options);
  return openBeside(real, existing, options).catch((error: unknown) => {
    if (isDiskFull(error)) throw error;
    // The folder takes no new files, as in /proc.
    return openBeside(real, existing, options, tmpdir());
  });
}

/** A plain `open` would block a thread, and the process could not end until somebody reads. */
async function waitForReader(path: string, signal: AbortSignal | undefined): Promise<FileHandle> {
  for (;;) {
    try {
      return await open(path, constants.O_WRONLY | constants.O_NONBLOCK);
    } catch (error) {
      if (systemCodeOf(error) !== "ENXIO") throw error;
    }
    await delay(READER_POLL_MS, undefined, { signal });
  }
}

async function openDirectly(path: string, { isSecret = false }: OutputOptions): Promise<OutputFile> {
  const file = await open(path, "w");
  const close = (): Promise<void> => file.close();
  if (isSecret && isatty(file.fd)) await close().then(refuseTerminal);
  return { write: (data) => file.writeFile(data), finish: close, [Symbol.asyncDispose]: close };
}

/** @param folder the content arrives there */
async function openBeside(
  path: string,
  existing: Stats | undefined,
  options: OutputOptions,
  folder = dirname(path),
): Promise<OutputFile> {
  // Several machines may write to the same shared folder at the same time.
  const temporary = join(await realpath(folder), `.blixard-${randomUUID()}`);
  const file = await open(temporary, "wx+", existing === undefined ? options.mode : 0o600);
  if (existing !== undefined) await copyAttributes(open(path, constants.O_RDONLY | constants.O_NOFOLLOW), file);

  async function complete(handle: FileHandle): Promise<void> {
    // Only the owner may set the time, although others may write.
    if (options.modifiedTime !== undefined) await succeeds(handle.utimes(new Date(), options.modifiedTime));
    await handle.sync();
  }

  /** It fails for an owner that only root can set, and for a mount point. */
  async function replace({ uid, gid, mode }: Stats): Promise<void> {
    await file.chown(uid, gid);
    await file.chmod(mode & PERMISSIONS);
    await rename(temporary, path);
  }

  return {
    // `write` could write less without an error when the disk is nearly full.
    write: (data) => file.writeFile(data),
    async finish() {
      await complete(file);
      if (existing === undefined) return rename(temporary, path);
      if (existing.nlink === 1 && folder === dirname(path) && (await succeeds(replace(existing)))) return;
      await using target = await open(path, constants.O_WRONLY | constants.O_TRUNC | constants.O_NOFOLLOW);
      for await (const piece of file.createReadStream({ start: 0, autoClose: false }))
        await target.writeFile(piece as Buffer);
      // Files in /proc cannot be synced.
      await complete(target).catch((error: unknown) =>
        systemCodeOf(error) === "EINVAL" ? undefined : Promise.reject(error),
      );
    },
    async [Symbol.asyncDispose]() {
      await using _closed = file;
      await rm(temporary, { force: true });
    },
  };
}

function refuseTerminal(): never {
  return usageError(
    "the output contains private keys, so it is not shown on a terminal",
    "Write it to a file or a pipe.",
  );
}
