/**
 * A client of the network block device protocol, for QEMU's servers. Source: `doc/proto.md` of the NBD project.
 *
 * It uses the fixed newstyle handshake and structured replies. Any number of requests may be in flight. A guest may have
 * taken over the server, so every length is checked. It has no deadlines: destroy the connection to end all requests.
 */
import type { Duplex } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { type ByteReader, createByteReader } from "./byte-reader.ts";

/** Requests reject with BlixardError DISK_FULL, or HYPERVISOR_FAILED. Disposing of it closes the connection. */
export interface NbdClient extends Disposable {
  readonly sizeBytes: number;
  /** Reads at most 32 MiB. */
  read(offset: number, length: number): Promise<Buffer>;
  /** Writes at most 32 MiB. */
  write(offset: number, data: Uint8Array): Promise<void>;
  writeZeros(offset: number, length: number): Promise<void>;
  flush(): Promise<void>;
  /**
   * The ranges in which a context has one of these flags, in order and merged. Ranges are requested as they are needed.
   * @param context one of those that were given to `connectNbd`
   * @param wanted decides from the flags of an extent
   */
  ranges(context: string, wanted: (flags: number) => boolean): AsyncGenerator<ByteRange, void>;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

export const ALLOCATION = "base:allocation";
/** Returns whether an extent of `ALLOCATION` may contain something other than zeros. */
export const hasData = (flags: number): boolean => (flags & 2) === 0;
export const bitmapContext = (bitmap: string): string => `qemu:dirty-bitmap:${bitmap}`;
/** Returns whether an extent of a `bitmapContext` has changed. */
export const isDirty = (flags: number): boolean => (flags & 1) !== 0;

const GREETING = "NBDMAGICIHAVEOPT";
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 };
const OPTION_REPLY = { ack: 1, info: 3, metaContext: 4, firstError: 2 ** 31 };
const COMMAND = { read: 0, write: 1, flush: 3, writeZeros: 6, blockStatus: 7 };
const MAGIC = { request: 0x25609513, simpleReply: 0x67446698, structuredReply: 0x668e33ef };
const CHUNK = { none: 0, data: 1, hole: 2, blockStatus: 5, firstError: 2 ** 15 };
const FIXED_NEWSTYLE = 1;
const LAST_CHUNK = 1;
const IO_ERROR = 5;
const NO_SPACE = 28;
const MAXIMUM_OPTION_BYTES = 2 ** 16;
const MAXIMUM_PAYLOAD_BYTES = 2 ** 25 + 8;
const STATUS_WINDOW_BYTES = 2 ** 30;

interface Request {
  readonly onChunk: ((type: number, payload: Buffer) => void) | undefined;
  readonly result: PromiseWithResolvers<void>;
  failure?: BlixardError;
}

/**
 * @param connection nothing must have been read from it. It is destroyed if this fails
 * @param contexts for `ranges`. The server must have all of them
 * @param isGreeted the handshake has begun, for example to start TLS
 * @throws BlixardError HYPERVISOR_FAILED
 */
export async function connectNbd(
  connection: Duplex,
  exportName: string,
  contexts: readonly string[] = [],
  { isGreeted = false } = {},
): Promise<NbdClient> {
  const reader = createByteReader(connection);
  const { sizeBytes, contextIds } = await (isGreeted ? Promise.resolve() : greet(connection, reader))
    .then(() => negotiate(connection, reader, exportName, contexts))
    .catch((error) => {
      connection.destroy();
      throw failed(error);
    });
  const send = createSender(connection, reader);

  async function extentsAt(offset: number, context: string): Promise<Buffer> {
    let extents: Buffer = Buffer.alloc(0);
    await send(COMMAND.blockStatus, offset, Math.min(STATUS_WINDOW_BYTES, sizeBytes - offset), (type, payload) => {
      if (type === CHUNK.blockStatus && payload.readUInt32BE(0) === contextIds.get(context))
        extents = payload.subarray(4);
    });
    if (extents.length < 8 || extents.readUInt32BE(0) === 0) throw failed(new Error(`no status for ${context}`));
    return extents;
  }

  return {
    sizeBytes,
    async read(offset, length) {
      const pieces: ReadPiece[] = [];
      let receivedBytes = 0;
      await send(COMMAND.read, offset, length, (type, payload) => {
        const piece = parsePiece(type, payload, offset);
        receivedBytes += piece.length;
        if (piece.length === 0 || receivedBytes > length) throw new Error("a reply has the wrong length");
        pieces.push(piece);
      });
      return assemble(pieces, length);
    },
    write: (offset, data) => send(COMMAND.write, offset, data),
    writeZeros: (offset, length) => send(COMMAND.writeZeros, offset, length),
    flush: () => send(COMMAND.flush, 0, 0),
    async *ranges(context, wanted) {
      let start: number | undefined;
      for (let offset = 0; offset < sizeBytes;) {
        const extents = await extentsAt(offset, context);
        for (let at = 0; at + 8 <= extents.length && offset < sizeBytes; at += 8) {
          if (wanted(extents.readUInt32BE(at + 4))) start ??= offset;
          else if (start !== undefined) {
            yield { offset: start, length: offset - start };
            start = undefined;
          }
          offset += extents.readUInt32BE(at);
        }
      }
      if (start !== undefined) yield { offset: start, length: sizeBytes - start };
    },
    [Symbol.dispose]: () => void connection.destroy(),
  };
}

async function greet(connection: Duplex, reader: ByteReader): Promise<void> {
  if ((await reader.read(18)).toString("latin1", 0, 16) !== GREETING) throw new Error("it is not an NBD server");
  connection.write(uint32(FIXED_NEWSTYLE));
}

async function negotiate(connection: Duplex, reader: ByteReader, exportName: string, contexts: readonly string[]) {
  async function ask(option: number, fields: readonly Buffer[], onReply?: (type: number, data: Buffer) => void) {
    connection.write(Buffer.concat([Buffer.from(GREETING.slice(8)), uint32(option), counted(Buffer.concat(fields))]));
    for (;;) {
      const header = await reader.read(20);
      const type = header.readUInt32BE(12);
      const length = header.readUInt32BE(16);
      if (length > MAXIMUM_OPTION_BYTES) throw new Error("a reply is too long");
      const data = await reader.read(length);
      if (type >= OPTION_REPLY.firstError) throw new Error(`it refused: ${textOf(data)}`);
      if (type === OPTION_REPLY.ack) return;
      onReply?.(type, data);
    }
  }

  const name = counted(Buffer.from(exportName));
  const contextIds = new Map<string, number>();
  let sizeBytes = Number.NaN;
  await ask(OPTION.structuredReply, []);
  const queries = contexts.map((context) => counted(Buffer.from(context)));
  await ask(OPTION.setMetaContext, [name, uint32(queries.length), ...queries], (type, data) => {
    const context = data.toString("utf8", 4);
    if (type === OPTION_REPLY.metaContext && contexts.includes(context)) contextIds.set(context, data.readUInt32BE(0));
  });
  await ask(OPTION.go, [name, Buffer.alloc(2)], (type, data) => {
    if (type === OPTION_REPLY.info && data.readUInt16BE(0) === 0) sizeBytes = Number(data.readBigUInt64BE(2));
  });
  const missing = contexts.find((context) => !contextIds.has(context));
  if (missing !== undefined) throw new Error(`it does not have ${missing}`);
  if (!Number.isSafeInteger(sizeBytes)) throw new Error("it did not say the size of the disk");
  return { sizeBytes, contextIds };
}

/** The function sends a request with a length or with data, and resolves with the end of its reply. */
function createSender(connection: Duplex, reader: ByteReader) {
  const requests = new Map<bigint, Request>();
  let nextCookie = 0n;
  let closed: BlixardError | undefined;

  async function receive(): Promise<void> {
    const header = await reader.read(16);
    const cookie = header.readBigUInt64BE(8);
    const request = requests.get(cookie);
    if (request === undefined) throw new Error("a reply belongs to no request");
    if (header.readUInt32BE(0) === MAGIC.simpleReply) {
      if (header.readUInt32BE(4) !== 0) request.failure = refused(header.readUInt32BE(4), "");
    } else {
      const length = (await reader.read(4)).readUInt32BE(0);
      if (header.readUInt32BE(0) !== MAGIC.structuredReply || length > MAXIMUM_PAYLOAD_BYTES) {
        throw new Error("a reply is invalid");
      }
      const type = header.readUInt16BE(6);
      const payload = await reader.read(length);
      if (type >= CHUNK.firstError) {
        request.failure ??= refused(payload.readUInt32BE(0), textOf(payload.subarray(6, 6 + payload.readUInt16BE(4))));
      } else if (type !== CHUNK.none) request.onChunk?.(type, payload);
      if ((header.readUInt16BE(4) & LAST_CHUNK) === 0) return;
    }
    requests.delete(cookie);
    if (request.failure === undefined) request.result.resolve();
    else request.result.reject(request.failure);
  }

  async function receiveAll(): Promise<void> {
    for (;;) await receive();
  }

  receiveAll().catch((error: unknown) => {
    closed = failed(error);
    connection.destroy();
    for (const { result } of requests.values()) result.reject(closed);
  });

  return (
    command: number,
    offset: number,
    content: number | Uint8Array,
    onChunk?: Request["onChunk"],
  ): Promise<void> => {
    if (closed !== undefined) return Promise.reject(closed);
    const cookie = nextCookie++;
    const header = Buffer.alloc(28);
    header.writeUInt32BE(MAGIC.request, 0);
    header.writeUInt16BE(command, 6);
    header.writeBigUInt64BE(cookie, 8);
    header.writeBigUInt64BE(BigInt(offset), 16);
    header.writeUInt32BE(typeof content === "number" ? content : content.length, 24);
    const result = Promise.withResolvers<void>();
    requests.set(cookie, { onChunk, result });
    connection.write(header);
    if (typeof content !== "number") connection.write(content);
    return result.promise;
  };
}

/** `offset` counts from the beginning of the request. Without data, it is zeros. */
interface ReadPiece extends ByteRange {
  readonly data?: Buffer;
}

function parsePiece(type: number, payload: Buffer, requestOffset: number): ReadPiece {
  const offset = Number(payload.readBigUInt64BE(0)) - requestOffset;
  if (type === CHUNK.hole) return { offset, length: payload.readUInt32BE(8) };
  if (type === CHUNK.data) return { offset, length: payload.length - 8, data: payload.subarray(8) };
  throw new Error("a reply has the wrong type");
}

function assemble(pieces: readonly ReadPiece[], length: number): Buffer {
  const sorted = pieces.toSorted((left, right) => left.offset - right.offset);
  const end = sorted.reduce((at, piece) => (piece.offset === at ? at + piece.length : Number.NaN), 0);
  if (end !== length) throw failed(new Error("a reply is incomplete"));
  const buffers = sorted.map((piece) => piece.data ?? Buffer.alloc(piece.length));
  return buffers.length === 1 && buffers[0] !== undefined ? buffers[0] : Buffer.concat(buffers);
}

function uint32(value: number): Buffer {
  const buffer = Buffer.alloc(4);
  buffer.writeUInt32BE(value);
  return buffer;
}

function counted(data: Buffer): Buffer {
  return Buffer.concat([uint32(data.length), data]);
}

function textOf(data: Buffer): string {
  return data.toString("utf8", 0, 200).replaceAll(/\p{C}/gu, " ");
}

function refused(errorNumber: number, message: string): BlixardError {
  if (errorNumber === NO_SPACE) return new BlixardError("DISK_FULL", "there is no space left for the disk");
  const text = `error ${errorNumber} ${message}`.trim();
  return errorNumber === IO_ERROR ? ioError(text) : failed(new Error(text));
}

class DriveError extends Error {}

/** The server is well, but its drive has failed this request. */
export function ioError(text: string): BlixardError {
  return failed(new DriveError(text));
}

export function isIoError(error: unknown): boolean {
  return error instanceof BlixardError && error.cause instanceof DriveError;
}

function failed(cause: unknown): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", "a request to the server of a disk failed", { cause });
}
