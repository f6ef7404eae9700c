import assert from "node:assert/strict";
import { test } from "node:test";
import { DATA_BLOCKS_PER_GROUP, placeOf, planGroupCount } from "./disk-layout.ts";

const GROUPS_PER_GIBIBYTE = 8;

function gibibytesFor(usedGibibytes: number, more = {}): number {
  const usedBlocks = usedGibibytes * 2 ** 18;
  return planGroupCount({ usedBlocks, endBlock: usedBlocks, inodes: 100, ...more }) / GROUPS_PER_GIBIBYTE;
}

test("the disk of a container image has twice the size of its content, from 1 GiB to 65 GiB", () => {
  assert.deepEqual(
    [0.01, 3, 33, 60].map((used) => gibibytesFor(used)),
    [1, 6, 65, 65],
  );
});

test("it is larger for many small files, and for layer files that lie far apart", () => {
  assert.equal(gibibytesFor(0.01, { inodes: 65_536 }), 2);
  assert.equal(gibibytesFor(0.01, { endBlock: 24 * DATA_BLOCKS_PER_GROUP }), 3);
});

test("data blocks stay where stored layer files have them", () => {
  assert.deepEqual(
    [0, 32_251, 32_252].map((block) => placeOf(block)),
    [516, 32_767, 33_284],
  );
});
