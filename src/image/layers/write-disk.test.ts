import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { createTestFolder } from "#test/support/test-folder.ts";
import { BLOCK_BYTES, DATA_BLOCKS_PER_GROUP } from "./disk-layout.ts";
import { buildTree, IMPLIED_FOLDER } from "./file-tree.ts";
import type { LayerEntry } from "./layer-index.ts";
import { createQcow2Writer } from "./qcow2-writer.ts";
import { writeDisk } from "./write-disk.ts";

test("a disk for a file of 5 GiB, with several blocks of group descriptors, passes e2fsck", async () => {
  const folder = await createTestFolder("blixard-ext4-");
  const [disk, raw] = [join(folder, "disk"), join(folder, "raw")];
  const blockCount = 42 * DATA_BLOCKS_PER_GROUP;
  const sizeBytes = blockCount * BLOCK_BYTES;
  const entries: readonly LayerEntry[] = [
    { ...IMPLIED_FOLDER, path: "lost+found" },
    { ...IMPLIED_FOLDER, path: "large", type: "file", sizeBytes, runs: [[0, 7, blockCount]] },
    { ...IMPLIED_FOLDER, path: "device", type: "block", device: [259, 70_000] },
  ];
  writeDisk(buildTree([entries]), [{ firstBlock: 7, blockCount }], Buffer.alloc(16, 1), createQcow2Writer(disk));
  const run = (tool: string, ...args: readonly string[]): string =>
    execFileSync(tool, args, { encoding: "utf8", stdio: "pipe" });
  run("qemu-img", "check", disk);
  run("qemu-img", "convert", "-O", "raw", disk, raw);
  assert.doesNotMatch(run("e2fsck", "-fn", raw), /\? no/);
  // This reads the copies in the second group.
  assert.match(run("dumpe2fs", "-o", "superblock=32768", "-o", "blocksize=4096", raw), /Inode bitmap at 2719747 /);
  assert.match(run("debugfs", "-R", "stat /large", raw), new RegExp(`Size: ${sizeBytes}\\b`));
  assert.match(run("debugfs", "-R", "stat /device", raw), /259:70000/);
});
