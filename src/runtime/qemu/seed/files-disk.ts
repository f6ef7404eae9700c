/**
 * The guest gets its mounted files as a disk with one tar archive after the other. QEMU's fw_cfg would be too slow: Linux
 * reads it byte by byte, and from its beginning again for each page.
 */
import { createReadStream } from "node:fs";
import { BlixardError } from "#base/errors.ts";
import { createArchiveCipher, packEntries } from "#image/formats/mount-archive.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { FileMount } from "#model/vm/vm-files.ts";
import type { PackedFiles } from "../../guest/plan-mounts.ts";

/** A guest has this disk from its boot on. */
export const FILES_DISK = { serial: "blixard-files" } as const;
const READ_BYTES = 2 ** 20;

function packInline({ entries }: FileMount): Buffer {
  const decoded = entries.map((entry) => ({ ...entry, bytes: Buffer.from(entry.content, "base64") }));
  return Buffer.concat([...packEntries(decoded)]);
}

export function packedBytesOf(mount: FileMount): number {
  return mount.archive?.sizeBytes ?? packInline(mount).length;
}

/** Says where `readFilesDisk` puts each of them. */
export function listPackedFiles(mounts: readonly FileMount[]): readonly PackedFiles[] {
  let endBytes = 0;
  return mounts.map((mount) => {
    const [offsetBytes, sizeBytes] = [endBytes, packedBytesOf(mount)];
    endBytes += sizeBytes;
    return { mount, offsetBytes, sizeBytes };
  });
}

export async function* readFilesDisk(mounts: readonly FileMount[], image: MaterializedImage): AsyncGenerator<Buffer> {
  for (const mount of mounts) {
    const {
      archive,
      entries: [root],
    } = mount;
    if (archive === undefined) {
      yield packInline(mount);
      continue;
    }
    const path = image.archivePaths?.get(archive.digest);
    if (path === undefined || root === undefined)
      throw new BlixardError("INTERNAL", `the files at ${mount.path} were not provided`);
    const cipher = createArchiveCipher(root);
    for await (const piece of createReadStream(path, { highWaterMark: READ_BYTES }))
      yield cipher.update(piece as Buffer);
  }
}
