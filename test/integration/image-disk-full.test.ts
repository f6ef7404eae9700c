/** The file system becomes full at every stage of an import: the error contains a hint, and the space is released. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { download } from "#cli/download/download.ts";
import { BlixardError } from "#base/errors.ts";
import { measureDiskUsage } from "#process/disk-usage.ts";
import { hasRoot } from "#test/support/capability.ts";
import { aRawDisk, openImageStore } from "#test/support/image-files.ts";
import { archiveOfLayers, tarOf } from "#test/support/layer-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

const run = promisify(execFile);
const MEBIBYTE = 2 ** 20;

/** @returns a directory with a file system of its own */
async function makeSmallDisk(context: TestContext, mebibytes: number): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-full-"));
  await run("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m`, "blixard-test", directory]);
  context.after(async () => {
    await run("umount", [directory]);
    await rm(directory, { recursive: true });
  });
  return directory;
}

async function makeForeignDisk(context: TestContext, format: "vmdk" | "vhdx"): Promise<Buffer> {
  const directory = await createTestFolder("blixard-foreign-");
  await writeFile(join(directory, "raw"), aRawDisk(9 * MEBIBYTE));
  await run("qemu-img", ["convert", "-f", "raw", "-O", format, "raw", "foreign"], { cwd: directory });
  return readFile(join(directory, "foreign"));
}

async function expectDiskFull(context: TestContext, disk: Buffer, mebibytes: number): Promise<void> {
  const directory = join(await makeSmallDisk(context, mebibytes), "images");
  await mkdir(directory);
  const images = await openImageStore(directory);
  const header = { name: "disk", files: [{ role: "disk", sizeBytes: disk.length }], operationId: "op" };
  await assert.rejects(images.import(header, Readable.from([disk]), new AbortController().signal), (error) => {
    assert.ok(error instanceof BlixardError);
    assert.equal(error.code, "DISK_FULL", `${mebibytes} MiB: ${String(error.cause)}`);
    assert.match(error.hint ?? "", /^Delete images or VMs/);
    return true;
  });
  await waitFor("the space is free again", async () => (await measureDiskUsage(directory)).bytes < MEBIBYTE);
  await images.stop();
}

for (const format of ["vmdk", "vhdx"] as const) {
  test(`the import of a ${format} disk reports a full file system and releases its space`, async (context) => {
    if (!hasRoot(context)) return;
    const disk = await makeForeignDisk(context, format);
    const size = Math.ceil(disk.length / MEBIBYTE);
    // During the upload, during the conversion, and while the result is stored.
    for (const mebibytes of [size - 4, size + 4, size + 13]) await expectDiskFull(context, disk, mebibytes);
  });
}

test("the import of a container image reports a full file system and releases its space", async (context) => {
  if (!hasRoot(context)) return;
  // Its content is far larger than the archive.
  const layer = tarOf([{ name: "bin/app", content: Buffer.alloc(9 * MEBIBYTE, "text") }]);
  const archive = archiveOfLayers([layer], { pack: gzipSync });
  // During the conversion, and while the result is stored. With twice the content, the import has room.
  for (const mebibytes of [5, 8, 11, 14]) await expectDiskFull(context, archive, mebibytes);
});

test("a download that fills the disk is removed", async (context) => {
  if (!hasRoot(context)) return;
  const directory = await makeSmallDisk(context, 4);
  const site = createServer((_request, response) => void response.end(randomBytes(9 * MEBIBYTE))).listen(
    0,
    "127.0.0.1",
  );
  await once(site, "listening");
  context.after(() => site.close());
  const url = new URL(`http://127.0.0.1:${(site.address() as AddressInfo).port}/disk.raw`);
  const options = {
    io: { environment: { BLIXARD_CACHE_DIR: directory }, processId: 2 ** 30, now: () => Date.now() },
    signal: new AbortController().signal,
    onProgress: () => undefined,
  };
  await assert.rejects(download(url, options), { code: "ENOSPC" });
  assert.ok((await measureDiskUsage(directory)).bytes < 100_000);
});
