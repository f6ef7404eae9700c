/** Defines how files are split into chunks, and what the digest of an image covers. */
import { createHash } from "node:crypto";
import type { ImageFile, ImageManifest } from "#model/image/image.ts";

/** Size of every chunk except the last one of a file. */
export const CHUNK_SIZE_BYTES = 4 * 2 ** 20;

const SHA256 = /^[0-9a-f]{64}$/;

export function isSha256(text: string): boolean {
  return SHA256.test(text);
}

type CoveredFile = Pick<ImageFile, "role" | "sizeBytes" | "sha256"> &
  Partial<Pick<ImageFile, "diskFormat" | "firmware">>;

/**
 * `sha256:` and hex. Covers the roles, formats, checksums and firmware of the files, the command line, the agent
 * flag and the machine of a template.
 */
export function digestOfImage(
  image: Pick<ImageManifest, "commandLine" | "guestAgent" | "guest"> & { readonly files: readonly CoveredFile[] },
): string {
  const machine = image.guest?.machine;
  const covered = {
    files: image.files.map((file) => [
      file.role,
      file.diskFormat,
      file.firmware === "uefi",
      file.sizeBytes,
      file.sha256,
    ]),
    commandLine: image.commandLine,
    guestAgent: image.guestAgent,
    // Absent where there is none.
    machine:
      machine === undefined
        ? undefined
        : [
            ...[machine.hypervisorVersion, machine.accelerator, machine.machineType],
            ...[machine.cpu, machine.tscKhz, machine.hasBaggage],
          ],
  };
  return `sha256:${createHash("sha256").update(JSON.stringify(covered)).digest("hex")}`;
}

/** Offsets and sizes of a file's chunks. */
export function chunksOf(file: ImageFile): readonly { sha256: string; offset: number; sizeBytes: number }[] {
  return file.chunkSha256.map((sha256, index) => {
    const offset = index * file.chunkSizeBytes;
    return { sha256, offset, sizeBytes: Math.min(file.chunkSizeBytes, file.sizeBytes - offset) };
  });
}
