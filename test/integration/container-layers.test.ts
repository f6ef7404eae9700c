/** Invalid container layers. The image contains their valid parts, and nothing outside the image changes. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtemp, open, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { gzipSync, zstdCompressSync } from "node:zlib";
import type { ImageStore } from "#image/image-store.ts";
import { BlixardError } from "#base/errors.ts";
import { formatTarHeader } from "#base/tar-header.ts";
import { aKernel, openImageStore, flattenDisk } from "#test/support/image-files.ts";
import { archiveOfLayers, type LayerEntry, tarOf } from "#test/support/layer-image.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { imageConfigOf } from "#model/image/image-config.ts";
import { parseOciConfig } from "#model/image/oci-image.ts";

const run = promisify(execFile);
const never = new AbortController().signal;
const telemetry = createMemoryTelemetry();
let directory: string;
let images: ImageStore;

before(async () => {
  directory = await mkdtemp(join(tmpdir(), "blixard-layers-"));
  await writeFile(join(directory, "victim"), "untouched");
  images = await openImageStore(join(directory, "images"), { telemetry });
});
after(async () => {
  await images.stop();
  await rm(directory, { recursive: true });
});

/** @returns the output of a command of debugfs on the image's disk */
async function importLayers(archive: Buffer): Promise<(command: string) => Promise<string>> {
  const kernel = aKernel(2048);
  const files = [
    { role: "kernel", sizeBytes: kernel.length },
    { role: "disk", sizeBytes: archive.length },
  ];
  using imported = await images.import(
    { name: "app", files, operationId: "op" },
    Readable.from([kernel, archive]),
    never,
  );
  const { disk } = await images.materialize(imported.manifest, never);
  const raw = join(directory, "disk.raw");
  await flattenDisk(disk, raw);
  for (const path of [disk?.path ?? "", disk?.layerPaths?.[0] ?? ""]) await run("qemu-img", ["check", path]);
  // It reports wrong counts of free blocks without failing.
  assert.doesNotMatch((await run("e2fsck", ["-fn", raw])).stdout, /\? no/);
  return async (command) => (await run("debugfs", ["-R", command, raw])).stdout;
}

async function refusal(archive: Buffer): Promise<BlixardError> {
  const error: unknown = await importLayers(archive).then(
    () => assert.fail("the import succeeded"),
    (reason: unknown) => reason,
  );
  assert.ok(error instanceof BlixardError, String(error));
  assert.deepEqual(await readdir(join(directory, "images", "temporary")), []);
  return error;
}

const layer = (...entries: readonly LayerEntry[]): Buffer => tarOf(entries);
const app: LayerEntry = { name: "bin/app", content: "program", mode: 0o755 };
const sha256Of = (data: Buffer | string): string => createHash("sha256").update(data).digest("hex");

test("paths and links that lead outside stay inside the image", async () => {
  const victim = join(directory, "victim");
  const look = await importLayers(
    archiveOfLayers([
      layer(
        app,
        { name: "../../../../../../../../escaped", content: "up" },
        { name: "/absolute", content: "absolute" },
        { name: "out", type: "2", linkName: directory },
        { name: "out/victim", content: "changed through a link" },
        { name: "up", type: "2", linkName: "../../../../../../.." },
        { name: `up${victim}`, content: "changed through a link upwards" },
      ),
      layer({ name: "out/victim", content: "changed by the next layer" }),
    ]),
  );
  assert.equal(await readFile(victim, "utf8"), "untouched");
  assert.equal(await look("cat /escaped"), "up");
  assert.equal(await look("cat /absolute"), "absolute");
  assert.deepEqual((await readdir(directory)).toSorted(), ["disk.raw", "images", "victim"]);
});

test("an image with empty fields, as Docker and other builders write them, runs its command", async () => {
  const nothing = { Env: null, Labels: null, Volumes: null, ExposedPorts: null, OnBuild: null, WorkingDir: "" };
  for (const fields of [
    { config: { ...nothing, Entrypoint: [""], Cmd: ["/bin/app"] }, history: null },
    { config: { Entrypoint: null, Cmd: ["/bin/app"] }, os: "", architecture: "", created: "0001-01-01T00:00:00Z" },
  ]) {
    const look = await importLayers(archiveOfLayers([layer(app)], { fields }));
    const config = imageConfigOf(parseOciConfig(await look("cat /.blixard/config.json")));
    assert.deepEqual([config.entrypoint.length, config.command], [0, ["/bin/app"]]);
  }
});

test("a node knows the configuration of a container image, also of one that a backup brings back", async () => {
  const Healthcheck = { Test: ["CMD", "/bin/app"], Interval: 2e9, StartPeriod: 9e9 };
  const config = { Cmd: ["/bin/app"], Env: ["A=grüß"], ExposedPorts: { "80/tcp": {} }, Healthcheck };
  async function load(commandLine: string, parts: readonly (readonly [string, Buffer])[]) {
    const files = parts.map(([role, { length }]) => ({ role, sizeBytes: length }));
    const data = Readable.from(parts.map(([, content]) => content));
    using imported = await images.import(
      { name: "app", files, commandLine, guestAgent: commandLine !== "", operationId: "op" },
      data,
      never,
    );
    return await images.materialize(imported.manifest, never);
  }
  const image = await load("", [["disk", archiveOfLayers([layer(app)], { fields: { config } })]]);
  assert.deepEqual([image.kernelPath, image.usesNodeKernel, image.guestAgent], [undefined, true, true]);
  assert.deepEqual(image.config, imageConfigOf({ config }));
  const restored = await load(image.commandLine, [
    ["layers", await readFile(image.disk?.layerPaths?.[0] ?? "")],
    ["disk", await readFile(image.disk?.path ?? "")],
  ]);
  assert.deepEqual([restored.digest, restored.config], [image.digest, image.config]);
});

test("a hard link to a file of the host does not bring it into the image", async () => {
  const archive = archiveOfLayers([
    layer(app, { name: "stolen", type: "1", linkName: `../../../../../../../..${directory}/victim` }),
  ]);
  assert.match(String((await refusal(archive)).cause), /the hard link "stolen" names no file of the image/);
});

test("deletions, replacements and attributes follow the specification", async () => {
  const longName = `long/${"n".repeat(200)}`;
  const look = await importLayers(
    archiveOfLayers([
      layer(
        app,
        { name: "removed", content: "old" },
        { name: "emptied", type: "5", mode: 0o755 },
        { name: "emptied/old", content: "old" },
        { name: "twice", content: "first" },
        { name: "twice", content: "second" },
        { name: "becomes-file", type: "5", mode: 0o755 },
        { name: "becomes-file/inside", content: "old" },
        { name: "original", content: "shared" },
        { name: "hard", type: "1", linkName: "original" },
        { name: "pipe", type: "6" },
        { name: "null", type: "3" },
      ),
      layer(
        { name: ".wh.removed" },
        { name: ".wh.never-was" },
        { name: "emptied/.wh..wh..opq" },
        { name: "emptied/new", content: "new" },
        { name: "becomes-file", content: "now a file" },
        { name: "short", content: "long", pax: { path: longName, "SCHILY.xattr.user.note": "kept" } },
      ),
    ]),
  );
  assert.equal(await look("cat /removed"), "");
  assert.equal(await look("cat /emptied/old"), "");
  assert.equal(await look("cat /emptied/new"), "new");
  assert.equal(await look("cat /twice"), "second");
  assert.equal(await look("cat /becomes-file"), "now a file");
  assert.equal(await look("cat /hard"), "shared");
  assert.match(await look("stat /hard"), /Links: 2/);
  assert.match(await look("stat /pipe"), /Type: FIFO/);
  assert.match(await look("stat /null"), /Type: character/);
  assert.equal(await look(`cat /${longName}`), "long");
  assert.match(await look(`ea_list /${longName}`), /user\.note \(4\) = "kept"/);
});

/** CAP_NET_RAW and CAP_SETFCAP. These bytes are not valid as text. */
const FILE_CAPABILITY = Buffer.from("0100000200200080000000000000000000000000", "hex");

test("files keep their owners, modes and capabilities, and folders that no layer lists belong to root", async (context) => {
  // As in the node's service.
  const umask = process.umask(0o077);
  context.after(() => process.umask(umask));
  const owned = (uid: number, gid: number) => ({ uid: String(uid), gid: String(gid) });
  const look = await importLayers(
    archiveOfLayers([
      layer(
        app,
        { name: "bin/su", mode: 0o4755 },
        { name: "bin/wall", mode: 0o6711, pax: owned(65_532, 5) },
        { name: "bin/ping", pax: { "SCHILY.xattr.security.capability": FILE_CAPABILITY, ...owned(7, 8) } },
        { name: "link", type: "2", linkName: "/bin/su", pax: owned(33, 34) },
        { name: "closed", type: "5", mode: 0o000, pax: owned(1_000_660_000, 197_121) },
        { name: "closed/shadow", mode: 0o000, content: "secret" },
        { name: "shared", type: "5", mode: 0o3775, pax: owned(0, 50) },
      ),
      layer({ name: "shared/unlisted/file" }, { name: "closed/hard", type: "1", linkName: "bin/wall" }),
    ]),
  );
  const expected = {
    "/": "0755 0:0",
    "/lost+found": "0700 0:0",
    "/bin": "0755 0:0",
    "/bin/su": "04755 0:0",
    "/bin/wall": "06711 65532:5",
    "/bin/ping": "0644 7:8",
    "/link": "0777 33:34",
    "/closed": "0000 1000660000:197121",
    "/closed/shadow": "0000 0:0",
    "/closed/hard": "06711 65532:5",
    "/shared": "03775 0:50",
    "/shared/unlisted": "0755 0:0",
  };
  for (const [path, facts] of Object.entries(expected)) {
    const [, mode, uid, gid] = /Mode: +(\d+).*User: +(\d+) +Group: +(\d+)/s.exec(await look(`stat ${path}`)) ?? [];
    assert.equal(`${mode} ${uid}:${gid}`, facts, path);
  }
  assert.equal(await look("cat /closed/shadow"), "secret");
  assert.match(await look("ea_list /bin/ping"), /security\.capability \(20\) = 01 00 00 02 00 20 00 80 /);
});

test("attributes that only the host's root may set are left out, and the layer is still checked", async () => {
  const pax = {
    "SCHILY.xattr.security.capability": FILE_CAPABILITY,
    "SCHILY.xattr.security.ima": "signature",
    "SCHILY.xattr.trusted.note": "of the builder",
    "SCHILY.xattr.user.note": "kept",
  };
  const marked = layer({ ...app, pax });
  const look = await importLayers(archiveOfLayers([marked, marked], { pack: gzipSync }));
  const names = (await look("ea_list /bin/app")).match(/\w+\.\w+/g);
  assert.deepEqual(names?.toSorted(), ["security.capability", "user.note"]);
  assert.match(JSON.stringify(telemetry.logs.at(-1)), /leaves out 2 privileged extended attributes/);
  const { cause } = await refusal(archiveOfLayers([layer(app)], { pack: () => marked }));
  assert.match(String(cause), /other content than its config says/);
});

for (const [name, pack, mediaType] of [
  ["gzip", gzipSync, "application/vnd.docker.image.rootfs.diff.tar.gzip"],
  ["zstd", zstdCompressSync, "application/vnd.oci.image.layer.v1.tar+zstd"],
] as const) {
  test(`layers may be compressed (${name})`, async () => {
    const look = await importLayers(archiveOfLayers([layer(app)], { pack, mediaType }));
    assert.equal(await look("cat /bin/app"), "program");
  });
}

test("an archive in the older format of Docker, which podman writes, is imported", async () => {
  const layers = [layer(app), layer({ name: "second", content: "2" })];
  const [first, second] = layers.map(sha256Of);
  const config = JSON.stringify({
    os: "linux",
    architecture: "amd64",
    config: { Entrypoint: ["/bin/app"] },
    rootfs: { type: "layers", diff_ids: [first, second, second].map((sum) => `sha256:${sum}`) },
  });
  const manifest = [
    {
      Config: `${sha256Of(config)}.json`,
      RepoTags: ["app:1"],
      Layers: [`${first}.tar`, `${second}.tar`, "old/layer.tar"],
    },
  ];
  const look = await importLayers(
    tarOf([
      { name: `${first}.tar`, content: layers[0] ?? "" },
      { name: `${second}.tar`, content: layers[1] ?? "" },
      { name: "old/layer.tar", type: "2", linkName: `../${second}.tar` },
      { name: `${sha256Of(config)}.json`, content: config },
      { name: "manifest.json", content: JSON.stringify(manifest) },
    ]),
  );
  assert.equal(await look("cat /second"), "2");
});

for (const [tools, configName, isConfigFirst, layerName] of [
  ["crane, ko and kaniko", (sum: string) => `sha256:${sum}`, true],
  ["Jib", () => "config.json", false],
  ["scripts", () => "image.json", false, "layer.tar"],
] as const) {
  test(`an archive as ${tools} write it is imported`, async () => {
    const plain = layer(app);
    const packed = { name: layerName ?? `${sha256Of(gzipSync(plain))}.tar.gz`, content: gzipSync(plain) };
    const description = JSON.stringify({
      os: "linux",
      architecture: "amd64",
      config: { Entrypoint: ["/bin/app"] },
      rootfs: { type: "layers", diff_ids: [`sha256:${sha256Of(plain)}`] },
    });
    const config = { name: configName(sha256Of(description)), content: description };
    const manifest = [{ Config: config.name, RepoTags: ["app:1"], Layers: [packed.name] }];
    const look = await importLayers(
      tarOf([
        ...(isConfigFirst ? [config, packed] : [packed, config]),
        { name: "manifest.json", content: JSON.stringify(manifest) },
      ]),
    );
    assert.equal(await look("cat /bin/app"), "program");
  });
}

test("a sparse file or a small layer that would fill the node's disk is refused before it is unpacked", async () => {
  const huge = {
    "GNU.sparse.major": "0",
    "GNU.sparse.minor": "1",
    "GNU.sparse.map": "0,0",
    "GNU.sparse.size": String(2 ** 44),
  };
  const sparse = await refusal(archiveOfLayers([layer(app, { name: "huge", pax: huge })]));
  assert.equal(sparse.code, "IMAGE_INVALID");
  assert.match(String(sparse.cause), /more data than an image may have/);
  const deep = await refusal(archiveOfLayers([layer({ name: "x", pax: { path: `${"d/".repeat(400_000)}x` } })]));
  assert.match(String(deep.cause), /a path with 400001 parts/);
  const pax = { "SCHILY.xattr.security.capability": FILE_CAPABILITY, path: `${"d/".repeat(200)}x` };
  assert.match(String((await refusal(archiveOfLayers([layer({ name: "x", pax })]))).cause), /a path with 201 parts/);
});

test("a small archive with a huge file is refused before the file fills the disk of the node", async () => {
  const header = formatTarHeader({ name: "blobs/sha256/huge", sizeBytes: 2 ** 37 });
  const { cause } = await refusal(gzipSync(Buffer.concat([header, Buffer.alloc(8192)])));
  assert.match(String(cause), /more data than an image may have/);
});

test("whiteouts remove only what lower layers have, and never follow a link of their own layer", async () => {
  const file = (name: string): LayerEntry => ({ name, content: name });
  const look = await importLayers(
    archiveOfLayers([
      layer(
        ...["late/old", "late/sub/old", "moved/file", "target/file", "usr/lib/old", "first"].map(file),
        ...["lib", "real"].map((name) => ({ name, type: "2", linkName: "usr/lib" })),
        { name: "second", type: "1", linkName: "first" },
      ),
      layer(
        ...["late/sub/new", "late/.wh..wh..opq", "own", ".wh.own", "lib/new", ".wh.first"].map(file),
        { name: "moved", type: "2", linkName: "target" },
        { name: "moved/.wh.file" },
        { name: "real", type: "5", mode: 0o755 },
        { name: "real/.wh..wh..opq" },
      ),
    ]),
  );
  const list = async (path: string) =>
    [...(await look(`ls -p ${path}`)).matchAll(/([^/.]+)\/\d*\/$/gm)].map(([, name]) => name);
  assert.deepEqual(await list("/late"), ["sub"]);
  assert.deepEqual(await list("/late/sub"), ["new"]);
  assert.deepEqual(await list("/target"), ["file"]);
  assert.deepEqual(await list("/usr/lib"), ["old", "new"]);
  assert.deepEqual(await list("/real"), []);
  assert.deepEqual([await look("cat /own"), await look("cat /second")], ["own", "first"]);
  assert.match(await look("stat /second"), /Links: 1/);
});

test("what a later layer has deleted cannot be read from the disk", async () => {
  await importLayers(
    archiveOfLayers([layer(app, { name: "key", content: "secret-of-the-build" }), layer({ name: ".wh.key" })]),
  );
  await using raw = await open(join(directory, "disk.raw"));
  const { buffer } = await raw.read(Buffer.alloc(2 ** 24), 0, 2 ** 24, 0);
  assert.deepEqual([buffer.includes("program"), buffer.includes("secret-of-the-build")], [true, false]);
});

test("large folders, files with many holes, long links, late times and access lists are kept", async () => {
  // More pieces than one block of extents holds.
  const holey = Buffer.concat(Array.from({ length: 1500 }, (_, index) => Buffer.alloc(8192).fill(`${index} `, 0, 100)));
  const accessList = Buffer.from(
    "0200000001000700ffffffff02000400e803000004000500ffffffff10000500ffffffff20000000ffffffff",
    "hex",
  );
  const pax = {
    mtime: "4102444800.25",
    "SCHILY.xattr.system.posix_acl_access": accessList,
    "SCHILY.xattr.user.long": "v".repeat(500),
  };
  const look = await importLayers(
    archiveOfLayers([
      layer(
        ...Array.from({ length: 9000 }, (_, index) => ({ name: `many/${index}` })),
        { name: "holey", content: holey },
        { name: "link", type: "2", pax: { linkpath: "t/".repeat(300) } },
        { name: "marked", pax },
        { name: "x", content: "bytes", pax: { path: Buffer.from("caf\xe9", "latin1") } },
      ),
    ]),
  );
  await look(`dump /holey ${directory}/holey`);
  assert.ok(holey.equals(await readFile(join(directory, "holey"))));
  assert.match(await look("stat /many/8999"), /Type: regular/);
  assert.equal(await look("cat /link"), "t/".repeat(300));
  assert.match(await look("stat /marked"), /mtime: 0xf4865700:3b9aca01 -- Fri Jan {2}1 \S+ 2100/);
  assert.match(await look("ea_get -x /marked system.posix_acl_access"), /02 00 04 00 e8 03 00 00 /);
  assert.match(await look("ea_get /marked user.long"), /v{500}/);
  assert.match(await look("ls -l /"), /caf\\xe9/);
});

test("an image with hundreds of layers is imported, and one with thousands is refused", async () => {
  const many = (count: number): readonly Buffer[] =>
    Array.from({ length: count }, (_, index) => layer({ name: `file-${index}`, content: String(index) }));
  const look = await importLayers(archiveOfLayers(many(300)));
  assert.equal(await look("cat /file-299"), "299");
  const refused = await refusal(archiveOfLayers(many(2000)));
  assert.match(String(refused.cause), /2000 layers, and at most 1000 are allowed/);
});

test("an image whose user does not exist is refused, and the hint says what to change", async () => {
  const { hint } = await refusal(archiveOfLayers([layer(app)], { user: "nobody-here" }));
  assert.match(hint ?? "", /Its USER is not in its \/etc\/passwd/);
});

test("damaged layers are refused, and nothing of them is left", async () => {
  const whole = layer(app, { name: "data", content: Buffer.alloc(100_000, "data") });
  for (const [what, pack, message] of [
    ["cut off", (data: Buffer) => data.subarray(0, 50_000), /its end is missing/],
    ["encrypted", (data: Buffer) => Buffer.from(data.map((byte) => byte ^ 0x5a)), /wrong checksum/],
    ["cut off when compressed", (data: Buffer) => gzipSync(data).subarray(0, 100), /cannot be decompressed/],
    [
      "other content than the config says",
      () => layer({ name: "bin/app", content: "other" }),
      /other content than its config/,
    ],
  ] as const) {
    const error = await refusal(archiveOfLayers([whole], { pack }));
    assert.equal(error.code, "IMAGE_INVALID", what);
    assert.match(String(error.cause), message, what);
  }
});

test("files that end with zeros keep their size", async () => {
  const content = Buffer.concat([Buffer.from("start"), Buffer.alloc(100_000)]);
  const look = await importLayers(archiveOfLayers([layer(app, { name: "data", content })]));
  assert.equal((await look("cat /data")).length, content.length);
});

test("a container image is refused before it unpacks to more than the project's quota leaves", async () => {
  const large = layer(app, { name: "zeros", content: "0".repeat(2 ** 21) });
  const folders = layer(app, ...Array.from({ length: 300 }, (_, index) => ({ name: `${index}/a/b`, content: "" })));
  for (const archive of [archiveOfLayers([large]), archiveOfLayers([folders])]) {
    const header = {
      name: "app",
      files: [{ role: "disk", sizeBytes: archive.length }],
      operationId: "op",
      roomBytes: 2 ** 20,
    };
    await assert.rejects(images.import(header, Readable.from([archive]), never), { code: "QUOTA_EXCEEDED" });
  }
});
