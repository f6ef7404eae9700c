import assert from "node:assert/strict";
import { test } from "node:test";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { createMissedRanges, MAXIMUM_REGIONS } from "./missed-ranges.ts";

test("the missed ranges cover both ends of every write, and stay few, also after a trim of a whole disk", () => {
  const random = createSeededRandom(testSeed());
  const missed = createMissedRanges();
  const scattered = Array.from({ length: 2 * MAXIMUM_REGIONS }, () => ({
    offset: Math.floor(random.next() * 2 ** 40),
    length: 2 ** 17,
  }));
  for (const writes of [scattered, [{ offset: 512, length: 2 ** 44 }]]) {
    for (const write of writes) missed.add(write);
    const ranges = missed.take();
    const regionBytes = ranges[0]?.length ?? 0;
    const offsets = new Set(ranges.map(({ offset }) => offset));
    const isCovered = (byte: number): boolean => offsets.has(byte - (byte % regionBytes));
    assert.ok(writes.every(({ offset, length }) => isCovered(offset) && isCovered(offset + length - 1)));
    assert.ok(ranges.length <= MAXIMUM_REGIONS);
  }
  assert.deepEqual(missed.take(), []);
});
