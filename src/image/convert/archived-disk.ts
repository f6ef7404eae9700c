/** Finds the disk in a tar archive. OVA files of VMware and VirtualBox are such archives, and some clouds use them too. */
import { BlixardError } from "#base/errors.ts";
import { type ByteReader, createByteReader } from "../formats/byte-reader.ts";
import { hasMagic } from "../formats/file-signatures.ts";
import { damagedMap, damagedTar, readTar, type TarEntry } from "../formats/tar-reader.ts";

const DISK_NAME = /\.(?:raw|img|qcow2|vmdk|vhdx?|vdi)(?:\.(?:gz|xz|zst))?$/i;
const ZEROS = Buffer.alloc(2 ** 20);

export function isTarArchive(start: Buffer): boolean {
  return hasMagic(start, 257, "ustar");
}

/** @throws BlixardError IMAGE_INVALID if there is no disk, or more than one; what `archive` throws */
export async function* readArchivedDisk(archive: ByteReader, signal: AbortSignal): AsyncGenerator<Uint8Array, void> {
  let found: string | undefined;
  for await (const entry of readTar(archive)) {
    if (!"07S".includes(entry.type) || !DISK_NAME.test(entry.name)) continue;
    if (found !== undefined) {
      throw new BlixardError("IMAGE_INVALID", `the archive has several disks, such as ${found} and ${entry.name}`, {
        hint: "Unpack it with `tar -xf FILE`, and import the disk that the machine starts from.",
      });
    }
    found = entry.name;
    yield* fillHoles(entry, signal);
  }
  if (found === undefined) {
    throw new BlixardError(
      "IMAGE_INVALID",
      "the disk seems to be a tar archive, and no file in it is named as a disk",
      {
        hint: "Save a container image with `docker save` or `skopeo copy`, which keep its settings. Of another archive, import the disk inside.",
      },
    );
  }
}

/** Archives leave out the zeros of a sparse file. */
async function* fillHoles({ content, regions, unpackedBytes }: TarEntry, signal: AbortSignal) {
  if (regions === undefined) return yield* content;
  const stored = createByteReader(content, signal);
  let position = 0;
  for (const { offset, bytes } of [...regions, { offset: unpackedBytes, bytes: 0 }]) {
    if (offset < position || offset + bytes > unpackedBytes) throw damagedMap();
    for (; position < offset; position += Math.min(ZEROS.length, offset - position))
      yield ZEROS.subarray(0, offset - position);
    for (const end = offset + bytes; position < end;) {
      const piece = await stored.read(end - position);
      if (piece === undefined) throw damagedTar("its end is missing");
      yield piece;
      position += piece.length;
    }
  }
}
