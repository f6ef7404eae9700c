import assert from "node:assert/strict";
import { test } from "node:test";
import { verifyChecksum, withChecksum } from "./checked-pieces.ts";

test("a file arrives only if no piece is changed or missing", async () => {
  const content = [Buffer.from("one"), Buffer.from("two")];
  const sent = await Array.fromAsync(withChecksum(ReadableStream.from(content)));
  const receive = (pieces: typeof sent) => Array.fromAsync(verifyChecksum(ReadableStream.from(pieces)));
  assert.deepEqual(await receive(sent), content);
  for (const pieces of [[], sent.slice(1), sent.slice(0, -1), sent.with(0, { data: Buffer.from("eno"), sha256: "" })]) {
    await assert.rejects(receive(pieces), /does not match its checksum/);
  }
});
