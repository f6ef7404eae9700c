import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { chmod, open, readdir, readFile, rm, stat, symlink, truncate, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { imageImportDuration, imageMaterializationDuration, imageStorageUsage } from "#gen/telemetry/metrics.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { aKernel, anInitrd, aRawDisk } from "#test/support/image-files.ts";
import { importImage, inPieces, listFiles, never, startImageStore } from "#test/support/image-fixture.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { CHUNK_SIZE_BYTES } from "./manifest.ts";

const fails =
  (code: ErrorCode) =>
  (error: unknown): boolean => {
    assert.ok(error instanceof BlixardError, String(error));
    assert.equal(error.code, code);
    return true;
  };

const sha256 = (data: Buffer): string => createHash("sha256").update(data).digest("hex");

test("the files of an image equal the imported ones, and an unprivileged hypervisor can read them", async (context) => {
  const fixture = await startImageStore(context);
  const content = { kernel: aKernel(9_000_001), initrd: anInitrd(100_000), disk: aRawDisk(5_000_000, "7") };
  const manifest = await importImage(fixture, content);
  const image = await fixture.images.materialize(manifest, never);
  assert.deepEqual(await readFile(image.kernelPath ?? ""), content.kernel);
  assert.deepEqual(await readFile(image.initrdPath ?? ""), content.initrd);
  assert.equal(image.disk?.format, "raw");
  assert.deepEqual(await readFile(image.disk.path), content.disk);
  for (const path of [image.kernelPath ?? "", image.initrdPath ?? "", image.disk.path]) {
    assert.equal((await stat(path)).mode & 0o777, 0o444);
  }
  for (const path of [fixture.directory, join(fixture.directory, "files")]) {
    assert.equal((await stat(path)).mode & 0o777, 0o711);
  }
  assert.deepEqual(await readdir(join(fixture.directory, "temporary")), []);
});

test("the manifest contains the checksum of each file, and equal images have equal digests under any name", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(CHUNK_SIZE_BYTES + 1);
  const one = await importImage(fixture, { name: "one", kernel });
  const two = await importImage(fixture, { name: "two", kernel });
  const other = await importImage(fixture, { name: "three", kernel: aKernel(2048) });
  assert.equal(one.files[0]?.sha256, sha256(kernel));
  assert.equal(one.files[0].chunkSha256.length, 2);
  assert.equal(one.digest, two.digest);
  assert.notEqual(one.digest, other.digest);
});

test("equal chunks are stored once, and zeros use no space in the complete file", async (context) => {
  const fixture = await startImageStore(context);
  const disk = Buffer.alloc(5 * CHUNK_SIZE_BYTES);
  disk.writeUInt16LE(0xaa55, 510);
  const manifest = await importImage(fixture, { disk });
  assert.equal((await listFiles(join(fixture.directory, "chunks"))).length, 2);
  const { disk: file } = await fixture.images.materialize(manifest, never);
  const { size, blocks } = await stat(file?.path ?? "");
  assert.equal(size, disk.length);
  assert.ok(blocks * 512 <= CHUNK_SIZE_BYTES + 65_536, `${blocks} blocks`);
});

test("a file of one chunk shares the chunk's space", async (context) => {
  const fixture = await startImageStore(context);
  const manifest = await importImage(fixture, { kernel: aKernel(2048) });
  const { kernelPath } = await fixture.images.materialize(manifest, never);
  assert.equal((await stat(kernelPath ?? "")).nlink, 2);
  await fixture.telemetry.collect();
  assert.equal(fixture.telemetry.value(imageStorageUsage, { "blixard.image.storage_kind": "files" }), 0);
  assert.ok((fixture.telemetry.value(imageStorageUsage, { "blixard.image.storage_kind": "chunks" }) ?? 0) > 0);
});

test("simultaneous callers share the work, and one that is cancelled does not affect the others", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(3 * CHUNK_SIZE_BYTES);
  const manifest = await importImage(fixture, { kernel });
  const impatient = new AbortController();
  const gaveUp = fixture.images.materialize(manifest, impatient.signal);
  const others = [1, 2, 3].map(() => fixture.images.materialize(manifest, never));
  impatient.abort(new Error("enough"));
  await assert.rejects(gaveUp, /enough/);
  for (const image of await Promise.all(others)) assert.deepEqual(await readFile(image.kernelPath ?? ""), kernel);
  await fixture.images.materialize(manifest, never);
  const results = fixture.telemetry
    .spansNamed("image.materialize")
    .map((span) => span.attributes["blixard.image.cache_result"]);
  assert.equal(results.at(-1), "hit");
  const misses = fixture.telemetry
    .series(imageMaterializationDuration)
    .find((series) => series.attributes["blixard.image.cache_result"] === "miss");
  assert.equal(misses?.values.length, 3);
});

for (const [what, damage] of [
  ["truncated", (path: string) => truncate(path, 1000)],
  ["overwritten", (path: string) => writeFile(path, Buffer.alloc(CHUNK_SIZE_BYTES))],
  ["removed", (path: string) => rm(path)],
] as const) {
  test(`a chunk that was ${what} is reported, no file is created from it, and another import repairs it`, async (context) => {
    const fixture = await startImageStore(context);
    const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
    const manifest = await importImage(fixture, { kernel });
    const chunk = manifest.files[0]?.chunkSha256[1] ?? "";
    const path = join(fixture.directory, "chunks", chunk);
    await chmod(path, 0o600);
    await damage(path);
    await assert.rejects(fixture.images.materialize(manifest, never), (error) => {
      assert.ok(error instanceof BlixardError && error.code === "IMAGE_CORRUPT");
      assert.match(String(error.cause), new RegExp(chunk));
      assert.match(error.hint ?? "", /[Ii]mport/);
      return true;
    });
    await assert.rejects(fixture.images.readChunk(chunk), fails("IMAGE_CORRUPT"));
    assert.deepEqual(await readdir(join(fixture.directory, "files")), []);
    await importImage(fixture, { name: "again", kernel });
    const { kernelPath } = await fixture.images.materialize(manifest, never);
    assert.deepEqual(await readFile(kernelPath ?? ""), kernel);
  });
}

test("a damaged chunk is replaced by that of another node, so that VMs start", async (context) => {
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const fetched: string[] = [];
  const fixture = await startImageStore(context, {
    async fetchChunk(sum) {
      fetched.push(sum);
      return kernel.subarray(CHUNK_SIZE_BYTES);
    },
  });
  const manifest = await importImage(fixture, { kernel });
  const damaged = manifest.files[0]?.chunkSha256[1] ?? "";
  await chmod(join(fixture.directory, "chunks", damaged), 0o600);
  await truncate(join(fixture.directory, "chunks", damaged), 1000);
  const { kernelPath } = await fixture.images.materialize(manifest, never);
  assert.deepEqual(await readFile(kernelPath ?? ""), kernel);
  assert.deepEqual(fetched, [damaged]);
});

test("a chunk that the disk cannot read is replaced by that of another node", async (context) => {
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const fixture = await startImageStore(context, { fetchChunk: async () => kernel.subarray(CHUNK_SIZE_BYTES) });
  const manifest = await importImage(fixture, { kernel });
  const path = join(fixture.directory, "chunks", manifest.files[0]?.chunkSha256[1] ?? "");
  await rm(path);
  // Reading its beginning fails with EIO.
  await symlink("/proc/self/mem", path);
  const { kernelPath = "" } = await fixture.images.materialize(manifest, never);
  assert.deepEqual(await readFile(kernelPath), kernel);
});

test("an incomplete file is created again", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const manifest = await importImage(fixture, { kernel });
  const { kernelPath = "" } = await fixture.images.materialize(manifest, never);
  await chmod(kernelPath, 0o600);
  await truncate(kernelPath, 5);
  await fixture.images.materialize(manifest, never);
  assert.deepEqual(await readFile(kernelPath), kernel);
});

for (const sizeBytes of [4096, 2 * CHUNK_SIZE_BYTES]) {
  test(`a file of ${sizeBytes} bytes is created again if it was overwritten, and stays if it was only touched`, async (context) => {
    const kernel = aKernel(sizeBytes);
    const fixture = await startImageStore(context, { fetchChunk: async () => kernel });
    const manifest = await importImage(fixture, { kernel });
    const { kernelPath = "" } = await fixture.images.materialize(manifest, never);
    const { ino } = await stat(kernelPath);
    await utimes(kernelPath, 1, 1);
    await fixture.images.materialize(manifest, never);
    assert.equal((await stat(kernelPath)).ino, ino);
    await chmod(kernelPath, 0o600);
    await writeFile(kernelPath, "damage", { flag: "r+" });
    await fixture.images.materialize(manifest, never);
    assert.equal(sha256(await readFile(kernelPath)), sha256(kernel));
  });
}

for (const part of ["chunks", "manifests"]) {
  test(`truncated ${part} do not count as a server's copy of an image`, async (context) => {
    const kernel = aKernel(4096);
    const fixture = await startImageStore(context, { fetchChunk: async () => kernel });
    const manifest = await importImage(fixture, { kernel });
    const path = join(fixture.directory, part, ...(await readdir(join(fixture.directory, part))));
    await chmod(path, 0o600);
    await truncate(path, 10);
    await fixture.images.replicate(manifest, never);
    assert.deepEqual(await fixture.images.readChunk(sha256(kernel)), kernel);
    assert.equal((await fixture.images.keptManifests()).length, 1);
  });
}

test("the memory of a template is created again if something has written to it", async (context) => {
  const fixture = await startImageStore(context);
  const memory = aKernel(2 * CHUNK_SIZE_BYTES);
  const imported = await importImage(fixture, { kernel: memory });
  const manifest = { ...imported, files: imported.files.map((file) => ({ ...file, role: "memory" as const })) };
  const path = join(fixture.directory, "files", sha256(memory));
  await fixture.images.materialize(manifest, never);
  const { ino } = await stat(path);
  await fixture.images.materialize(manifest, never);
  assert.equal((await stat(path)).ino, ino, "guests share the pages of one file");
  await chmod(path, 0o600);
  await writeFile(path, "damage", { flag: "r+" });
  await fixture.images.materialize(manifest, never);
  assert.equal(sha256(await readFile(path)), sha256(memory));
});

test("a stream with a wrong length, or without a kernel, leaves no files", async (context) => {
  const fixture = await startImageStore(context);
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const header = (sizeBytes: number) => ({ name: "demo", files: [{ role: "kernel", sizeBytes }], operationId: "op-1" });
  for (const [sizeBytes, data] of [
    [kernel.length + 1, kernel],
    [kernel.length - 1, kernel],
    [1000, Buffer.alloc(1000)],
  ] as const) {
    await assert.rejects(fixture.images.import(header(sizeBytes), inPieces(data), never), fails("IMAGE_INVALID"));
  }
  await waitFor("nothing is left", async () => (await listFiles(fixture.directory)).length === 0);
  const failures = fixture.telemetry
    .series(imageImportDuration)
    .find((series) => series.attributes["error.type"] === "IMAGE_INVALID");
  assert.equal(failures?.values.length, 3);
});

test("a full disk is reported as DISK_FULL with a hint, and the space is released", async (context) => {
  let freeBytes = 3 * CHUNK_SIZE_BYTES;
  const fixture = await startImageStore(context, {
    async open(path, flags, mode) {
      const file = await open(path, flags, mode);
      const write = file.writeFile.bind(file);
      file.writeFile = async (data) => {
        freeBytes -= (data as Buffer).length;
        if (freeBytes < 0) throw Object.assign(new Error("ENOSPC: no space left on device, write"), { code: "ENOSPC" });
        await write(data);
      };
      return file;
    },
  });
  await assert.rejects(importImage(fixture, { disk: aRawDisk(5 * CHUNK_SIZE_BYTES) }), (error) => {
    assert.ok(error instanceof BlixardError && error.code === "DISK_FULL");
    assert.match(error.hint ?? "", /Delete images or VMs/);
    return true;
  });
  await waitFor("the space is free again", async () => (await listFiles(fixture.directory)).length === 0);
});

test("a caller that disconnects gets CANCELLED, also while no data arrives", async (context) => {
  const fixture = await startImageStore(context);
  const abort = new AbortController();
  async function* stalls(): AsyncGenerator<Uint8Array> {
    yield aKernel(CHUNK_SIZE_BYTES + 5);
    abort.abort();
    await new Promise(() => undefined);
  }
  const header = {
    name: "demo",
    files: [{ role: "kernel", sizeBytes: 2 * CHUNK_SIZE_BYTES }],
    operationId: "op",
  };
  await assert.rejects(fixture.images.import(header, stalls(), abort.signal), fails("CANCELLED"));
  await waitFor("nothing is left", async () => (await listFiles(fixture.directory)).length === 0);
});

test("imports above the limit are refused, and the others continue", async (context) => {
  const fixture = await startImageStore(context, { maximumImports: 1 });
  const kernel = aKernel(4096);
  const header = {
    name: "one",
    files: [{ role: "kernel", sizeBytes: kernel.length }],
    operationId: "op",
  };
  const started = Promise.withResolvers<void>();
  const gate = Promise.withResolvers<void>();
  async function* slow(): AsyncGenerator<Uint8Array> {
    started.resolve();
    await gate.promise;
    yield kernel;
  }
  const first = fixture.images.import(header, slow(), never);
  await started.promise;
  await assert.rejects(importImage(fixture, { name: "two", kernel }), fails("TOO_MANY_REQUESTS"));
  gate.resolve();
  using imported = await first;
  assert.equal(imported.manifest.files[0]?.sha256, sha256(kernel));
});

test("VMs start and images can be imported after somebody has deleted the directory of a running node", async (context) => {
  const fetched: string[] = [];
  const kernel = aKernel(2 * CHUNK_SIZE_BYTES);
  const chunks = [kernel.subarray(0, CHUNK_SIZE_BYTES), kernel.subarray(CHUNK_SIZE_BYTES)];
  const fixture = await startImageStore(context, {
    async fetchChunk(sum) {
      fetched.push(sum);
      return chunks.find((chunk) => sha256(chunk) === sum) ?? assert.fail(`there is no chunk ${sum}`);
    },
  });
  const manifest = await importImage(fixture, { kernel });
  await rm(fixture.directory, { recursive: true });
  const { kernelPath } = await fixture.images.materialize(manifest, never);
  assert.deepEqual(await readFile(kernelPath ?? ""), kernel);
  assert.equal(fetched.length, 2, "another node has its content");
  assert.equal((await fixture.images.keptManifests()).length, 1);

  await rm(fixture.directory, { recursive: true });
  await importImage(fixture, { kernel });
  assert.deepEqual(await readFile((await fixture.images.materialize(manifest, never)).kernelPath ?? ""), kernel);
});

test("incomplete files of a crash are removed at the next start", async (context) => {
  const fixture = await startImageStore(context);
  await writeFile(join(fixture.directory, "temporary", "leftover"), "half");
  await fixture.images.start();
  assert.deepEqual(await readdir(join(fixture.directory, "temporary")), []);
});

test("a directory that cannot be used is named, with what to do", async (context) => {
  const fixture = await startImageStore(context);
  await rm(fixture.directory, { recursive: true });
  await writeFile(fixture.directory, "not a directory");
  await assert.rejects(fixture.images.start(), {
    code: "DATA_DIRECTORY_UNUSABLE",
    message: /^cannot use the image directory .*\/images/,
    hint: /owns the data directory/,
  });
});
