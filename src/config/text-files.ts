/** Reads files of a configuration, with limits on size and time, and interruptible by a signal. */
import { isUtf8 } from "node:buffer";
import { closeSync, constants, fstatSync, openSync, readSync } from "node:fs";
import { open, readlink, type FileHandle } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { isCompressed } from "#model/vm/cloud-init.ts";

/** Maximum size of a configuration file. */
export const MAXIMUM_CONFIG_BYTES = 1024 * 1024;
/** Maximum size of a file for `${file:…}`. */
export const MAXIMUM_SUBSTITUTE_BYTES = 64 * 1024;

const POLL_MS = 20;
/** Time to wait until something is written to a pipe. */
const WRITER_TIMEOUT_MS = 30_000;

export interface ReadTextOptions {
  /** Description of the expected file: `a TOML file`. */
  readonly expected: string;
  /** Aborts reading, even while waiting for a pipe. */
  readonly signal?: AbortSignal | undefined;
}

/** Reads a file or pipe of at most 1 MiB. @throws BlixardError CONFIG_UNREADABLE; the signal's reason */
export async function readTextFile(path: string, { expected, signal }: ReadTextOptions): Promise<string> {
  const hint = `Give ${expected}.`;
  const bytes = await readBytes(path, signal);
  if (bytes === undefined) {
    const mebibytes = MAXIMUM_CONFIG_BYTES / 1024 / 1024;
    throw new BlixardError("CONFIG_UNREADABLE", `${path} is larger than ${mebibytes} MiB`, { hint });
  }
  return decodeText(bytes, path, expected);
}

/** Drops a byte order mark. @throws BlixardError CONFIG_UNREADABLE */
export function decodeText(bytes: Buffer, name: string, expected: string): string {
  if (isUtf8(bytes)) return new TextDecoder().decode(bytes);
  const hint = `Give ${expected}, and save it as UTF-8.`;
  throw new BlixardError("CONFIG_UNREADABLE", `${name} ${describeEncoding(bytes)}`, { hint });
}

function describeEncoding(bytes: Buffer): string {
  if (["fffe", "feff"].includes(bytes.toString("hex", 0, 2))) return "is UTF-16, not UTF-8 text";
  const lines = bytes.toString("latin1").split("\n");
  return `is not UTF-8 text in line ${lines.findIndex((line) => !isUtf8(Buffer.from(line, "latin1"))) + 1}`;
}

/** Undefined if it is too long. */
async function readBytes(path: string, signal: AbortSignal | undefined): Promise<Buffer | undefined> {
  try {
    // Without O_NONBLOCK, opening a FIFO would block a thread (and the process) until someone writes.
    await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const buffer = Buffer.alloc(MAXIMUM_CONFIG_BYTES + 1);
    const isPipe = (await file.stat()).isFIFO();
    const isNamed = isPipe && (await hasName(file, path));
    let length = 0;
    while (length <= MAXIMUM_CONFIG_BYTES) {
      const bytesRead = isPipe
        ? await readWhenReady(file, buffer, length, { isNamed, signal })
        : (await file.read(buffer, length, buffer.length - length, null)).bytesRead;
      if (bytesRead === 0) return buffer.subarray(0, length);
      length += bytesRead;
    }
    return undefined;
  } catch (error) {
    signal?.throwIfAborted();
    throw unreadable(path, error);
  }
}

/** Pipes between processes, also `<(…)`, have no name, so nobody else can write to them later. */
async function hasName(pipe: FileHandle, path: string): Promise<boolean> {
  if (process.platform !== "linux") return !path.startsWith("/dev/");
  return !(await readlink(`/proc/self/fd/${pipe.fd}`)).startsWith("pipe:");
}

/** Returns 0 at the end of the input. */
async function readWhenReady(
  file: FileHandle,
  buffer: Buffer,
  length: number,
  { isNamed, signal }: { readonly isNamed: boolean; readonly signal: AbortSignal | undefined },
): Promise<number> {
  for (let waitedMs = 0; waitedMs < WRITER_TIMEOUT_MS; waitedMs += POLL_MS) {
    try {
      const { bytesRead } = await file.read(buffer, length, buffer.length - length, null);
      // Otherwise, nobody has opened the other end of the pipe yet.
      if (bytesRead > 0 || length > 0 || !isNamed) return bytesRead;
    } catch (error) {
      if (systemCodeOf(error) !== "EAGAIN") throw error;
    }
    await delay(POLL_MS, undefined, signal === undefined ? {} : { signal });
  }
  throw new Error(`nothing was written to it for ${WRITER_TIMEOUT_MS / 1000} seconds`);
}

/**
 * Reads the text for `${file:…}`: a regular file of at most 64 KiB, without the final newline.
 * @throws Error with the reason
 */
export function readSubstitute(path: string): string {
  return textOf(readRegularFile(path, MAXIMUM_SUBSTITUTE_BYTES));
}

/** Like `readSubstitute`, but returns a file with gzip in base64, as the API takes compressed user data. */
export function readSubstituteOrGzip(path: string): string {
  return textOrGzipOf(readRegularFile(path, MAXIMUM_SUBSTITUTE_BYTES));
}

function textOf(bytes: Buffer): string {
  return decodeText(bytes, "it", "a text file").replace(/\r?\n$/, "");
}

function textOrGzipOf(bytes: Buffer): string {
  const base64 = bytes.toString("base64");
  return isCompressed(base64) ? base64 : textOf(bytes);
}

/** Returns why a file cannot contain certificates or keys. Undefined if it can. */
export function pemProblem(path: string): string | undefined {
  try {
    return textOf(readRegularFile(path, MAXIMUM_CONFIG_BYTES)).includes("-----BEGIN ")
      ? undefined
      : `${path} holds neither certificates nor keys in PEM`;
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return `${path} does not exist`;
    return `${path} cannot be read: ${error instanceof Error ? error.message : String(error)}`;
  }
}

/**
 * Reads a file, a pipe or the standard input (`-`) of at most 64 KiB, without the final newline. Blocks the process until
 * everything is written, so it is for commands only. It returns gzip in base64.
 * @throws Error with the reason
 */
export function readInput(path: string): string {
  const descriptor = path === "-" ? openStandardInput() : openSync(path, constants.O_RDONLY);
  return textOrGzipOf(readDescriptor(descriptor, MAXIMUM_SUBSTITUTE_BYTES));
}

/** Reads a file or a pipe of at most 1 MiB. It blocks the process like `readInput`. @throws Error with the reason */
export function readSmallText(path: string): string {
  return decodeText(readDescriptor(openSync(path, constants.O_RDONLY), MAXIMUM_CONFIG_BYTES), "it", "a text file");
}

/** Opened again, because others may have made it non-blocking. */
function openStandardInput(): number {
  if (process.platform === "win32") return 0;
  try {
    return openSync("/dev/stdin", constants.O_RDONLY);
  } catch (error) {
    // Programs in Node.js, among others, pass a socket, which has no name.
    if (systemCodeOf(error) === "ENXIO") return 0;
    throw error;
  }
}

/** @throws Error with the reason */
function readRegularFile(path: string, maximumBytes: number): Buffer {
  const descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  if (fstatSync(descriptor).isFile()) return readDescriptor(descriptor, maximumBytes);
  closeSync(descriptor);
  throw new Error("it is not a regular file");
}

/** Closes it, too. @throws Error with the reason */
function readDescriptor(descriptor: number, maximumBytes: number): Buffer {
  try {
    const buffer = Buffer.alloc(maximumBytes + 1);
    let length = 0;
    for (let bytesRead = -1; bytesRead !== 0 && length < buffer.length; length += bytesRead)
      bytesRead = readSync(descriptor, buffer, length, buffer.length - length, null);
    if (length > maximumBytes) throw new Error(`it is larger than ${maximumBytes / 1024} KiB`);
    return buffer.subarray(0, length);
  } finally {
    closeSync(descriptor);
  }
}

function unreadable(path: string, cause: unknown): BlixardError {
  const missing = systemCodeOf(cause) === "ENOENT";
  return new BlixardError("CONFIG_UNREADABLE", missing ? `there is no file ${path}` : `${path} cannot be read`, {
    cause,
    hint: "Check the path and its permissions.",
  });
}
