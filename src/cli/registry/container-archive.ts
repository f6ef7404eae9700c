/** A container image as one stream, in the format of `skopeo copy … oci-archive:FILE`, without a copy on the disk. */
import { createHash } from "node:crypto";
import type { FileHandle } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import type { OciDescriptor, OciImage } from "#model/image/oci-image.ts";
import { sha256OfDigest } from "#model/image/oci-image.ts";
import { formatTarHeader, TAR_BLOCK_BYTES, tarPaddingBytes } from "#base/tar-header.ts";

export interface ContainerArchive {
  readonly sizeBytes: number;
  read(): AsyncIterable<Uint8Array>;
}

interface Entry {
  readonly name: string;
  readonly sizeBytes: number;
  readonly content: Buffer | (() => Promise<FileHandle>);
}

/** @param openBlob opens the file with a descriptor's content, which must have its size */
export function createContainerArchive(
  { config, layers }: OciImage,
  openBlob: (descriptor: OciDescriptor) => Promise<FileHandle>,
): ContainerArchive {
  const blob = (descriptor: OciDescriptor, content: Entry["content"]): Entry => ({
    name: `blobs/sha256/${sha256OfDigest(descriptor.digest)}`,
    sizeBytes: descriptor.size,
    content,
  });
  const manifest = Buffer.from(JSON.stringify({ schemaVersion: 2, config, layers }));
  const reference = {
    mediaType: "application/vnd.oci.image.manifest.v1+json",
    digest: `sha256:${createHash("sha256").update(manifest).digest("hex")}`,
    size: manifest.length,
  };
  const stored = new Map([config, ...layers].map((descriptor) => [descriptor.digest, descriptor]));
  const entries = [
    text("oci-layout", { imageLayoutVersion: "1.0.0" }),
    text("index.json", { schemaVersion: 2, manifests: [reference] }),
    blob(reference, manifest),
    ...[...stored.values()].map((descriptor) => blob(descriptor, () => openBlob(descriptor))),
  ];
  const sizes = entries.map(({ sizeBytes }) => TAR_BLOCK_BYTES + sizeBytes + tarPaddingBytes(sizeBytes));
  const end = Buffer.alloc(2 * TAR_BLOCK_BYTES);
  return {
    sizeBytes: sizes.reduce((sum, size) => sum + size, end.length),
    async *read() {
      for (const { name, sizeBytes, content } of entries) {
        yield formatTarHeader({ name, sizeBytes });
        if (Buffer.isBuffer(content)) yield content;
        else yield* readUnchangingFile(name, content, sizeBytes);
        yield Buffer.alloc(tarPaddingBytes(sizeBytes));
      }
      yield end;
    },
  };
}

function text(name: string, value: object): Entry {
  const content = Buffer.from(JSON.stringify(value));
  return { name, sizeBytes: content.length, content };
}

const PIECE_BYTES = 2 ** 20;

/**
 * A whole file. It must not change meanwhile, because its parts would be from different moments. This is known before the
 * last part is sent, so the node never has all of them.
 * @param path for messages
 * @param sizeBytes as it was announced
 * @throws BlixardError IMAGE_INVALID
 */
export async function* readUnchangingFile(
  path: string,
  open: () => Promise<FileHandle>,
  sizeBytes: number,
): AsyncGenerator<Uint8Array, void> {
  if (sizeBytes === 0) return;
  await using file = await open();
  const { size, mtimeMs } = await file.stat();
  const pieces = file.createReadStream({ highWaterMark: PIECE_BYTES, end: sizeBytes - 1, autoClose: false });
  let last: Buffer | undefined;
  for await (const piece of pieces as AsyncIterable<Buffer>) {
    if (last !== undefined) yield last;
    last = piece;
  }
  if (size !== sizeBytes || (await file.stat()).mtimeMs !== mtimeMs) {
    throw new BlixardError("IMAGE_INVALID", `${path} has changed while it was read`, {
      hint: "Import it again when no program writes to it. If it is the disk of a machine, stop the machine first.",
    });
  }
  if (last !== undefined) yield last;
}
