import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { mkdtempDisposable, readdir, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { buildDemoImage } from "../../images/demo/build.ts";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { buildRuntime } from "./build.ts";
import { versionOf } from "./pack-kernel.ts";

test("two builds of the runtime and the demo image have the same bytes", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-image-"));
  async function build(outDir: string): Promise<readonly string[]> {
    await buildRuntime({ cacheDir: findCacheDir(process.env), outDir });
    await buildDemoImage(outDir, outDir);
    const names = (await readdir(outDir)).toSorted();
    return Array.fromAsync(names, async (name) => `${name} ${hash("sha256", await readFile(join(outDir, name)))}`);
  }
  const first = await build(join(folder.path, "a"));
  assert.equal(first.length, 7);
  assert.deepEqual(await build(join(folder.path, "b", "deep")), first);
});

test("the version of a kernel names Debian's package, if its banner does", () => {
  const compiler = "(gcc-12 (Debian 12.2.0-14+deb12u1) 12.2.0, GNU ld (GNU Binutils for Debian) 2.40)";
  const kernel = (end: string) => Buffer.from(`\0Linux version 6.1.0-9-amd64 (a@b) ${compiler} #1 SMP ${end}\n\0`);
  assert.equal(versionOf("6.1.0-9-amd64", kernel("Debian 6.1.27-1 (2023-05-08)")), "6.1.0-9-amd64 (Debian 6.1.27-1)");
  assert.equal(versionOf("6.1.0-9-amd64", kernel("Mon May 8 2023")), "6.1.0-9-amd64");
});
