import assert from "node:assert/strict";
import { test } from "node:test";
import type { DiskBase } from "#model/image/image.ts";
import { imageSlotOf, isImageDisk, planImageDisks, serialOf } from "./image-disks.ts";

const digestOf = (digit: string): string => `sha256:${digit.repeat(64)}`;
const serial = (digit: string): string => serialOf("image", digestOf(digit));
const imagesOf = (...digits: readonly string[]) =>
  new Map(digits.map((digit): [string, DiskBase] => [digestOf(digit), { format: "raw", path: `/images/${digit}` }]));

test("a guest that continues finds each image at the target that it had, whatever came and went", () => {
  const slotsOf = (saved?: readonly string[]) => planImageDisks(imagesOf("a", "b"), saved).map(({ slot }) => slot);
  assert.deepEqual(slotsOf(), [128, 129]);
  assert.deepEqual(slotsOf(["", serial("b"), serial("a")]), [130, 129]);
  for (const saved of [[serial("a")], [serial("a"), serial("c")], [serial("a"), serial("b"), serial("c")]])
    assert.throws(() => slotsOf(saved), { code: "IMAGE_INVALID" });
});

test("a new image gets the first free target, so the targets never run out", () => {
  assert.equal(imageSlotOf(["", serial("b")], serial("c")), 128);
  assert.equal(imageSlotOf([serial("a"), serial("b")], serial("c")), 130);
});

test("volumes and the images of an earlier runtime are never taken for such a disk", () => {
  assert.deepEqual([serial("a"), "image.0", "image.v", "disk0"].map(isImageDisk), [true, false, false, false]);
});
