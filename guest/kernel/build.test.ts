import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { buildDemoImage, type DemoImage } from "./build.ts";

test("building twice, at different times and places, gives the same bytes, and the command line for the import", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "blixard-image-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  const cacheDir = findCacheDir(process.env);
  const first = await buildDemoImage({ cacheDir, outDir: join(dir, "a") });
  // With a newer time, other tests would build the image again.
  const source = join(import.meta.dirname, "../boot/init");
  const { atime, mtime } = statSync(source);
  utimesSync(source, new Date(0), new Date(0));
  t.after(() => utimesSync(source, atime, mtime));
  const second = await buildDemoImage({ cacheDir, outDir: join(dir, "b", "deep") });
  assert.deepEqual(digests(second), digests(first));
  assert.equal(readFileSync(join(dir, "a", "sha256"), "utf8"), `${digests(first).slice(0, 2).join(" ")}\n`);
  assert.equal(readFileSync(first.commandLinePath, "utf8"), `${first.commandLine}\n`);
});

function digests(image: DemoImage): string[] {
  return [image.kernelPath, image.initrdPath, image.commandLinePath].map((path) =>
    createHash("sha256").update(readFileSync(path)).digest("hex"),
  );
}
