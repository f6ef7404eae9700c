import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { imageTools } from "#test/support/image-files.ts";
import { createByteReader } from "../formats/byte-reader.ts";
import type { Compression } from "../formats/compression.ts";
import { decompress } from "./decompress.ts";

async function readAll(compression: Compression, source: AsyncIterable<Uint8Array>): Promise<void> {
  const ended = new AbortController();
  const reader = createByteReader(source, ended.signal);
  const confined = { tools: imageTools.tools, user: undefined };
  await Array.fromAsync(decompress(compression, reader, confined)).finally(() => ended.abort());
}

for (const [compression, start] of [
  ["gzip", gzipSync("disk")],
  ["zstd", zstdCompressSync("disk")],
  ["xz", Buffer.from("\xfd7zXZ\0", "latin1")],
] as const) {
  test(`a decoder that ends while its sender pauses reports its own reason (${compression})`, async () => {
    async function* pausing(): AsyncGenerator<Uint8Array> {
      yield Buffer.concat([start.subarray(0, 6), Buffer.alloc(20_000, 0xff)]);
      await new Promise(() => undefined);
    }
    const message = new RegExp(`^the file cannot be decompressed with ${compression}: \\w`);
    await assert.rejects(readAll(compression, pausing()), { code: "IMAGE_INVALID", message });
  });
}

test("an error of the sender is not blamed on the file", async () => {
  const failure = new Error("the connection broke");
  async function* breaking(): AsyncGenerator<Uint8Array> {
    yield gzipSync("disk").subarray(0, 12);
    throw failure;
  }
  await assert.rejects(readAll("gzip", breaking()), failure);
});
