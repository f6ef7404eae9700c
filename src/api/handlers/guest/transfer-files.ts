/**
 * Reads and writes files in a guest of this node. This node walks the directories, so a far caller does not wait for a
 * round trip for each file. A hostile guest can invent directories without end, so those that wait are limited.
 */
import { posix } from "node:path";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { Guests } from "#agent/machines.ts";
import { BlixardError } from "#base/errors.ts";
import {
  type FileEntry,
  FileKind,
  type ReadFilesRequest,
  type ReadFilesResponse,
  ReadFilesResponseSchema,
  type WriteFilesRequest,
  type WriteFilesResponse,
  WriteFilesResponseSchema,
} from "#gen/api/blixard/v1/guest_pb.ts";
import { invalid } from "#model/names.ts";
import { isPathBelow, MAXIMUM_GUEST_PATH_BYTES, parseGuestPath, parseGuestUser } from "#model/vm/guest-command.ts";
import type { GuestFileInfo, GuestFiles } from "#runtime/guest-channel.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { namesFromWire, namesToWire } from "#wire/file-entry.ts";
import { limitData, outOfOrder, readStart } from "../streamed-requests.ts";
import { parseProgramName } from "#model/program-names.ts";

const MAXIMUM_DEPTH = 256;
/** Linux has the same limit. */
const MAXIMUM_LINKS = 40;
/** This limits the memory for the directories that were found, but not entered yet. */
const MAXIMUM_WAITING_BYTES = 16 * 2 ** 20;
const DIRECTORY_OVERHEAD_BYTES = 128;
/** The end of the year 9999, as for a Timestamp. */
const MAXIMUM_TIME_MS = 253_402_300_799_000;
const MAXIMUM_MODE = 0o7777;
const MAXIMUM_FAILURES = 256;
const NOT_UTF8 = "its name or its link is not UTF-8; `blixard vm cp` copies it";
const kinds = { file: FileKind.FILE, directory: FileKind.DIRECTORY, link: FileKind.LINK, other: FileKind.OTHER };
const writableKinds = new Set<FileKind>([FileKind.UNSPECIFIED, FileKind.FILE, FileKind.DIRECTORY, FileKind.LINK]);

interface Found {
  /** This path is relative to the path of the call. */
  readonly path: string;
  readonly info: GuestFileInfo;
  readonly depth: number;
}

export async function* readFiles(
  guests: Guests,
  request: ReadFilesRequest,
  signal: AbortSignal,
): AsyncGenerator<ReadFilesResponse> {
  const root = parseGuestPath(request.path, "path");
  const files = filesOf(guests, request);
  const maximumDepth = Math.min(request.depth ?? MAXIMUM_DEPTH, MAXIMUM_DEPTH);
  const waiting: Found[] = [{ path: "", info: await followLinks(files, root, signal), depth: 0 }];
  let waitingBytes = DIRECTORY_OVERHEAD_BYTES;

  async function* readChildren({ path: parent, depth }: Found): AsyncGenerator<ReadFilesResponse> {
    for await (const { name, ...info } of files.list(below(root, parent), signal)) {
      const found = { path: parent === "" ? name : `${parent}/${name}`, info, depth: depth + 1 };
      const isUnderstood = request.rawNames || `${name}/${info.target}`.isWellFormed();
      const problem = isUnderstood ? info.problem : NOT_UTF8;
      if (problem !== undefined && !request.withoutContent) {
        yield respond({ case: "failure", value: failureOf(found.path, problem) });
        continue;
      }
      if (info.kind !== "directory" || found.depth === maximumDepth) {
        yield* readEntry(found);
        continue;
      }
      waitingBytes += found.path.length + DIRECTORY_OVERHEAD_BYTES;
      if (waitingBytes > MAXIMUM_WAITING_BYTES) throw tooManyDirectories(root);
      waiting.push(found);
    }
  }

  async function* readEntry(found: Found): AsyncGenerator<ReadFilesResponse> {
    const { path, info, depth } = found;
    yield respond({ case: "entry", value: entryOf(found) });
    try {
      if (info.kind === "file" && !request.withoutContent) {
        for await (const value of files.read(below(root, path), signal)) yield respond({ case: "data", value });
      } else if (info.kind === "directory" && depth !== request.depth) {
        if (depth === MAXIMUM_DEPTH)
          throw new BlixardError("GUEST_REQUEST_FAILED", "the directory is nested too deeply");
        yield* readChildren(found);
      }
    } catch (error) {
      if (path === "" || !isAboutOneFile(error)) throw error;
      yield respond({ case: "failure", value: failureOf(path, error.message) });
    }
  }

  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    waitingBytes -= next.path.length + DIRECTORY_OVERHEAD_BYTES;
    yield* readEntry(next);
  }
}

export async function writeFiles(
  guests: Guests,
  requests: AsyncIterable<WriteFilesRequest>,
  signal: AbortSignal,
): Promise<WriteFilesResponse> {
  const { start, rest } = await readStart(requests);
  const root = parseGuestPath(start.path, "path");
  const files = filesOf(guests, start);
  const failures: { path: string; message: string }[] = [];
  if (start.createParents) await files.makeDirectory(posix.dirname(root), 0o755, signal);
  for await (const { message } of rest) {
    if (message.case !== "entry") throw outOfOrder("a message is not the entry that is expected");
    const entry = { ...message.value, ...namesFromWire(message.value) };
    const { kind, mode, target, modifyTime } = entry;
    const path = parseGuestPath(below(root, parseEntry(entry)), "entry.path");
    let unread: AsyncIterable<Uint8Array> | undefined;
    try {
      if (kind === FileKind.DIRECTORY) await files.makeDirectory(path, mode ?? 0o755, signal);
      else if (kind === FileKind.LINK) await files.makeLink(path, parseGuestPath(target, "entry.target"), signal);
      else {
        const modifiedTimeMs = modifyTime && limitTime(timestampMs(modifyTime));
        const content = contentOf(rest);
        // A write that fails must not close the content, because the next entry comes after its rest.
        const lent = { [Symbol.asyncIterator]: () => ({ next: () => content.next() }) };
        unread = content;
        await files.write(path, lent, { mode, keepsMode: start.keepModes, modifiedTimeMs }, signal);
      }
    } catch (error) {
      if (error instanceof FileCancelled) continue;
      if (!start.keepGoing || path === root || !isAboutOneFile(error) || failures.length === MAXIMUM_FAILURES)
        throw error;
      failures.push(failureOf(entry.path, error.message));
      await skip(unread ?? [], signal);
    }
  }
  return create(WriteFilesResponseSchema, { failures });
}

/** The caller knows why, so this is not a failure of the call. */
class FileCancelled extends Error {}

async function skip(content: AsyncIterable<Uint8Array> | readonly never[], signal: AbortSignal): Promise<void> {
  try {
    for await (const _ of content) signal.throwIfAborted();
  } catch (error) {
    if (!(error instanceof FileCancelled)) throw error;
  }
}

/** A stream that just ends may come from a caller that has failed, and must not replace the file. */
async function* contentOf(requests: AsyncIterable<WriteFilesRequest>): AsyncGenerator<Uint8Array> {
  for await (const { message } of requests) {
    if (message.case === "endOfFile") return;
    if (message.case === "cancelFile") throw new FileCancelled();
    if (message.case !== "data") break;
    yield limitData(message.value, "data");
  }
  throw outOfOrder("the content of a file is not followed by `end_of_file`");
}

/** Returns its path. */
function parseEntry({ path, kind, mode = 0 }: FileEntry): string {
  if (path !== "" && !isPathBelow(path)) {
    throw invalid("entry.path", "the path is not below that of the call", 'Use a relative path without "." and "..".');
  }
  if (!writableKinds.has(kind)) {
    throw invalid("entry.kind", "this kind of file cannot be written", "Write files, directories and links.");
  }
  if (mode > MAXIMUM_MODE) throw invalid("entry.mode", "the mode is not valid", "Use permission bits, such as 0o644.");
  return path;
}

async function followLinks(files: GuestFiles, first: string, signal: AbortSignal): Promise<GuestFileInfo> {
  let path = first;
  for (let links = 0; links <= MAXIMUM_LINKS && path.length <= MAXIMUM_GUEST_PATH_BYTES; links++) {
    const info = await files.stat(path, signal);
    if (info.kind !== "link" || info.target === undefined) return info;
    // `join` would remove ".." without knowing the links before it.
    path = info.target.startsWith("/") ? info.target : below(posix.dirname(path), info.target);
  }
  throw new BlixardError("GUEST_REQUEST_FAILED", `${first} leads through too many links`, { hint: "Check the path." });
}

function below(root: string, path: string): string {
  return path === "" ? root : `${root.replace(/\/$/, "")}/${path}`;
}

function entryOf({ path, info: { kind, mode, sizeBytes, modifiedTimeMs, target = "" } }: Found) {
  const modifyTime = timeToMessage(limitTime(modifiedTimeMs));
  const size = BigInt(Math.min(Math.max(0, sizeBytes), Number.MAX_SAFE_INTEGER));
  return {
    ...namesToWire({ path, target }),
    kind: kinds[kind],
    mode: mode & MAXIMUM_MODE,
    sizeBytes: size,
    modifyTime,
  };
}

function failureOf(path: string, message: string): { path: string; message: string } {
  return { path: path.toWellFormed(), message };
}

function limitTime(timeMs: number): number {
  return Math.min(Math.max(0, timeMs), MAXIMUM_TIME_MS);
}

function respond(event: NonNullable<MessageInitShape<typeof ReadFilesResponseSchema>["event"]>): ReadFilesResponse {
  return create(ReadFilesResponseSchema, { event });
}

function isAboutOneFile(error: unknown): error is BlixardError {
  return error instanceof BlixardError && ["GUEST_FILE_NOT_FOUND", "GUEST_REQUEST_FAILED"].includes(error.code);
}

function tooManyDirectories(root: string): BlixardError {
  return new BlixardError("REQUEST_TOO_LARGE", `${root} has too many directories side by side`, {
    hint: "Read it in parts, or pack it in the guest with tar.",
  });
}

function filesOf(guests: Guests, { vm, user, program }: Pick<ReadFilesRequest, "vm" | "user" | "program">) {
  return guests.files(vm, parseGuestUser(user, "user"), parseProgramName(program, "program"));
}
