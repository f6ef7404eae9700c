/** Imports disks that real tools have written. Disks that refer to other files are refused. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdtemp, readdir, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { before, after, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import type { ImageStore } from "#image/image-store.ts";
import { BlixardError } from "#base/errors.ts";
import type { DiskFirmware, ImageManifest, MaterializedImage } from "#model/image/image.ts";
import { findTool } from "#process/find-tool.ts";
import { hasRoot } from "#test/support/capability.ts";
import { aKernel, aRawDisk, imageTools, openImageStore, flattenDisk } from "#test/support/image-files.ts";
import { aUefiDisk } from "#test/support/uefi-disk.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

const run = promisify(execFile);
const never = new AbortController().signal;
let directory: string;
let images: ImageStore;
/** Images in the store. Their chunks must not be deleted. */
const manifests: ImageManifest[] = [];

before(async () => {
  directory = await mkdtemp(join(tmpdir(), "blixard-image-disks-"));
  images = await openImageStore(join(directory, "images"), { listManifests: () => Promise.resolve(manifests) });
});
after(async () => {
  await images.stop();
  await rm(directory, { recursive: true });
});

async function qemuImg(...args: string[]): Promise<void> {
  await run("qemu-img", args, { cwd: directory });
}

async function importDisk(
  file: string,
  details: { readonly sha256?: string; readonly sha512?: string; readonly firmware?: DiskFirmware } = {},
  store = images,
  kernel: Buffer = Buffer.alloc(0),
): Promise<MaterializedImage> {
  const data = await readFile(join(directory, file));
  const disk = { role: "disk", sizeBytes: data.length, ...details };
  const files = kernel.length === 0 ? [disk] : [{ role: "kernel", sizeBytes: kernel.length }, disk];
  using imported = await store.import(
    { name: "disk", files, operationId: "op" },
    (async function* () {
      yield kernel;
      yield data;
    })(),
    never,
  );
  manifests.push(imported.manifest);
  return await store.materialize(imported.manifest, never);
}

test("a standalone qcow2 image is stored unchanged, and QEMU finds no error in it", async () => {
  for (const options of [
    "compat=1.1",
    "compat=0.10",
    "compat=1.1,compression_type=zstd",
    "compat=1.1,extended_l2=on",
  ]) {
    await qemuImg("create", "-q", "-f", "qcow2", "-o", options, "plain.qcow2", "64M");
    const { disk } = await importDisk("plain.qcow2");
    assert.equal(disk?.format, "qcow2");
    await qemuImg("check", "-q", "-f", "qcow2", disk.path);
  }
});

test("a qcow2 image may contain snapshots and bitmaps, and is refused if its end is missing", async () => {
  await qemuImg("create", "-q", "-f", "raw", "source.raw", "12M");
  await writeFile(join(directory, "source.raw"), randomBytes(12 * 2 ** 20));
  const variants: readonly (readonly string[])[] = [
    ["-o", "compat=0.10"],
    ["-o", "cluster_size=512"],
    ["-o", "refcount_bits=1"],
    ["-o", "refcount_bits=64,extended_l2=on"],
    ["-o", "preallocation=metadata"],
    ["-c", "-o", "compression_type=zstd"],
  ];
  for (const options of variants) {
    await qemuImg("convert", "-O", "qcow2", ...options, "source.raw", "full.qcow2");
    if (!options.join().includes("refcount_bits=1")) await qemuImg("snapshot", "-c", "before", "full.qcow2");
    if (!options.join().includes("0.10")) await qemuImg("bitmap", "--add", "full.qcow2", "changes");
    assert.equal((await importDisk("full.qcow2")).disk?.format, "qcow2", options.join(" "));
    await truncate(join(directory, "full.qcow2"), Math.floor((await stat(join(directory, "full.qcow2"))).size / 2));
    await assert.rejects(importDisk("full.qcow2"), (error: Error) => {
      assert.match(String(error.cause), /the disk is incomplete/, options.join(" "));
      return true;
    });
  }
});

/** A disk with a partition table and random data. */
async function writeRawDisk(name: string, mebibytes = 9): Promise<void> {
  await writeFile(join(directory, name), aRawDisk(mebibytes * 2 ** 20));
}

for (const { format, options = [] } of [
  { format: "vmdk" },
  { format: "vmdk", options: ["-o", "subformat=streamOptimized"] },
  { format: "vhdx" },
  { format: "vhdx", options: ["-o", "subformat=fixed"] },
  { format: "vdi" },
  { format: "vpc", options: ["-o", "force_size=on"] },
]) {
  test(`a disk of another hypervisor is converted completely (${[format, ...options].join(" ")})`, async () => {
    await writeRawDisk("source.raw");
    await qemuImg("convert", "-f", "raw", "-O", format, ...options, "source.raw", "foreign");
    const { disk } = await importDisk("foreign");
    assert.equal(disk?.format, "qcow2");
    await qemuImg("compare", "-f", "raw", "-F", "qcow2", "source.raw", disk.path);
    assert.deepEqual(await readdir(join(directory, "images", "temporary")), []);
  });
}

/**
 * Finds a `qemu-img` first that has too little memory for its threads, as on a busy host.
 * @param failures how often, before it works
 */
async function withStarvedQemuImg(context: TestContext, failures: number): Promise<ImageStore> {
  const folder = await createTestFolder("blixard-starved-");
  // At least 20 MB are needed to load the program and its libraries, and always more than 100 MB for its threads.
  const memoryBytes = 60_000_000;
  const real = findTool("qemu-img", imageTools.tools);
  const install = (limit: string): Promise<void> =>
    writeFile(join(folder, "qemu-img"), `#!/bin/sh\nexec ${limit} ${real} "$@"\n`, { mode: 0o755 });
  await install(`prlimit --as=${memoryBytes}`);
  let attempts = 0;
  const store = await openImageStore(join(folder, "images"), {
    tools: { ...imageTools.tools, path: `${folder}:${imageTools.tools.path}` },
    clock: {
      ...imageTools.clock,
      async delay(delayMs, signal) {
        // Only the pauses between attempts are that long.
        if (delayMs < 1_000) return imageTools.clock.delay(delayMs, signal);
        if (++attempts === failures) await install("");
      },
    },
  });
  context.after(() => store.stop());
  return store;
}

test("a short lack of memory only delays the conversion of a disk", async (context) => {
  await writeRawDisk("source.raw");
  await qemuImg("convert", "-f", "raw", "-O", "vmdk", "source.raw", "foreign");
  const { disk } = await importDisk("foreign", {}, await withStarvedQemuImg(context, 2));
  await qemuImg("compare", "-f", "raw", "-F", "qcow2", "source.raw", disk?.path ?? "");
});

test("if the host has no memory, the error does not blame the disk", async (context) => {
  await writeRawDisk("source.raw");
  await qemuImg("convert", "-f", "raw", "-O", "vmdk", "source.raw", "foreign");
  const store = await withStarvedQemuImg(context, 1000);
  await assert.rejects(importDisk("foreign", {}, store), (error) => {
    assert.ok(error instanceof BlixardError);
    assert.equal(error.code, "RESOURCES_EXHAUSTED", String(error.cause));
    assert.match(error.hint ?? "", /Try again/);
    return true;
  });
});

for (const [what, command] of [
  ["zstd with metadata first, as pzstd writes it", "printf 'P*M\\030\\004\\000\\000\\000meta'; zstd -q -c"],
  ["zstd in several frames", "head -c 512 | zstd -q -c; zstd -q -c"],
  ["gzip in several members", "head -c 512 | gzip -c; gzip -c"],
  ["xz in several streams", "head -c 512 | xz -0 -c; xz -0 -c"],
] as const) {
  test(`a compressed disk may have several parts (${what})`, async () => {
    const source = aRawDisk(200_000);
    await writeFile(join(directory, "source.raw"), source);
    // `head` reads no further than it must, because the input is a file.
    await run("sh", ["-c", `{ ${command}; } < source.raw > compressed`], { cwd: directory });
    const { disk } = await importDisk("compressed");
    assert.ok((await readFile(disk?.path ?? "")).equals(source));
  });
}

test("zeros after a compressed disk, as on a tape or a block device, neither spoil it nor hide a wrong checksum", async () => {
  const source = aRawDisk(200_000);
  const padded = Buffer.concat([gzipSync(source), Buffer.alloc(5 * 2 ** 20)]);
  await writeFile(join(directory, "padded.gz"), padded);
  const { disk } = await importDisk("padded.gz", { sha256: createHash("sha256").update(padded).digest("hex") });
  assert.ok((await readFile(disk?.path ?? "")).equals(source));
  await assert.rejects(importDisk("padded.gz", { sha256: "0".repeat(64) }), (error: Error) => {
    assert.match(String(error.cause), /the disk has the sha256 checksum/);
    return true;
  });
});

for (const [tool, ...options] of [["gzip"], ["xz", "-0"], ["zstd", "-q"]] as const) {
  // More than a chunk. xz would need seconds for it.
  const mebibytes = tool === "xz" ? 1 : 5;
  test(`a compressed disk is decompressed, in each format (${tool})`, async () => {
    await writeRawDisk("source.raw", mebibytes);
    await qemuImg("convert", "-f", "raw", "-O", "qcow2", "source.raw", "source.qcow2");
    await qemuImg("convert", "-f", "raw", "-O", "vhdx", "source.raw", "source.vhdx");
    for (const [file, format] of [
      ["source.raw", "raw"],
      ["source.qcow2", "qcow2"],
      ["source.vhdx", "qcow2"],
    ] as const) {
      const { stdout } = await run(tool, [...options, "--stdout", file], {
        cwd: directory,
        encoding: "buffer",
        maxBuffer: 2 ** 26,
      });
      await writeFile(join(directory, "compressed"), stdout);
      const { disk } = await importDisk("compressed", { sha256: createHash("sha256").update(stdout).digest("hex") });
      assert.equal(disk?.format, format);
      await qemuImg("compare", "-f", "raw", "-F", format, "source.raw", disk.path);
    }
  });

  test(`a compressed disk whose end is missing is refused (${tool})`, async () => {
    await writeRawDisk("source.raw", mebibytes);
    await run("sh", ["-c", `${tool} ${options.join(" ")} --stdout source.raw | head -c ${mebibytes}000000 > cut`], {
      cwd: directory,
    });
    await assert.rejects(importDisk("cut"), (error: Error) => {
      assert.match(String(error.cause), /cannot be decompressed with .*: .*end/i);
      return true;
    });
  });
}

test("a disk that needs UEFI is recognized by its content, in every format", async () => {
  await writeFile(join(directory, "uefi.raw"), aUefiDisk("X64", randomBytes(3_000_000)));
  assert.equal((await importDisk("uefi.raw")).disk?.firmware, "uefi");
  for (const options of [
    ["-o", "compat=0.10"],
    ["-o", "cluster_size=512"],
    ["-o", "extended_l2=on"],
    ["-c"],
    ["-c", "-o", "compression_type=zstd"],
  ]) {
    await qemuImg("convert", "-O", "qcow2", ...options, "uefi.raw", "uefi.qcow2");
    assert.equal((await importDisk("uefi.qcow2")).disk?.firmware, "uefi", options.join(" "));
  }
  await writeRawDisk("bios.raw");
  assert.equal((await importDisk("bios.raw")).disk?.firmware, "bios");
});

test("a disk whose UEFI boot entry was only on its old machine is refused, unless the user chooses otherwise", async () => {
  await writeFile(join(directory, "installed.raw"), aUefiDisk("X64", randomBytes(1000), "DEBIAN"));
  await assert.rejects(importDisk("installed.raw"), (error: Error) => {
    assert.match(String(error.cause), /no boot program at EFI\/BOOT\/BOOTX64\.EFI/);
    return true;
  });
  assert.equal((await importDisk("installed.raw", { firmware: "uefi" })).disk?.firmware, "uefi");
});

test("a file system without a boot sector, as Firecracker uses it, is refused until it comes with its kernel", async () => {
  await run("truncate", ["--size=8M", "rootfs.ext4"], { cwd: directory });
  await run("mkfs.ext4", ["-q", "rootfs.ext4"], { cwd: directory });
  await qemuImg("convert", "-f", "raw", "-O", "qcow2", "rootfs.ext4", "rootfs.qcow2");
  for (const file of ["rootfs.ext4", "rootfs.qcow2"]) {
    await assert.rejects(importDisk(file), (error) => {
      assert.ok(error instanceof BlixardError);
      assert.match(String(error.cause), /only a file system \(ext4\) without a boot loader/);
      assert.match(error.hint ?? "", /--kernel/);
      return true;
    });
    assert.ok((await importDisk(file, {}, images, aKernel(2048))).disk);
  }
});

test("a disk with large sectors is refused, because its tables would be in the wrong place", async () => {
  const disk = Buffer.alloc(2 ** 20);
  disk.write("EFI PART", 4096, "latin1");
  await writeFile(join(directory, "large.raw"), disk);
  await assert.rejects(importDisk("large.raw"), (error: Error) => {
    assert.match(String(error.cause), /sectors of 4096 bytes/);
    return true;
  });
});

test("a disk for machines of another architecture is refused", async () => {
  await writeFile(join(directory, "arm.raw"), aUefiDisk("AA64", randomBytes(1000)));
  await qemuImg("convert", "-c", "-O", "qcow2", "arm.raw", "arm.qcow2");
  for (const file of ["arm.raw", "arm.qcow2"]) {
    await assert.rejects(importDisk(file), (error: Error) => {
      assert.match(String(error.cause), /the disk is for arm64 machines/);
      return true;
    });
  }
});

test("a container image is converted to a disk with its files, user, directory, environment and program", async (context) => {
  if (!hasRoot(context)) return;
  await writeContainerImage(directory);
  await run("tar", ["-cf", "app.tar", "-C", "layers", "."], { cwd: directory });
  await assert.rejects(importDisk("app.tar", { sha256: "0".repeat(64) }), (error: Error) => {
    assert.match(String(error.cause), /the disk has the sha256 checksum/);
    return true;
  });
  const { disk } = await importDisk("app.tar", {}, images, aKernel(2048));
  await flattenDisk(disk, join(directory, "app.raw"));
  const look = async (command: string) => (await run("debugfs", ["-R", command, "app.raw"], { cwd: directory })).stdout;
  assert.equal(await look("cat /added"), "new");
  assert.equal(await look("cat /removed"), "");
  assert.match(await look("stat /outside"), /Fast link dest: "\/etc"/);
  assert.match(await look("stat /bin/su"), /Mode: +04755/);
  const program = await look("cat /.blixard/program");
  assert.match(program, /^user=web /);
  assert.match(program, /^enter_image\(\) \{ enter_container \/srv .*'GREETING=it'\\''s me'/m);
  assert.match(program, /^image_program\(\) .* set -- -c id; enter sh "\$@"; \}$/m);
  assert.deepEqual(await readdir(join(directory, "images", "temporary")), []);
});

test("a container image for another architecture, or with parts missing, is refused", async (context) => {
  if (!hasRoot(context)) return;
  await writeContainerImage(directory);
  const umoci = findTool("umoci", imageTools.tools);
  await run(umoci, ["config", "--image", "layers:app", "--architecture", "arm64"], { cwd: directory });
  await run("tar", ["-cf", "arm.tar", "-C", "layers", "."], { cwd: directory });
  await run("tar", ["-cf", "part.tar", "-C", "layers", "index.json", "oci-layout"], { cwd: directory });
  for (const [file, message] of [
    ["arm.tar", /for linux\/arm64, and guests are linux\/amd64/],
    ["part.tar", /the container image cannot be used: a part of it is missing/],
  ] as const) {
    await assert.rejects(importDisk(file), (error: Error) => {
      assert.match(String(error.cause), message);
      return true;
    });
  }
  assert.deepEqual(await readdir(join(directory, "images", "temporary")), []);
});

test("an archive with one disk can be imported: an OVA, or a sparse raw disk as clouds use it", async () => {
  const source = Buffer.concat([
    aRawDisk(2 ** 20),
    Buffer.alloc(9 * 2 ** 20),
    randomBytes(5000),
    Buffer.alloc(2 ** 20),
  ]);
  await writeFile(join(directory, "disk.raw"), source.subarray(0, 11 * 2 ** 20));
  await qemuImg("convert", "-f", "raw", "-O", "vmdk", "-o", "subformat=streamOptimized", "disk.raw", "app-disk1.vmdk");
  await writeFile(join(directory, "app.ovf"), "<?xml version='1.0'?><Envelope/>");
  await run("cp", ["--sparse=always", "disk.raw", "sparse.raw"], { cwd: directory });
  await run("tar", ["--format=ustar", "-cf", "app.ova", "app.ovf", "app-disk1.vmdk"], { cwd: directory });
  await run("tar", ["--format=oldgnu", "-Sczf", "cloud.tar.gz", "sparse.raw"], { cwd: directory });
  await run("tar", ["--format=posix", "-Sczf", "posix.tar.gz", "sparse.raw"], { cwd: directory });

  for (const [file, format] of [
    ["app.ova", "qcow2"],
    ["cloud.tar.gz", "raw"],
    ["posix.tar.gz", "raw"],
  ] as const) {
    const { disk } = await importDisk(file);
    await qemuImg("compare", "-f", "raw", "-F", format, "disk.raw", disk?.path ?? "");
    // The checksum is that of the archive, with its padding.
    await assert.rejects(importDisk(file, { sha256: "0".repeat(64) }), (error: Error) => {
      assert.match(String(error.cause), /the disk has the sha256 checksum/);
      return true;
    });
  }
  for (const [files, message] of [
    [["app.ovf", "app-disk1.vmdk", "sparse.raw"], /several disks, such as app-disk1\.vmdk and sparse\.raw/],
    [["app.ovf"], /seems to be a tar archive, and no file in it is named as a disk/],
  ] as const) {
    await run("tar", ["-cf", "other.tar", ...files], { cwd: directory });
    await assert.rejects(importDisk("other.tar"), (error: Error) => {
      assert.match(String(error.cause), message);
      return true;
    });
  }
});

test("a disk with another checksum than expected is refused, and its bytes are removed", async () => {
  await writeRawDisk("source.raw");
  const sha512 = createHash("sha512").update("another file").digest("hex");
  await assert.rejects(importDisk("source.raw", { sha512 }), (error: Error) => {
    assert.match(String(error.cause), /the disk has the sha512 checksum [0-9a-f]{128}, not /);
    return true;
  });
  const right = createHash("sha512")
    .update(await readFile(join(directory, "source.raw")))
    .digest("hex");
  await importDisk("source.raw", { sha512: right.toUpperCase() });
});

test("a raw disk stays raw", async () => {
  await qemuImg("create", "-q", "-f", "raw", "plain.raw", "9M");
  const { disk } = await importDisk("plain.raw");
  assert.equal(disk?.format, "raw");
  assert.equal((await stat(disk.path)).size, 9 * 2 ** 20);
});

for (const [what, args] of [
  ["a backing file", ["-f", "qcow2", "-b", "base.qcow2", "-F", "qcow2", "hostile.qcow2"]],
  [
    "encryption",
    [
      ...["--object", "secret,id=key,data=secret", "-f", "qcow2"],
      // For LUKS, qemu-img measures its own speed first, which can fail on a busy machine.
      ...["-o", "encrypt.format=aes,encrypt.key-secret=key", "hostile.qcow2", "8M"],
    ],
  ],
  [
    "a backing file in the old format",
    ["-f", "qcow2", "-o", "compat=0.10", "-b", "base.qcow2", "-F", "qcow2", "hostile.qcow2"],
  ],
  ["an external data file", ["-f", "qcow2", "-o", "data_file=data.raw", "hostile.qcow2", "8M"]],
  ["a parent (vmdk)", ["-f", "vmdk", "-b", "parent.vmdk", "-F", "vmdk", "hostile.qcow2"]],
  ["data in other files (vmdk)", ["-f", "vmdk", "-o", "subformat=monolithicFlat", "hostile.qcow2", "8M"]],
  ["another hypervisor's format (qed)", ["-f", "qed", "hostile.qcow2", "8M"]],
] as const) {
  test(`a disk with ${what} is refused with a hint`, async () => {
    await qemuImg("create", "-q", "-f", "qcow2", "base.qcow2", "8M");
    await qemuImg("create", "-q", "-f", "vmdk", "parent.vmdk", "8M");
    await rm(join(directory, "hostile.qcow2"), { force: true });
    await qemuImg("create", "-q", ...args);
    await assert.rejects(importDisk("hostile.qcow2"), (error) => {
      assert.ok(error instanceof BlixardError, String(error));
      assert.equal(error.code, "IMAGE_INVALID");
      assert.ok((error.hint ?? "").length > 10);
      return true;
    });
  });
}
