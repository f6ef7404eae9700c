/**
 * Checks the messages of a request before Connect decodes them. A message is passed on unchanged if decoding it is
 * certainly fast.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { promisify } from "node:util";
import { gunzip as gunzipWithCallback } from "node:zlib";
import type { DescMessage } from "@bufbuild/protobuf";
import { toConnectError } from "./errors.ts";
import { checkBinaryMessage, checkJsonMessage } from "./message-limits.ts";
import type { BodyFraming } from "./message-sizes.ts";

export interface GuardOptions {
  readonly schema: DescMessage;
  readonly framing: BodyFraming;
  readonly isJson: boolean;
  /** True if a body without message headers is compressed. */
  readonly isCompressed: boolean;
  /** Longer messages are not checked, because Connect refuses them. */
  readonly maximumMessageBytes: number;
}

const gunzip = promisify(gunzipWithCallback);
const HEAD_BYTES = 5;
const COMPRESSED_FLAG = 0x01;
/** Pauses for other work, even for very many small messages. */
const TURN_MS = 5;
const LARGE_MESSAGE_BYTES = 256 * 1024;

export async function* guardMessages(
  body: AsyncIterable<Uint8Array>,
  options: GuardOptions,
): AsyncGenerator<Uint8Array> {
  const { schema, isJson, maximumMessageBytes } = options;

  async function check(message: Buffer, isCompressed: boolean): Promise<void> {
    const plain = isCompressed ? await unpack(message, maximumMessageBytes) : message;
    if (plain === undefined) return;
    try {
      if (isJson) checkJsonMessage(schema, plain);
      else checkBinaryMessage(schema, plain);
    } catch (error) {
      throw toConnectError(error);
    }
    if (plain.length > LARGE_MESSAGE_BYTES) await nextTurn();
  }

  const reader = createByteReader(body);
  try {
    if (options.framing === "plain") {
      const message = await reader.read(maximumMessageBytes + 1);
      if (message.length <= maximumMessageBytes) await check(message, options.isCompressed);
      yield message;
    }
    for (let turnStartMs = performance.now(); options.framing === "enveloped";) {
      const head = await reader.read(HEAD_BYTES);
      yield head;
      const length = head.length < HEAD_BYTES ? 0 : head.readUInt32BE(1);
      if (head.length < HEAD_BYTES || length > maximumMessageBytes) break;
      const message = await reader.read(length);
      if (message.length === length) await check(message, ((head[0] ?? 0) & COMPRESSED_FLAG) !== 0);
      yield message;
      if (performance.now() - turnStartMs < TURN_MS) continue;
      await nextTurn();
      turnStartMs = performance.now();
    }
    for (let rest = await reader.next(); rest !== undefined; rest = await reader.next()) yield rest;
  } finally {
    await reader.close();
  }
}

/** Undefined if it cannot be decompressed within the limit. Connect then reports the same problem. */
function unpack(message: Buffer, maximumBytes: number): Promise<Buffer | undefined> {
  return gunzip(message, { maxOutputLength: maximumBytes }).catch(() => undefined);
}

function createByteReader(body: AsyncIterable<Uint8Array>) {
  const iterator = body[Symbol.asyncIterator]();
  let left: Buffer | undefined;

  async function next(): Promise<Buffer | undefined> {
    const known = left;
    left = undefined;
    if (known !== undefined) return known;
    const { done, value } = await iterator.next();
    return done === true ? undefined : Buffer.from(value.buffer, value.byteOffset, value.length);
  }

  return {
    next,
    /** Returns this number of bytes, or fewer at the end. */
    async read(length: number): Promise<Buffer> {
      const pieces: Buffer[] = [];
      for (let missing = length; missing > 0;) {
        const piece = await next();
        if (piece === undefined) break;
        pieces.push(piece.subarray(0, missing));
        if (piece.length > missing) left = piece.subarray(missing);
        missing -= Math.min(missing, piece.length);
      }
      return pieces.length === 1 ? (pieces[0] ?? Buffer.alloc(0)) : Buffer.concat(pieces);
    },
    close: async () => void (await iterator.return?.()),
  };
}
