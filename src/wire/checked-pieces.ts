/** A file travels in pieces, and a checksum follows them. So it cannot arrive changed or cut short without an error. */
import { createHash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";

interface Piece {
  readonly data: Uint8Array;
  readonly sha256: string;
}

export async function* withChecksum(content: AsyncIterable<Uint8Array>): AsyncGenerator<Piece> {
  const hash = createHash("sha256");
  for await (const data of content) {
    hash.update(data);
    yield { data, sha256: "" };
  }
  yield { data: new Uint8Array(), sha256: hash.digest("hex") };
}

/** @throws BlixardError NODE_UNREACHABLE after the last piece, if the checksum is wrong or missing */
export async function* verifyChecksum(pieces: AsyncIterable<Piece>): AsyncGenerator<Uint8Array> {
  const hash = createHash("sha256");
  let expected = "";
  for await (const { data, sha256 } of pieces) {
    hash.update(data);
    expected = sha256;
    if (data.length > 0) yield data;
  }
  if (hash.digest("hex") === expected) return;
  throw new BlixardError("NODE_UNREACHABLE", "a file from another node does not match its checksum");
}
