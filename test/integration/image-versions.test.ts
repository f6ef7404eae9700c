/** The versions of a container image share their layers, through the commands and the real API. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { hash } from "node:crypto";
import { mkdir, readdir, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { ApiFixture } from "#test/support/api-server.ts";
import { aLayer, archiveOfApp } from "#test/support/app-image.ts";
import { applied, createApplyScene, groupTable, refused, vmTable } from "#test/support/apply-scene.ts";
import { aKernel, flattenDisk, openImageStore } from "#test/support/image-files.ts";
import { tarOf } from "#test/support/layer-image.ts";
import { startProjects } from "#test/support/project-scene.ts";

const run = promisify(execFile);
const never = new AbortController().signal;
const MEBIBYTE = 2 ** 20;
const kernel = aKernel(5000);
const [system, libraries] = [aLayer("usr", 6 * MEBIBYTE, 40), aLayer("opt", 3 * MEBIBYTE, 20)];

const manifestOf = ({ cache }: ApiFixture, name = "shop"): ImageManifest =>
  cache.snapshot().images.get(name)?.value ?? assert.fail(`there is no image ${name}`);

/** Checks the file system too. */
async function readFromDisk(api: ApiFixture, path: string): Promise<string> {
  const raw = join(api.directory, "disk.raw");
  await flattenDisk((await api.images.materialize(manifestOf(api), never)).disk, raw);
  await run("e2fsck", ["-fn", raw]);
  return (await run("debugfs", ["-R", `cat ${path}`, raw])).stdout;
}

async function startImports(context: TestContext) {
  const scene = await createApplyScene(context);
  const { api } = scene;
  const kernelPath = await scene.write("kernel", kernel);
  let sentBytes = 0;
  const importImage = api.images.import.bind(api.images);
  context.mock.method(api.images, "import", (...[header, data, signal]: Parameters<typeof importImage>) => {
    sentBytes = header.files?.reduce((sum, { sizeBytes = 0 }) => sum + Number(sizeBytes), 0) ?? 0;
    return importImage(header, data, signal);
  });
  return {
    ...scene,
    /** Returns the bytes that were sent. */
    async importShop(source: string | Buffer): Promise<number> {
      const path = Buffer.isBuffer(source) ? await scene.write("shop.tar", source) : source;
      await scene.succeed("image", "import", "shop", path, "--kernel", kernelPath);
      return sentBytes;
    },
  };
}

test("only new layers are sent and stored, from every kind of source, and wherever they are in the image", async (context) => {
  const { api, importShop, write } = await startImports(context);
  const wholeBytes = await importShop(archiveOfApp([system, libraries], "1"));
  const usedBytes = () => api.cache.snapshot().usageOf("default").diskBytes;
  const before = usedBytes();
  const layout = join(api.directory, "layout");
  await mkdir(layout);
  await run("tar", ["-xf", await write("3.tar", archiveOfApp([system, libraries], "3")), "-C", layout]);
  const between = tarOf([{ name: "usr/.wh.0" }, { name: "same", type: "1", linkName: "usr/1/file-8" }]);
  for (const [version, source] of [
    ["2", gzipSync(archiveOfApp([system, libraries], "2", { pack: gzipSync }))],
    ["3", `oci:${layout}`],
    ["4", archiveOfApp([system, between, libraries], "4")],
  ] as const) {
    assert.ok((await importShop(source)) < wholeBytes / 100, version);
    assert.equal(await readFromDisk(api, "/version"), version);
  }
  assert.equal(await readFromDisk(api, "/usr/0/file-0"), "");
  assert.match(await readFromDisk(api, "/same"), /text text/);
  assert.equal(api.cache.snapshot().earlierImages.size, 3);
  assert.ok(usedBytes() - before < wholeBytes / 10, "the quota counts shared files once");
});

test("another node fetches only what a new version adds", async (context) => {
  const { api, importShop } = await startImports(context);
  let fetchedBytes = 0;
  async function fetchChunk(sha256: string): Promise<Uint8Array> {
    const chunk = await api.images.readChunk(sha256);
    fetchedBytes += chunk.length;
    return chunk;
  }
  const other = await openImageStore(join(api.directory, "other-node"), { fetchChunk });
  context.after(() => other.stop());
  async function fetchVersion(version: string): Promise<number> {
    await importShop(archiveOfApp([system, libraries], version));
    fetchedBytes = 0;
    await other.materialize(manifestOf(api), never);
    return fetchedBytes;
  }
  const [first, second] = [await fetchVersion("1"), await fetchVersion("2")];
  assert.ok(second > 0 && second < first / 20, `${second} of ${first} bytes`);
});

test("the same source is the same version, and its import replaces damaged layers", async (context) => {
  const { api, importShop, succeed } = await startImports(context);
  const archive = archiveOfApp([system, libraries], "1");
  const wholeBytes = await importShop(archive);
  const { digest, files } = manifestOf(api);
  assert.ok((await importShop(archive)) < wholeBytes / 100);
  const chunks = join(api.directory, "images", "chunks");
  const damaged = join(chunks, files.find(({ sizeBytes }) => sizeBytes > 6 * MEBIBYTE)?.chunkSha256[0] ?? "");
  const { size } = await stat(damaged);
  await rm(damaged);
  await writeFile(damaged, Buffer.alloc(size));
  await importShop(archive);
  assert.equal(manifestOf(api).digest, digest);
  assert.match(await readFromDisk(api, "/usr/0/file-0"), /text text/);
  await importShop(archiveOfApp([system], "2"));
  await succeed("image", "delete", "shop");
  assert.deepEqual([api.cache.snapshot().earlierImages.size, await readdir(chunks)], [0, []]);
});

test("an apply imports a source with new content, and gives the new version to what uses the image", async (context) => {
  const scene = await createApplyScene(context);
  await scene.write("kernel", kernel);
  const image = '[[image]]\nname = "shop"\nsource = "shop.tar"\nkernel = "kernel"\n';
  const job = vmTable("report", 'image = "shop"', "on_demand = true").replace("[[vm]]", "[[job]]");
  const file = image + groupTable("web", 'image = "shop"') + job + vmTable("db", 'image = "shop"');
  await scene.write("shop.tar", archiveOfApp([], "1"));
  await applied(scene, file);
  assert.equal((await scene.diff(file)).exitCode, 0);

  await scene.write("shop.tar", archiveOfApp([], "2"));
  const { exitCode, output } = await scene.diff(file);
  assert.equal(exitCode, 1);
  for (const line of [
    /~ image shop\n +its source has new content/,
    /~ group web\n.*starts a release/s,
    /~ job report/,
    /~ vm db.*\n +image: changed/,
  ]) {
    assert.match(output, line);
  }
  assert.match(await refused(scene, file), /--replace-root-disk/);
  await applied(scene, file, "--replace-root-disk");
  assert.equal(await readFromDisk(scene.api, "/version"), "2");
  assert.equal(scene.api.cache.snapshot().findVm("db")?.intent.imageDigest, manifestOf(scene.api).digest);
  assert.equal((await scene.diff(file)).exitCode, 0);

  await rm(join(scene.api.directory, "shop.tar"));
  const withoutSource = await scene.diff(file);
  assert.equal(withoutSource.exitCode, 0);
  assert.match(withoutSource.errors, /image shop stays as it is, because this machine lacks .*shop.tar/);
  await scene.write("kernel", Buffer.concat([kernel, Buffer.from("2")]));
  assert.match(await refused(scene, file), /it is unknown whether the source has changed: .*shop.tar cannot be read/);
  await scene.write("shop.tar", "");
  assert.match(await refused(scene, file), /it is unknown whether the source has changed: .*shop.tar is empty/);
});

test("the checksum of an archive still pins its image", async (context) => {
  const scene = await createApplyScene(context);
  await scene.write("kernel", kernel);
  const archive = archiveOfApp([], "1");
  await scene.write("shop.tar", archive);
  const digest = hash("sha256", [kernel, archive].map((bytes) => `sha256:${hash("sha256", bytes)}`).join(" "));
  const file = `[[image]]\nname = "shop"\nsource = "shop.tar"\nkernel = "kernel"\ndigest = "sha256:${digest}"\n`;
  await applied(scene, file);
  assert.equal((await scene.diff(file)).exitCode, 0);
});

test("a project neither finds nor uses the layers of another one, until their image is shared", async (context) => {
  const scene = await startProjects(context);
  const { api, owner } = scene;
  await writeFile(join(api.directory, "kernel"), kernel);
  await writeFile(join(api.directory, "shop.tar"), archiveOfApp([libraries], "1"));
  await owner.run(`image import shop ${api.directory}/shop.tar --kernel ${api.directory}/kernel`);
  await owner.run("project create blog");
  const images = (await scene.logIn("eve", "--role operator --project blog")).client(ImageService);
  const { files } = manifestOf(api);
  const request = {
    project: "blog",
    name: "shop",
    diffIds: [hash("sha256", libraries)],
    sha256: [hash("sha256", kernel)],
  };
  assert.deepEqual((await images.listReusableFiles(request)).files, []);
  for (const { role, sha256 } of files.slice(0, 2)) {
    const named = { role: role === "kernel" ? ImageFileRole.KERNEL : ImageFileRole.LAYERS, sha256, isStored: true };
    const first = { project: "blog", message: { case: "header" as const, value: { name: "copy", files: [named] } } };
    await assert.rejects(images.importImage(Readable.from([first])), /no image of the project has a file/);
  }
  await owner.run("image share shop");
  assert.equal((await images.listReusableFiles(request)).files.length, 2);
});
