/** Reads exact numbers of bytes from a stream, and leaves the rest in it. */
import type { Readable } from "node:stream";

export interface ByteReader {
  /** One call at a time. Rejects if the stream ends first. */
  read(length: number): Promise<Buffer>;
}

export function createByteReader(stream: Readable): ByteReader {
  // The iterator reports errors, but only listens from its first use on.
  stream.on("error", () => undefined);
  const pieces: AsyncIterator<Buffer> = stream[Symbol.asyncIterator]();
  let rest: Buffer = Buffer.alloc(0);
  return {
    async read(length) {
      const result = Buffer.allocUnsafe(length);
      for (let filled = 0; filled < length;) {
        if (rest.length === 0) {
          const next = await pieces.next();
          if (next.done === true) throw new Error("the connection was closed");
          rest = next.value;
        }
        const copied = rest.copy(result, filled);
        rest = rest.subarray(copied);
        filled += copied;
      }
      return result;
    },
  };
}
