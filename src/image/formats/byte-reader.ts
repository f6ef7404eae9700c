/** Reads a stream in pieces with a maximum size. */
import { unlessAborted } from "#base/waiting.ts";
/** Disposing of it cancels the stream, without waiting for that. */
export interface ByteReader extends Disposable {
  /** Number of bytes that `read` has returned. */
  readonly position: number;
  /**
   * The next 1 to `maximumBytes` bytes, or undefined at the end. Copy them if you keep them.
   * @throws the reason of the signal, even while no data arrives
   */
  read(maximumBytes: number): Promise<Uint8Array | undefined>;
  /** The next bytes, which `read` will return again. Fewer at the end. @throws as `read` */
  peek(bytes: number): Promise<Buffer>;
  /** Only the reader of a file can continue at a later position without reading. */
  skipTo?(position: number): void;
}

export function createByteReader(source: AsyncIterable<Uint8Array>, signal: AbortSignal): ByteReader {
  const iterator = source[Symbol.asyncIterator]();
  let rest: Uint8Array = new Uint8Array(0);
  let position = 0;

  return {
    get position() {
      return position;
    },
    async read(maximumBytes) {
      while (rest.length === 0) {
        const result = await unlessAborted(iterator.next(), signal);
        if (result.done === true) return undefined;
        rest = result.value;
      }
      const piece = rest.subarray(0, maximumBytes);
      rest = rest.subarray(piece.length);
      position += piece.length;
      return piece;
    },
    async peek(bytes) {
      while (rest.length < bytes) {
        const result = await unlessAborted(iterator.next(), signal);
        if (result.done === true) break;
        rest = Buffer.concat([rest, result.value]);
      }
      return Buffer.from(rest.subarray(0, bytes));
    },
    [Symbol.dispose]() {
      iterator.return?.().catch(() => undefined);
    },
  };
}

/** The rest as a stream. When it ends or is cancelled, the reader is closed. */
export async function* remainingOf(reader: ByteReader): AsyncGenerator<Uint8Array, void> {
  using _closing = reader;
  for (;;) {
    const piece = await reader.read(MAXIMUM_PIECE_BYTES);
    if (piece === undefined) return;
    yield piece;
  }
}

const MAXIMUM_PIECE_BYTES = 2 ** 20;

/** @returns the number of bytes; fewer than requested at the end */
export async function fill(buffer: Buffer, reader: ByteReader): Promise<number> {
  let filled = 0;
  while (filled < buffer.length) {
    const piece = await reader.read(buffer.length - filled);
    if (piece === undefined) break;
    buffer.set(piece, filled);
    filled += piece.length;
  }
  return filled;
}
