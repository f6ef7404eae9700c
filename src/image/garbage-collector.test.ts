import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { aKernel, anInitrd } from "#test/support/image-files.ts";
import { importImage, inPieces, listFiles, never, startImageStore } from "#test/support/image-fixture.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createGarbageCollector } from "./garbage-collector.ts";
import { CHUNK_SIZE_BYTES } from "./manifest.ts";

test("removing an image keeps chunks that another one shares", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const one = await importImage(fixture, { name: "one", kernel, initrd: anInitrd(5000) });
  const two = await importImage(fixture, { name: "two", kernel, initrd: anInitrd(6000) });
  await fixture.images.materialize(one, never);
  await fixture.images.materialize(two, never);
  fixture.manifests.splice(fixture.manifests.indexOf(one), 1);
  await fixture.images.remove(one);
  assert.equal((await listFiles(join(fixture.directory, "chunks"))).length, 3);
  assert.deepEqual(
    (await readdir(join(fixture.directory, "files"))).sort(),
    two.files.map((file) => file.sha256).sort(),
  );
  assert.equal(fixture.telemetry.spansNamed("image.delete").length, 1);
  fixture.manifests.splice(0);
  await fixture.images.remove(two);
  assert.deepEqual(await listFiles(fixture.directory), []);
});

test("an import in progress keeps its chunks, even those that no other image needs any more", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const old = await importImage(fixture, { name: "old", kernel });
  const header = {
    name: "new",
    files: [{ role: "kernel", sizeBytes: kernel.length }],
    operationId: "op",
  };
  const imported = await fixture.images.import(header, inPieces(kernel), never);
  fixture.manifests.splice(0);
  await fixture.images.remove(old);
  fixture.manifests.push(imported.manifest);
  imported[Symbol.dispose]();
  await fixture.images.collectGarbage();
  const { kernelPath } = await fixture.images.materialize(imported.manifest, never);
  assert.deepEqual(await readFile(kernelPath ?? ""), kernel);
});

test("nothing is removed while the store cannot list its images", async (context) => {
  const fixture = await startImageStore(context);
  const manifest = await importImage(fixture, { kernel: aKernel(2048) });
  fixture.store.listManifests = () => Promise.reject(new BlixardError("STORE_UNAVAILABLE", "no member answers"));
  await fixture.images.collectGarbage();
  assert.ok(await fixture.images.readChunk(manifest.files[0]?.chunkSha256[0] ?? ""));
  assert.equal(fixture.telemetry.logs.at(-1)?.level, "warn");
});

test("an image without a record is kept until its deletion is recorded", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const manifest = await importImage(fixture, { kernel });
  fixture.manifests.splice(0);
  await fixture.images.start();
  await fixture.images.collectGarbage();
  assert.deepEqual(
    (await fixture.images.keptManifests()).map(({ digest }) => digest),
    [manifest.digest],
  );
  const { kernelPath } = await fixture.images.materialize(manifest, never);
  assert.deepEqual(await readFile(kernelPath ?? ""), kernel);
  fixture.deletions.push(manifest);
  fixture.manifests.push(manifest);
  await fixture.images.collectGarbage();
  assert.equal((await fixture.images.keptManifests()).length, 1, "it was imported again since");
  fixture.manifests.splice(0);
  await fixture.images.collectGarbage();
  assert.deepEqual(await listFiles(fixture.directory), []);
});

test("no content is removed while the description of an image is damaged that the store does not know", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(4096);
  const manifest = await importImage(fixture, { kernel });
  const folder = join(fixture.directory, "manifests");
  const [name = ""] = await readdir(folder);
  await writeFile(join(folder, name), "");
  const content = await listFiles(join(fixture.directory, "chunks"));
  fixture.manifests.splice(0);
  await fixture.images.collectGarbage();
  assert.deepEqual(await listFiles(join(fixture.directory, "chunks")), content);
  assert.match(fixture.telemetry.logs.at(-1)?.message ?? "", new RegExp(`damaged: .*${name}`));

  await importImage(fixture, { kernel });
  await fixture.images.collectGarbage();
  assert.deepEqual(await readFile((await fixture.images.materialize(manifest, never)).kernelPath ?? ""), kernel);
});

test("an import whose name was refused leaves no files", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(4096);
  const header = { name: "demo", files: [{ role: "kernel", sizeBytes: kernel.length }], operationId: "op" };
  const imported = await fixture.images.import(header, inPieces(kernel), never);
  await imported.discard();
  imported[Symbol.dispose]();
  await waitFor("nothing is left", async () => (await listFiles(fixture.directory)).length === 0);
});

test("a running sweep spares what an import has held since it began, and an import waits for what it is removing", async () => {
  const listed = Promise.withResolvers<void>();
  const removing = Promise.withResolvers<void>();
  const events: string[] = [];
  const collector = createGarbageCollector(async (isHeld) => {
    await listed.promise;
    events.push(...["stored", "unused"].filter((name) => !isHeld(name)).map((name) => `removes ${name}`));
    await removing.promise;
    events.push("has swept");
  }, strictTasks());
  collector.request();
  {
    using finished = collector.hold();
    await finished.add(["stored"]);
  }
  listed.resolve();
  await waitFor("the removal", () => events.length > 0);
  using late = collector.hold();
  await late.add(["new"]);
  const added = late.add(["unused"]).then(() => events.push("stores unused"));
  removing.resolve();
  await added;
  assert.deepEqual(events, ["removes unused", "has swept", "stores unused"]);
});
