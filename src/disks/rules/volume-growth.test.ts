import assert from "node:assert/strict";
import { test } from "node:test";
import { planGrownSize } from "./volume-growth.ts";

const MEBIBYTE = 2 ** 20;

test("a volume doubles, within its maximum and half of the room, in whole MiB", () => {
  const grown = (maximum: number, room: number): number =>
    planGrownSize({ sizeBytes: 1000 * MEBIBYTE, maximumBytes: maximum * MEBIBYTE, roomBytes: room * MEBIBYTE }) /
    MEBIBYTE;
  assert.equal(grown(9000, Infinity), 2000);
  assert.equal(grown(1500, Infinity), 1500);
  assert.equal(grown(9000, 601), 1300);
  assert.equal(grown(9000, 100.5), 1100);
  // A node can be overbooked, and a project above its quota.
  assert.equal(grown(9000, -300), 1000);
  assert.equal(grown(500, Infinity), 1000);
});
