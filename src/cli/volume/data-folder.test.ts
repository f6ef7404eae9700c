import assert from "node:assert/strict";
import { appendFile, mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { hasFiles, openDataFolder } from "./data-folder.ts";

const never = new AbortController().signal;

test("an archive has the announced size, and a folder that changes meanwhile gives none", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-data-"));
  assert.deepEqual([await hasFiles(folder.path), await hasFiles(join(folder.path, "missing"))], [false, false]);
  await mkdir(join(folder.path, "base"));
  await writeFile(join(folder.path, "base", "rows"), "one");
  const data = await openDataFolder(folder.path, never);
  assert.equal(Buffer.concat(await Array.fromAsync(data.read())).length, data.archiveBytes);
  await appendFile(join(folder.path, "base", "rows"), "two");
  await assert.rejects(Array.fromAsync(data.read()), /has changed while it was read/);
});
