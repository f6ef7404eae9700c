/** The client's files. A hostile guest can send without end, so all that is read has a limit. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { type FileEntry, FileKind, GuestService, type WriteFilesRequestSchema } from "#gen/api/blixard/v1/guest_pb.ts";
import type { VmConnection } from "./connection.ts";
import { piecesOf } from "./content.ts";
import type { Content, FileInfo, FileOptions, ReadOptions, WriteOptions } from "./types.ts";

type Request = MessageInitShape<typeof WriteFilesRequestSchema>;

const DEFAULT_FILE_BYTES = 256 * 2 ** 20;
const MAXIMUM_ENTRIES = 100_000;
const kinds: Readonly<Record<number, FileInfo["kind"]>> = {
  [FileKind.FILE]: "file",
  [FileKind.DIRECTORY]: "directory",
  [FileKind.LINK]: "link",
};

export function readFile({ connection, vm }: VmConnection, path: string, options: ReadOptions): Promise<Buffer> {
  const { user = "", maximumBytes = DEFAULT_FILE_BYTES } = options;
  return connection.once(options, async (call) => {
    const content = new LimitedBuffer(maximumBytes);
    const responses = createClient(GuestService, call.transport).readFiles({ vm, user, path, depth: 0 }, call.options);
    for await (const { event } of responses) {
      if (event.case === "entry") requireKind(path, event.value, "file");
      if (event.case === "data") content.add(event.value);
      if (content.isTruncated) throw tooLarge(`${path} has more than ${maximumBytes} bytes`, "Raise `maximumBytes`.");
    }
    return content.bytes;
  });
}

export function listFiles({ connection, vm }: VmConnection, path: string, options: FileOptions): Promise<FileInfo[]> {
  const request = { vm, user: options.user ?? "", path, depth: 1, withoutContent: true };
  return connection.once(options, async (call) => {
    const entries: FileInfo[] = [];
    for await (const { event } of createClient(GuestService, call.transport).readFiles(request, call.options)) {
      if (event.case !== "entry") continue;
      const { path: name, kind, mode = 0, sizeBytes, modifyTime } = event.value;
      const modifiedTime = modifyTime === undefined ? new Date(0) : timestampDate(modifyTime);
      if (name === "") requireKind(path, event.value, "directory");
      else entries.push({ name, kind: kinds[kind] ?? "other", mode, sizeBytes: Number(sizeBytes), modifiedTime });
      if (entries.length > MAXIMUM_ENTRIES) throw tooLarge(`${path} has too many entries`, "List it with a command.");
    }
    return entries.toSorted((one, other) => (one.name < other.name ? -1 : 1));
  });
}

export function writeFile(target: VmConnection, path: string, content: Content, options: WriteOptions): Promise<void> {
  async function* rest(): AsyncGenerator<Request> {
    for await (const value of piecesOf(content)) yield { message: { case: "data", value } };
    yield { message: { case: "endOfFile", value: true } };
  }
  return write(target, path, FileKind.FILE, rest(), options);
}

export function makeDirectory(target: VmConnection, path: string, options: WriteOptions): Promise<void> {
  return write(target, path, FileKind.DIRECTORY, [], options);
}

async function write(
  { connection, vm }: VmConnection,
  path: string,
  kind: FileKind,
  rest: AsyncIterable<Request> | Request[],
  options: WriteOptions,
): Promise<void> {
  const { user = "", mode } = options;
  async function* requests(): AsyncGenerator<Request> {
    yield { message: { case: "start", value: { vm, user, path, createParents: kind === FileKind.FILE } } };
    yield { message: { case: "entry", value: { kind, ...(mode !== undefined && { mode }) } } };
    yield* rest;
  }
  await connection.once(options, (call) =>
    createClient(GuestService, call.transport).writeFiles(requests(), call.options),
  );
}

function requireKind(path: string, { kind }: FileEntry, wanted: FileInfo["kind"]): void {
  if (kinds[kind] !== wanted) throw new BlixardError("GUEST_REQUEST_FAILED", `${path} is not a ${wanted}`);
}

function tooLarge(message: string, hint: string): BlixardError {
  return new BlixardError("REQUEST_TOO_LARGE", message, { hint });
}
