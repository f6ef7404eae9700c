/** An import that is killed at any moment leaves no incomplete data that counts as complete. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readdir, readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { test } from "node:test";
import type { ImageManifest } from "#model/image/image.ts";
import { aRawDisk, openImageStore } from "#test/support/image-files.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

const KILLS = 12;
const MAXIMUM_DELAY_MS = 120;

/** Imports random images one after the other, and reports when each begins. */
const importForEver = `
  import { aRawDisk, openImageStore } from "#test/support/image-files.ts";
  const images = await openImageStore(process.argv[1]);
  process.stdout.write("started\\n");
  for (;;) {
    const disk = aRawDisk(9_000_000);
    const header = { name: "demo", files: [{ role: "disk", sizeBytes: disk.length }], operationId: "op" };
    const imported = await images.import(header, (async function* () { yield disk; })(), new AbortController().signal);
    await images.materialize(imported.manifest, new AbortController().signal);
  }
`;

test("after imports are killed at random moments, all chunks and files are complete", async (context) => {
  const directory = await createTestFolder("blixard-image-crash-");
  const seed = testSeed();
  context.diagnostic(`seed ${seed}`);
  const random = createSeededRandom(seed);
  for (let kill = 0; kill < KILLS; kill++) {
    const child = spawn(process.execPath, ["--input-type=module-typescript", "--eval", importForEver, directory], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    await once(child.stdout, "data");
    const timer = setTimeout(() => child.kill("SIGKILL"), random.below(MAXIMUM_DELAY_MS));
    const [, signal] = await once(child, "exit");
    clearTimeout(timer);
    assert.equal(signal, "SIGKILL");
    await assertWhole(join(directory, "chunks"));
    await assertWhole(join(directory, "files"));
  }
  let deletions: readonly ImageManifest[] = [];
  const images = await openImageStore(directory, { listDeletions: () => Promise.resolve(deletions) });
  const disk = aRawDisk(5_000_000, "still usable ");
  const header = {
    name: "demo",
    files: [{ role: "disk", sizeBytes: disk.length }],
    operationId: "op",
  };
  const never = new AbortController().signal;
  const imported = await images.import(header, oneOf(disk), never);
  const image = await images.materialize(imported.manifest, never);
  assert.deepEqual(await readFile(image.disk?.path ?? ""), disk);
  imported[Symbol.dispose]();
  // Complete imports are kept until their deletion is recorded. Of the others, nothing is left.
  deletions = await images.keptManifests();
  assert.ok(deletions.length > 0);
  await images.collectGarbage();
  await images.stop();
  const left = await readdir(directory, { recursive: true, withFileTypes: true });
  assert.deepEqual(
    left.filter((entry) => entry.isFile()),
    [],
  );
});

async function* oneOf(data: Buffer): AsyncGenerator<Uint8Array> {
  yield data;
}

async function assertWhole(directory: string): Promise<void> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  for (const entry of entries.filter((candidate) => candidate.isFile())) {
    const sum = createHash("sha256").update(await readFile(join(entry.parentPath, entry.name)));
    assert.equal(sum.digest("hex"), basename(entry.name));
  }
}
