import assert from "node:assert/strict";
import { test } from "node:test";
import { refuseVmdk } from "./vmdk-header.ts";

/** A sparse disk with its descriptor in the second sector. */
function vmdk({ capacity = 2048n, descriptor = "" }): Buffer {
  const start = Buffer.alloc(65_536);
  start.write("KDMV", 0, "latin1");
  start.writeBigUInt64LE(capacity, 12);
  start.writeBigUInt64LE(1n, 28);
  start.writeBigUInt64LE(20n, 36);
  start.write(descriptor, 512, "latin1");
  return start;
}

test("a disk in one file is accepted", () => {
  const descriptor = 'parentCID=ffffffff\ncreateType="monolithicSparse"\nRW 2048 SPARSE "disk.vmdk"\n';
  assert.equal(refuseVmdk(vmdk({ descriptor })), undefined);
  assert.equal(refuseVmdk(vmdk({ descriptor: descriptor.replace("ffffffff", "FFFFFFFF") })), undefined);
});

test("a header that refers to files of the host is refused", () => {
  const descriptor = 'parentCID=ffffffff\ncreateType="monolithicFlat"\nRW 2048 FLAT "/etc/shadow" 0\n';
  assert.match(refuseVmdk(vmdk({ capacity: 0n, descriptor }))?.message ?? "", /names other files/);
});

test("a part of a disk is refused, for example the first file of twoGbMaxExtentSparse", () => {
  assert.match(refuseVmdk(vmdk({}))?.message ?? "", /one of several files/);
});

test("a disk with a parent, and the beginning of a header, are refused", () => {
  assert.match(
    refuseVmdk(vmdk({ descriptor: 'CID=1\n parentCID = 12ab34cd\ncreateType="streamOptimized"\n' }))?.message ?? "",
    /its parent/,
  );
  assert.match(refuseVmdk(vmdk({}).subarray(0, 100))?.message ?? "", /cut off/);
});
