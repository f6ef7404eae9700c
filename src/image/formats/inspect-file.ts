/**
 * Determines the type of a file from its first bytes, before it is stored: a kernel that QEMU can start directly, an
 * initrd, or a raw or qcow2 disk. Refuses other types by name, and incomplete files. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import type { DiskFormat, ImageFileRole } from "#model/image/image.ts";
import { approximateSize } from "#base/quantity.ts";
import { hasMagic, recognizeFile } from "./file-signatures.ts";
import { requireKernel } from "./kernel-header.ts";
import { isQcow2, refuseQcow2, virtualBytesOfQcow2 } from "./qcow2-header.ts";
import { isBlank, recognizeRawDisk } from "./raw-disk.ts";

export interface FileFacts {
  /** Disks only. */
  readonly diskFormat: DiskFormat | undefined;
  /** Size that a guest sees. Disks only. */
  readonly virtualSizeBytes: number | undefined;
}

const notADisk: FileFacts = { diskFormat: undefined, virtualSizeBytes: undefined };

/**
 * @param start the first chunk, or the whole file if it is shorter
 * @param sizeBytes of the whole file
 * @throws BlixardError IMAGE_INVALID
 */
export function inspectFile(role: ImageFileRole, start: Buffer, sizeBytes: number): FileFacts {
  switch (role) {
    case "kernel":
      requireKernel(start, sizeBytes);
      return notADisk;
    case "initrd":
      requireInitrd(start);
      return notADisk;
    case "files":
      return notADisk;
    case "disk":
      return inspectDisk(start, sizeBytes);
    case "layers":
      if (!isQcow2(start))
        throw unexpected("disk", start, "Only Blixard writes layer files. Import the container image.");
      return inspectDisk(start, sizeBytes);
    case "memory":
    case "devices":
      throw new BlixardError("IMAGE_INVALID", "a saved guest cannot be imported", {
        hint: "Create the template on this cluster: `blixard template create`.",
      });
  }
}

/** Archives and compression formats that Linux supports. Sources: init/initramfs.c, lib/decompress.c. */
const INITRD_MAGICS = [
  "070701",
  "070702",
  "\x1f\x8b",
  "\x1f\x9e",
  "BZh",
  "\x5d\0\0",
  "\xfd7zXZ\0",
  "\x89LZO\0",
  "\x02\x21\x4c\x18",
  "\x28\xb5\x2f\xfd",
  // iPXE accepts its script as an initrd.
  "#!ipxe",
];

function requireInitrd(start: Buffer): void {
  // Linux skips zeros before and between archives.
  const first = start.findIndex((byte) => byte !== 0);
  if (first < 0 || INITRD_MAGICS.some((magic) => hasMagic(start, first, magic))) return;
  // The older kind of initrd is a file system.
  if (recognizeRawDisk(start) !== undefined) return;
  throw unexpected("initrd", start, "Give the initrd that belongs to the kernel, such as /boot/initrd.img-….");
}

function inspectDisk(start: Buffer, sizeBytes: number): FileFacts {
  if (isQcow2(start)) {
    const refusal = refuseQcow2(start);
    if (refusal !== undefined) throw refused(`the disk is a qcow2 image, but ${refusal.message}`, refusal.hint);
    return { diskFormat: "qcow2", virtualSizeBytes: virtualBytesOfQcow2(start) };
  }
  const raw: FileFacts = { diskFormat: "raw", virtualSizeBytes: sizeBytes };
  if (isBlank(start)) return raw;
  const content = recognizeFile(start) === undefined ? recognizeRawDisk(start) : undefined;
  if (content === undefined) {
    throw unexpected(
      "disk",
      start,
      "A raw disk begins with a partition table, a boot sector or a file system. If this one is meant to have other content, convert it: `qemu-img convert -f raw -O qcow2 OLD NEW`.",
    );
  }
  if (content.sizeBytes > sizeBytes) {
    throw incompleteDisk(
      `it holds ${content.what} for ${approximateSize(content.sizeBytes)}, but the file has only ${approximateSize(sizeBytes)}`,
    );
  }
  return raw;
}

/** @param why a clause with the reason */
export function incompleteDisk(why: string): BlixardError {
  return refused(
    `the disk is incomplete: ${why}`,
    "Download or copy it again, and compare its size and checksum with those of its source.",
  );
}

/** @param hint for a file of unknown type */
function unexpected(role: ImageFileRole, start: Buffer, hint: string): BlixardError {
  const likeness = recognizeFile(start);
  return likeness === undefined
    ? refused(`the file is not ${role === "disk" ? "a disk" : "an initrd"} of any known kind`, hint)
    : refused(`the ${role} seems to be ${likeness.what}`, likeness.hint);
}

function refused(message: string, hint: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", message, { hint });
}
