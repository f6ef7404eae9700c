/** Splits what a program sends to a guest into messages. */
import type { Content } from "./types.ts";

const PIECE_BYTES = 256 * 1024;

export async function* piecesOf(content: Content): AsyncGenerator<Uint8Array> {
  const whole = typeof content === "string" ? Buffer.from(content) : content;
  for await (const data of Symbol.asyncIterator in whole ? whole : [whole]) {
    for (let offset = 0; offset < data.length; offset += PIECE_BYTES) yield data.subarray(offset, offset + PIECE_BYTES);
  }
}
