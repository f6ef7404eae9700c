/** Reads a connection no faster than a limit, which several connections may share. */
import { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import type { TokenBucket } from "#base/token-bucket.ts";
import { pause } from "#base/waiting.ts";

/** Each read wakes the node, however few bytes it has. */
const LEAST_CHUNK_BYTES = 1_024;

/** @param bytes has one token for each byte */
export function throttleReading(connection: Duplex, bytes: TokenBucket, clock: Clock): Duplex {
  const closed = new AbortController();
  const throttled: Duplex = new Duplex({
    // The stream holds one piece at a time. Thousands of tiny ones would need far more memory than their bytes.
    readableHighWaterMark: 1,
    read() {
      resume().catch((error: Error) => throttled.destroy(error));
    },
    write: (chunk: Buffer, _encoding, done) => void connection.write(chunk, done),
    final: (done) => void connection.end(done),
    destroy(error, done) {
      closed.abort();
      connection.destroy();
      done(error);
    },
  });

  async function resume(): Promise<void> {
    if (bytes.waitMs() === 0 || (await pause(clock, bytes.waitMs(), closed.signal))) connection.resume();
  }

  connection.on("data", (chunk: Buffer) => {
    bytes.charge(Math.max(chunk.length, LEAST_CHUNK_BYTES));
    connection.pause();
    throttled.push(chunk);
  });
  connection.pause();
  connection.on("end", () => throttled.push(null));
  connection.on("error", (error) => throttled.destroy(error));
  connection.on("close", () => throttled.destroy());
  return throttled;
}
