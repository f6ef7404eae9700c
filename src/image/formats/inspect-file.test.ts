import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { BlixardError } from "#base/errors.ts";
import { aKernel } from "#test/support/image-files.ts";
import { inspectFile } from "./inspect-file.ts";

function bzImage(): Buffer {
  const start = Buffer.alloc(4096);
  start.writeUInt16LE(0xaa55, 0x1fe);
  start.write("HdrS", 0x202, "latin1");
  return start;
}

function elf({ machine = 62, segment = 4 } = {}): Buffer {
  const start = Buffer.alloc(4096);
  start.write("\x7fELF\x02\x01\x01", 0, "latin1");
  start.writeUInt16LE(2, 16);
  start.writeUInt16LE(machine, 18);
  start.writeBigUInt64LE(64n, 32);
  start.writeUInt16LE(56, 54);
  start.writeUInt16LE(2, 56);
  start.writeUInt32LE(1, 64);
  start.writeUInt32LE(segment, 64 + 56);
  return start;
}

interface Qcow2Fields {
  readonly version?: number;
  readonly backingOffset?: bigint;
  readonly clusterBits?: number;
  readonly virtualBytes?: bigint;
  readonly encryption?: number;
  readonly features?: bigint;
  readonly extension?: number;
}

function qcow2(fields: Qcow2Fields = {}): Buffer {
  const start = Buffer.alloc(65_536);
  start.write("QFI\xfb", 0, "latin1");
  start.writeUInt32BE(fields.version ?? 3, 4);
  start.writeBigUInt64BE(fields.backingOffset ?? 0n, 8);
  start.writeUInt32BE(fields.clusterBits ?? 16, 20);
  start.writeBigUInt64BE(fields.virtualBytes ?? 1n << 30n, 24);
  start.writeUInt32BE(fields.encryption ?? 0, 32);
  start.writeBigUInt64BE(fields.features ?? 0n, 72);
  start.writeUInt32BE(104, 100);
  start.writeUInt32BE(fields.extension ?? 0, 104);
  start.writeUInt32BE(8, 108);
  return start;
}

const inspect = (role: "kernel" | "initrd" | "disk", whole: Buffer) => inspectFile(role, whole, whole.length);

const isInvalid = (error: unknown): boolean => error instanceof BlixardError && error.code === "IMAGE_INVALID";

function refusal(start: Buffer): string {
  try {
    inspect("disk", start);
    return "accepted";
  } catch (error) {
    assert.ok(error instanceof BlixardError && error.code === "IMAGE_INVALID", String(error));
    assert.ok(error.hint !== undefined && error.hint !== "");
    return error.message;
  }
}

test("a bzImage and a PVH vmlinux are kernels", () => {
  assert.deepEqual(inspect("kernel", bzImage()), { diskFormat: undefined, virtualSizeBytes: undefined });
  assert.deepEqual(inspect("kernel", elf()), { diskFormat: undefined, virtualSizeBytes: undefined });
});

test("a file that QEMU could not start as a kernel is refused before it is stored", () => {
  for (const start of [
    Buffer.from("#!/bin/sh\n"),
    Buffer.alloc(0),
    elf({ machine: 183 }),
    elf({ segment: 1 }),
    elf().subarray(0, 20),
  ]) {
    assert.throws(() => inspect("kernel", start), isInvalid);
  }
});

test("the format of a disk is detected from its first bytes, not from its name", () => {
  assert.deepEqual(inspect("disk", Buffer.alloc(1024)), { diskFormat: "raw", virtualSizeBytes: 1024 });
  assert.deepEqual(inspect("disk", qcow2()), { diskFormat: "qcow2", virtualSizeBytes: 1 << 30 });
  assert.deepEqual(inspect("disk", qcow2({ version: 2 }).fill(0, 72, 112)), {
    diskFormat: "qcow2",
    virtualSizeBytes: 1 << 30,
  });
  assert.deepEqual(inspect("disk", qcow2({ features: 0b11000n })), { diskFormat: "qcow2", virtualSizeBytes: 1 << 30 });
});

test("a qcow2 disk that refers to another file of the host is refused", () => {
  assert.match(refusal(qcow2({ backingOffset: 512n })), /backing file/);
  assert.match(refusal(qcow2({ version: 2, backingOffset: 512n })), /backing file/);
  assert.match(refusal(qcow2({ features: 0b100n })), /another file of the host/);
  assert.match(refusal(qcow2({ extension: 0x44415441 })), /another file of the host/);
});

test("a qcow2 disk that is encrypted, damaged, unknown or too large is refused with a hint", () => {
  assert.match(refusal(qcow2({ version: 1 })), /version 1/);
  assert.match(refusal(qcow2({ encryption: 2 })), /encrypted/);
  assert.match(refusal(qcow2({ features: 0b10n })), /corrupt/);
  assert.match(refusal(qcow2({ features: 1n << 40n })), /unknown features/);
  assert.match(refusal(qcow2({ clusterBits: 63 })), /clusters/);
  assert.match(refusal(qcow2({ virtualBytes: 1n << 60n })), /virtual size/);
  assert.match(refusal(qcow2().subarray(0, 80)), /cut off/);
});

/** How a file given as a disk is refused. */
const refusalOf = (text: string, padding = 70_000): string =>
  refusal(Buffer.from(text.padEnd(padding, "\0"), "latin1"));

test("a web page, an error message or a text that was saved as an image is refused, with its type", () => {
  const page = "<!DOCTYPE html>\n<html><head><title>404 Not\nFound</title></head><body>nginx</body></html>\n";
  assert.equal(refusalOf(page, 0), 'the disk seems to be a web page (HTML), "404 Not Found"');
  assert.match(refusalOf("\n  <HTML lang=en><p>Please log in", 0), /a web page \(HTML\)$/);
  const denied = '<?xml version="1.0"?>\n<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>';
  assert.equal(refusalOf(denied, 0), 'the disk seems to be an XML document, "AccessDenied"');
  assert.match(refusalOf('{"message":"Not Found"}', 0), /a JSON document/);
  assert.match(refusalOf("version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 12345\n", 0), /Git LFS/);
  assert.match(refusalOf("c0ffee  debian-12-genericcloud-amd64.qcow2\n", 0), /a text file/);
});

test("archives and compressed disks are refused with the command that unpacks them", () => {
  const tar = Buffer.alloc(10_240);
  tar.write("debian.raw");
  tar.write("ustar", 257);
  assert.match(refusal(tar), /a tar archive/);
  assert.match(refusalOf("PK\x03\x04"), /a zip archive/);
  for (const [magic, name] of [
    ["\x1f\x8b", "gzip"],
    ["\xfd7zXZ\0", "xz"],
    ["\x28\xb5\x2f\xfd", "zstd"],
    ["BZh9", "bzip2"],
    ["\x04\x22\x4d\x18", "lz4"],
    ["\x5d\0\0\x80\0", "lzma"],
    // Metadata first.
    ["P*M\x18\x04\0\0\0meta\x04\x22\x4d\x18", "lz4"],
  ] as const) {
    assert.match(refusalOf(magic), new RegExp(`compressed with ${name}`));
  }
});

test("installation media, kernels, and files without partitions or a file system are not disks", () => {
  const iso = Buffer.alloc(65_536);
  iso.write("\x01CD001", 0x8000, "latin1");
  // A hybrid ISO has a partition table too.
  iso.writeUInt16LE(0xaa55, 510);
  assert.match(refusal(iso), /ISO 9660/);
  assert.match(refusal(aKernel(100_000)), /a Linux kernel/);
  assert.match(refusal(elf()), /ELF/);
  assert.match(refusal(Buffer.alloc(100_000, "\x89\x13\x00\xfe", "latin1")), /not a disk of any known kind/);
  assert.match(refusal(Buffer.alloc(100)), /not a disk of any known kind/);
});

/** 1 MiB that says it is `sizeMebibytes` large. */
function aDisk(kind: "MBR" | "GPT" | "ext4" | "XFS" | "Btrfs" | "SquashFS" | "FAT", sizeMebibytes: number): Buffer {
  const disk = Buffer.alloc(2 ** 20);
  const sectors = sizeMebibytes * 2048;
  if (kind === "MBR" || kind === "GPT" || kind === "FAT") disk.writeUInt16LE(0xaa55, 510);
  switch (kind) {
    case "MBR":
      disk.set([0x80, 0, 0, 0, 0x83], 446);
      disk.writeUInt32LE(64, 446 + 8);
      disk.writeUInt32LE(sectors - 64, 446 + 12);
      break;
    case "GPT":
      disk.set([0, 0, 0, 0, 0xee], 446);
      disk.writeUInt32LE(0xffffffff, 446 + 12);
      disk.write("EFI PART", 512);
      disk.writeBigUInt64LE(BigInt(sectors - 1), 512 + 32);
      break;
    case "ext4":
      disk.writeUInt16LE(0xef53, 1024 + 0x38);
      disk.writeUInt32LE(sizeMebibytes * 256, 1024 + 4);
      disk.writeUInt32LE(2, 1024 + 0x18);
      break;
    case "XFS":
      disk.write("XFSB");
      disk.writeUInt32BE(4096, 4);
      disk.writeBigUInt64BE(BigInt(sizeMebibytes * 256), 8);
      break;
    case "Btrfs":
      disk.write("_BHRfS_M", 65_536 + 0x40);
      disk.writeBigUInt64LE(BigInt(sizeMebibytes * 2 ** 20), 65_536 + 0xd1);
      break;
    case "SquashFS":
      disk.write("hsqs");
      disk.writeBigUInt64LE(BigInt(sizeMebibytes * 2 ** 20), 40);
      break;
    case "FAT":
      disk.write("FAT32", 82);
      disk.writeUInt16LE(512, 11);
      disk.writeUInt32LE(sectors, 32);
      break;
  }
  return disk;
}

test("a raw disk with partitions or only a file system is accepted if it is complete", () => {
  for (const kind of ["MBR", "GPT", "ext4", "XFS", "Btrfs", "SquashFS", "FAT"] as const) {
    assert.equal(inspect("disk", aDisk(kind, 1)).diskFormat, "raw", kind);
    assert.match(refusal(aDisk(kind, 2)), new RegExp(`incomplete: .*${kind}.* 2 MiB, .* only 1 MiB`), kind);
  }
});

test("an initrd is an archive that Linux can unpack, plain or compressed, also behind a microcode archive", () => {
  for (const magic of [
    "070701",
    "\x1f\x8b",
    "\xfd7zXZ\0",
    "\x28\xb5\x2f\xfd",
    "\x02\x21\x4c\x18",
    "\0\0\0\x00070701",
  ]) {
    inspect("initrd", Buffer.from(magic.padEnd(1024, "\0"), "latin1"));
  }
  for (const text of ["<html><body>404</body></html>", "PK\x03\x04 and so on", "\x89\x13 whatever"]) {
    assert.throws(() => inspect("initrd", Buffer.from(text, "latin1")), isInvalid);
  }
});

test("an incomplete kernel, or a web page in its place, is refused", () => {
  const page = Buffer.from("<html><title>Login</title></html>");
  assert.throws(() => inspect("kernel", page), /the kernel seems to be a web page \(HTML\), "Login"/);
  const kernel = aKernel(20_000);
  kernel.writeUInt16LE(0x20f, 0x206);
  kernel.writeUInt32LE(1000, 0x1f4);
  assert.equal(inspect("kernel", kernel).diskFormat, undefined);
  assert.throws(() => inspect("kernel", kernel.subarray(0, 10_000)), /the kernel is incomplete/);
});

test("disks of other hypervisors are refused with the command that converts them", () => {
  assert.match(refusal(Buffer.from("KDMV".padEnd(512, "\0"))), /vmdk/);
  assert.match(refusal(Buffer.from("vhdxfile".padEnd(512, "\0"))), /vhdx/);
});

test("any file is either accepted or refused with IMAGE_INVALID", () => {
  const role = fc.constantFrom("kernel", "initrd", "disk");
  const template = fc.constantFrom(qcow2(), elf(), bzImage(), Buffer.alloc(0));
  const mutation = fc.array(fc.tuple(fc.nat(300), fc.nat(255)), { maxLength: 20 });
  fc.assert(
    fc.property(role, template, mutation, fc.nat(70_000), (chosen, base, mutations, length) => {
      const start = Buffer.from(base.subarray(0, length));
      for (const [offset, value] of mutations) if (offset < start.length) start[offset] = value;
      try {
        inspectFile(chosen, start, start.length);
      } catch (error) {
        assert.ok(isInvalid(error), String(error));
      }
    }),
    { numRuns: 500 },
  );
});
