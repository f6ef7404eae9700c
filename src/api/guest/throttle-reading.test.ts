import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { createTokenBucket } from "#base/token-bucket.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { throttleReading } from "./throttle-reading.ts";

test("a guest that sends without end is read no faster than its limit, over all its connections", async () => {
  const clock = createManualClock();
  const bucket = createTokenBucket(100_000, 100_000, () => clock.monotonicMs());
  let readBytes = 0;
  const connections = [1, 2].map(() => {
    const flood = new Duplex({ read: () => void flood.push(Buffer.alloc(10_000)), write: () => undefined });
    return throttleReading(flood, bucket, clock).on("data", (chunk: Buffer) => (readBytes += chunk.length));
  });
  await clock.advance(10_000);
  for (const connection of connections) connection.destroy();
  assert.ok(readBytes >= 1_000_000 && readBytes <= 1_150_000, `${readBytes} bytes`);
});
