import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { measureDiskUsage } from "./disk-usage.ts";

test("the targets of links are not counted", async (context) => {
  const directory = await mkdtemp(join(tmpdir(), "blixard-usage-"));
  context.after(() => rm(directory, { recursive: true }));
  await mkdir(join(directory, "folder"));
  await writeFile(join(directory, "folder", "file"), Buffer.alloc(100_000, "x"));
  const before = await measureDiskUsage(directory);
  assert.ok(before.bytes >= 100_000 && before.bytes < 200_000, String(before.bytes));
  await symlink("/usr", join(directory, "outside"));
  await symlink(".", join(directory, "folder", "circle"));
  assert.ok((await measureDiskUsage(directory)).bytes < 200_000);
});

test("a missing directory uses no space", async () => {
  assert.deepEqual(await measureDiskUsage("/nonexistent"), { bytes: 0 });
});
