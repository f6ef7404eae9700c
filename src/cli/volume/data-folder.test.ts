import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { appendFile, chmod, mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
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

test("files from Windows and macOS have no owner, and folders from Windows can be entered", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-data-"));
  await writeFile(join(folder.path, "rows"), "one");
  await chmod(join(folder.path, "rows"), 0o600);
  async function listFrom(platform: NodeJS.Platform): Promise<readonly string[]> {
    const data = await openDataFolder(folder.path, never, platform);
    const input = Buffer.concat(await Array.fromAsync(data.read()));
    assert.equal(input.length, data.archiveBytes);
    const lines = execFileSync("tar", ["-tv", "--numeric-owner"], { input, encoding: "utf8" }).trim().split("\n");
    return lines.map((line) => line.split(/ +/).toSpliced(2, 3).join(" "));
  }
  const marker = /^-\S+ 0\/0 \.\/\.blixard-unowned$/;
  const [mac, windows] = [await listFrom("darwin"), await listFrom("win32")];
  assert.deepEqual(mac.slice(0, 2), ["drwx------ 0/0 .", "-rw------- 0/0 ./rows"]);
  assert.deepEqual(windows.slice(0, 2), ["drwxr-xr-x 0/0 .", "-rwxr-xr-x 0/0 ./rows"]);
  for (const listing of [mac, windows]) assert.match(listing[2] ?? "", marker);
  assert.equal((await listFrom("linux")).length, 2);
});
