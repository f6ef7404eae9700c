import assert from "node:assert/strict";
import { it } from "node:test";
import { openFat } from "./fat-folders.ts";

const SECTOR_BYTES = 4096;
const SECTORS_IN_CLUSTER = 128;

it("reads a folder that never ends only up to the largest size that a folder can have", async () => {
  const boot = Buffer.alloc(512);
  boot.writeUInt16LE(SECTOR_BYTES, 11);
  boot.writeUInt8(SECTORS_IN_CLUSTER, 13);
  boot.writeUInt16LE(1, 14); // Sectors before the table.
  boot.writeUInt8(1, 16); // Tables.
  boot.writeUInt16LE(16, 17); // Entries of the root folder.
  boot.writeUInt32LE(2 ** 20, 32); // Sectors of the file system.
  boot.writeUInt16LE(8, 22); // Sectors of the table.
  boot.writeUInt16LE(0xaa55, 510);
  const folder = Buffer.alloc(32);
  folder.write("EFI        ", "latin1");
  folder.writeUInt8(0x10, 11);
  folder.writeUInt16LE(2, 26);
  let readBytes = 0;
  const list = await openFat(async (offset, length) => {
    readBytes += length;
    if (offset === 0) return boot;
    // Each entry of the table leads back to the same cluster.
    if (length === 4) return Buffer.from([2, 0, 2, 0]);
    return Buffer.concat([folder], length);
  });
  assert.deepEqual(await list?.(["EFI"]), ["EFI"]);
  assert.ok(readBytes < 3 * 2 ** 20, `${readBytes} bytes`);
});
