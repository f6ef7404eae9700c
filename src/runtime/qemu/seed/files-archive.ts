/**
 * Packs the files of a VM as a tar archive, which its guest gets as a disk and `images/demo/files` unpacks. QEMU's fw_cfg
 * would be too slow: Linux reads it byte by byte, and from its beginning again for each page. Pure.
 */
import { formatTarHeader, TAR_BLOCK_BYTES, type TarHeader, tarPaddingBytes } from "#base/tar-header.ts";
import type { FileMount } from "#model/vm/vm-files.ts";

const TYPES = { file: "0", link: "2", folder: "5" } as const;
/** In GNU's format, such entries have the name and the link's target of the next one, of any length. */
const LONG_NAME = "L";
const LONG_TARGET = "K";

/** Each mount has its index as its name. */
export function buildFilesArchive(mounts: readonly FileMount[]): Buffer {
  const blocks = mounts.flatMap(({ entries }, index) =>
    entries.flatMap(({ name, kind, mode, content }) => {
      const bytes = Buffer.from(content, "base64");
      return [
        ...blocksOf({ type: LONG_NAME }, Buffer.from(name === "" ? `${index}` : `${index}/${name}`)),
        ...(kind === "link" ? blocksOf({ type: LONG_TARGET }, bytes) : []),
        ...blocksOf({ type: TYPES[kind], mode }, kind === "file" ? bytes : Buffer.alloc(0)),
      ];
    }),
  );
  return Buffer.concat([...blocks, Buffer.alloc(2 * TAR_BLOCK_BYTES)]);
}

function blocksOf(header: Pick<TarHeader, "type" | "mode">, data: Buffer): readonly Buffer[] {
  const sizeBytes = data.length;
  return [formatTarHeader({ ...header, name: "-", sizeBytes }), data, Buffer.alloc(tarPaddingBytes(sizeBytes))];
}
