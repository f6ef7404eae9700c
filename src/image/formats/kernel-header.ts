/** Kernels that QEMU starts directly: a bzImage, or an ELF vmlinux with a PVH entry point. Pure. */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { hasMagic, recognizeFile } from "./file-signatures.ts";

const ELF_MAGIC = "\x7fELF";
const ELF_CLASS_64 = 2;
const ELF_LITTLE_ENDIAN = 1;
const ELF_MACHINE_X86_64 = 62;
const ELF_SEGMENT_NOTE = 4;
const ELF_HEADER_BYTES = 64;
const ELF_SEGMENT_BYTES = 56;

/**
 * @param start the first chunk, or the whole file if it is shorter
 * @throws BlixardError IMAGE_INVALID
 */
export function requireKernel(start: Buffer, sizeBytes: number): void {
  if (hasMagic(start, 0, ELF_MAGIC)) return requirePvhKernel(start, sizeBytes);
  if (hasMagic(start, 0x202, "HdrS") && hasMagic(start, 0x1fe, "\x55\xaa")) {
    return requireWhole(bytesOfBzImage(start), sizeBytes);
  }
  const likeness = recognizeFile(start);
  if (likeness !== undefined) throw refused(`the kernel seems to be ${likeness.what}`, likeness.hint);
  throw refused("the kernel is neither a bzImage nor an ELF vmlinux", "Give /boot/vmlinuz-… or a built vmlinux.");
}

/** Source: Documentation/arch/x86/boot.rst, `setup_sects` and `syssize`, which is reliable since protocol 2.04. */
function bytesOfBzImage(start: Buffer): number {
  const setupSectors = start.readUInt8(0x1f1) || 4;
  const protocol = start.readUInt16LE(0x206);
  // The size is in units of 16 bytes. The last one may be incomplete.
  return protocol < 0x204 ? 0 : (setupSectors + 1) * 512 + (start.readUInt32LE(0x1f4) - 1) * 16;
}

/** A note contains the PVH entry point, so an ELF kernel without notes cannot be started directly. */
function requirePvhKernel(start: Buffer, sizeBytes: number): void {
  const hint = "Give an x86-64 vmlinux built with CONFIG_PVH=y, or a bzImage.";
  if (start.length < ELF_HEADER_BYTES) throw refused("the kernel's ELF header is cut off", hint);
  const isX86 =
    start[4] === ELF_CLASS_64 && start[5] === ELF_LITTLE_ENDIAN && start.readUInt16LE(18) === ELF_MACHINE_X86_64;
  if (!isX86) throw refused("the kernel is an ELF file for another machine", hint);
  const tableOffset = Number(start.readBigUInt64LE(32));
  const entryBytes = start.readUInt16LE(54);
  const entries = start.readUInt16LE(56);
  let hasNotes = false;
  let endBytes = 0;
  for (let index = 0; index < entries; index++) {
    const offset = tableOffset + index * entryBytes;
    if (offset + ELF_SEGMENT_BYTES > start.length) break;
    if (start.readUInt32LE(offset) === ELF_SEGMENT_NOTE) hasNotes = true;
    endBytes = Math.max(endBytes, Number(start.readBigUInt64LE(offset + 8) + start.readBigUInt64LE(offset + 32)));
  }
  if (!hasNotes) throw refused("the kernel is an ELF file without notes, so it has no PVH entry point", hint);
  requireWhole(endBytes, sizeBytes);
}

function requireWhole(neededBytes: number, sizeBytes: number): void {
  if (neededBytes <= sizeBytes) return;
  throw refused(
    `the kernel is incomplete: it has ${approximateSize(sizeBytes)} of ${approximateSize(neededBytes)}`,
    "Download or copy it again, and compare its size and checksum with those of its source.",
  );
}

function refused(message: string, hint: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", message, { hint });
}
