import assert from "node:assert/strict";
import { mkdir, mkdtemp, open, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough, Readable } from "node:stream";
import { afterEach, beforeEach, describe, it } from "node:test";
import fc from "fast-check";
import { outputOf } from "#model/log/log-frames.ts";
import { openSerialHub } from "./serial-hub.ts";
import {
  endOffsetOf,
  listSegments,
  openSerialLog,
  readFramesBackwards,
  readSerialLog,
  serialLogLimitsOf,
} from "./serial-log.ts";

const limits = { capacityBytes: 1000, segmentBytes: 500 };
/** After the last output of a guest, the log is closed. The next guest continues it. */
const anOutput = fc.record({ bytes: fc.integer({ min: 1, max: 1500 }), isLast: fc.boolean() });

describe("the serial log", () => {
  let dir: string;
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "blixard-serial-"));
  });
  afterEach(() => rm(dir, { recursive: true, force: true }));

  async function readAll(from = 0): Promise<{ text: string; firstOffset: number | undefined }> {
    const pieces = await Array.fromAsync(readSerialLog(dir, from, Infinity));
    return { text: Buffer.concat(pieces.map((piece) => piece.data)).toString(), firstOffset: pieces[0]?.offset };
  }

  async function sizeOnDisk(): Promise<number> {
    return (await listSegments(dir)).reduce((sum, segment) => sum + segment.sizeBytes, 0);
  }

  it("marks what a later guardian writes while the clock is behind the log", async (context) => {
    context.mock.timers.enable({ apis: ["Date"] });
    for (const timeMs of [5000, 1000, 2000, 6000]) {
      context.mock.timers.setTime(timeMs);
      // It is longer than a block, so the next guardian must read on to find the latest time.
      const blocks = Readable.from([Buffer.from("line\n".repeat(30_000))]);
      await (await openSerialHub(dir)).attachGuest("guest", { blocks, close: () => {} }, new PassThrough()).drained;
    }
    const frames = await Array.fromAsync(readFramesBackwards(dir));
    assert.equal(outputOf(frames).length, 4 * 150_000);
    const kinds = new Set(frames.toReversed().map(({ timeMs, isSetBack }) => `${timeMs} ${isSetBack}`));
    assert.deepEqual([...kinds], ["5000 false", "1000 true", "2000 true", "6000 false"]);
  });

  it("follows a limit that a later guest raises or lowers", async () => {
    const log = await openSerialLog(dir, limits);
    const sizes: number[] = [];
    for (const [capacityBytes, bytes] of [
      [1000, 300],
      [8000, 6000],
      [1000, 600],
    ] as const) {
      log.setLimits(serialLogLimitsOf(capacityBytes));
      await log.append(Buffer.alloc(bytes));
      sizes.push(await sizeOnDisk());
    }
    await log.close();
    assert.deepEqual(sizes, [300, 6300, 600]);
  });

  it("keeps everything while there is space, also after it is opened again", async () => {
    const first = await openSerialLog(dir, limits);
    await first.append(Buffer.from("hello "));
    await first.close();
    const second = await openSerialLog(dir, limits);
    assert.equal(second.endOffset, 6);
    await second.append(Buffer.from("world"));
    await second.close();
    assert.deepEqual(await readAll(), { text: "hello world", firstOffset: 0 });
    assert.equal((await readdir(dir)).length, 1);
  });

  it("never exceeds its capacity, and keeps the newest output", async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(anOutput, { maxLength: 12 }), async (outputs) => {
        await rm(dir, { recursive: true, force: true });
        await mkdir(dir);
        const log = await openSerialLog(dir, limits);
        let written = Buffer.alloc(0);
        for (const [index, { bytes, isLast }] of outputs.entries()) {
          const chunk = Buffer.alloc(bytes, 97 + index);
          await log.append(chunk);
          if (isLast) await log.close();
          written = Buffer.concat([written, chunk]);
          assert.ok((await sizeOnDisk()) <= limits.capacityBytes);
        }
        await log.close();
        assert.equal(log.endOffset, written.length);
        assert.equal(endOffsetOf(await listSegments(dir)), written.length);
        const kept = (await readAll()).text;
        assert.equal(kept, written.subarray(written.length - kept.length).toString());
        assert.ok(kept.length >= Math.min(written.length, limits.segmentBytes));
      }),
      { numRuns: 30 },
    );
  });

  it("can be read from any position", async () => {
    const log = await openSerialLog(dir, limits);
    await log.append(Buffer.from("0123456789".repeat(70)));
    await log.close();
    assert.deepEqual(await readAll(695), { text: "56789", firstOffset: 695 });
  });

  it("counts output that could not be written, and continues after the gap", async () => {
    const log = await openSerialLog(dir, limits);
    await log.append(Buffer.alloc(500, "a"));
    await rm(dir, { recursive: true });
    await log.append(Buffer.from("lost"));
    await mkdir(dir);
    await log.append(Buffer.from("found"));
    await log.close();
    assert.deepEqual(await readAll(), { text: "found", firstOffset: 504 });
  });

  it("keeps its earlier output on a full disk, and records how much is lost at its end", async (t) => {
    let lostBytes = 0;
    const log = await openSerialLog(dir, limits, (bytes) => (lostBytes += bytes));
    await log.append(Buffer.from("kept"));
    await using file = await open(dir);
    t.mock.method(Object.getPrototypeOf(file) as typeof file, "writeFile", () => Promise.reject(new Error("ENOSPC")));
    for (let count = 0; count < 20; count++) await log.append(Buffer.from("lost"));
    await log.close();
    assert.equal((await readAll()).text, "kept");
    assert.equal(endOffsetOf(await listSegments(dir)), 84);
    assert.equal(lostBytes, 80);
  });

  it("is empty when it does not exist", async () => {
    await rm(dir, { recursive: true });
    assert.deepEqual(await readAll(), { text: "", firstOffset: undefined });
  });
});
