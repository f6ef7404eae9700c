/**
 * Follows both directions of an NBD connection, by which QEMU writes to a copy of a disk. QEMU completes a write of the
 * guest even if the copy refuses it, and reports that only afterwards. So a refusal must not reach QEMU: if the
 * connection breaks instead, QEMU repeats the write. Pure.
 *
 * The format: https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md
 */

export type NbdMessage =
  /** `established`: the last message of the handshake. */
  | { readonly kind: "handshake" | "established" | "partial_reply" | "refusal" }
  /** A request that is repeated on another connection has a new `handle`, and the same `content`. */
  | { readonly kind: "request"; readonly handle: bigint; readonly content: string }
  | { readonly kind: "reply"; readonly handle: bigint };

interface Frame {
  readonly message: NbdMessage;
  /** Including the header. */
  readonly bytes: number;
}

/** Returns the messages whose headers end in this part of the stream. @throws RangeError if it is not NBD */
export type NbdReader = (part: Buffer) => readonly NbdMessage[];

const MAXIMUM_HEADER_BYTES = 32;
const WRITE = 1;
const DISCONNECT = 2;
const OPTION_GO = 7;
const OPTION_DONE = 1;
const HANDSHAKE: NbdMessage = { kind: "handshake" };
const LAST_CHUNK = 1;
const ERROR_CHUNK = 0x8000;

export const readNbdClient = (): NbdReader => createReader(4, parseRequest);
export const readNbdServer = (): NbdReader => createReader(18, parseReply);

/** @param greetingBytes before the first message */
function createReader(greetingBytes: number, parse: (header: Buffer) => Frame | undefined): NbdReader {
  let skip = greetingBytes;
  let header = Buffer.alloc(0);
  return (part) => {
    const messages: NbdMessage[] = [];
    let offset = 0;
    while (offset < part.length) {
      if (skip > 0) {
        const skipped = Math.min(skip, part.length - offset);
        skip -= skipped;
        offset += skipped;
        continue;
      }
      const known = header.length;
      header = Buffer.concat([header, part.subarray(offset, offset + MAXIMUM_HEADER_BYTES - known)]);
      const frame = header.length < 4 ? undefined : parse(header);
      if (frame === undefined) return messages;
      messages.push(frame.message);
      skip = frame.bytes - known;
      header = Buffer.alloc(0);
    }
    return messages;
  };
}

/** Undefined: the header is incomplete. */
function parseRequest(header: Buffer): Frame | undefined {
  switch (header.readUInt32BE(0)) {
    // "IHAVEOPT"
    case 0x49484156:
      return header.length < 16 ? undefined : { message: HANDSHAKE, bytes: 16 + header.readUInt32BE(12) };
    case 0x25609513: {
      if (header.length < 28) return undefined;
      const type = header.readUInt16BE(6);
      return { message: requestOf(header, 28), bytes: 28 + (type === WRITE ? header.readUInt32BE(24) : 0) };
    }
    case 0x21e41c71: {
      if (header.length < 32) return undefined;
      const type = header.readUInt16BE(6);
      return { message: requestOf(header, 32), bytes: 32 + (type === WRITE ? Number(header.readBigUInt64BE(24)) : 0) };
    }
    default:
      throw new RangeError("this is no request of an NBD client");
  }
}

/** Only the last request has no reply. */
function requestOf(header: Buffer, headerBytes: number): NbdMessage {
  const type = header.readUInt16BE(6);
  if (type === DISCONNECT) return HANDSHAKE;
  // Offset and length follow the handle.
  return {
    kind: "request",
    handle: header.readBigUInt64BE(8),
    content: `${type} ${header.toString("hex", 16, headerBytes)}`,
  };
}

function parseReply(header: Buffer): Frame | undefined {
  switch (header.readUInt32BE(0)) {
    case 0x0003e889: {
      if (header.length < 20) return undefined;
      const isLast = header.readUInt32BE(8) === OPTION_GO && header.readUInt32BE(12) === OPTION_DONE;
      return { message: isLast ? { kind: "established" } : HANDSHAKE, bytes: 20 + header.readUInt32BE(16) };
    }
    case 0x67446698:
      if (header.length < 16) return undefined;
      return { message: header.readUInt32BE(4) === 0 ? replyOf(header) : { kind: "refusal" }, bytes: 16 };
    case 0x668e33ef:
      return header.length < 20 ? undefined : { message: chunkOf(header), bytes: 20 + header.readUInt32BE(16) };
    case 0x6e8a278c:
      if (header.length < 32) return undefined;
      return { message: chunkOf(header), bytes: 32 + Number(header.readBigUInt64BE(24)) };
    default:
      throw new RangeError("this is no reply of an NBD server");
  }
}

function chunkOf(header: Buffer): NbdMessage {
  if ((header.readUInt16BE(6) & ERROR_CHUNK) !== 0) return { kind: "refusal" };
  return (header.readUInt16BE(4) & LAST_CHUNK) === 0 ? { kind: "partial_reply" } : replyOf(header);
}

function replyOf(header: Buffer): NbdMessage {
  return { kind: "reply", handle: header.readBigUInt64BE(8) };
}
