/** A container image as one stream, in the format of `skopeo copy … oci-archive:FILE`, without a copy on the disk. */
import { hash } from "node:crypto";
import type { FileHandle } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import type { OciDescriptor } from "#model/image/oci-image.ts";
import { sha256OfDigest } from "#model/image/oci-image.ts";
import { formatTarHeader, TAR_BLOCK_BYTES, tarPaddingBytes } from "#base/tar-header.ts";

export interface ContainerArchive {
  readonly sizeBytes: number;
  read(): AsyncIterable<Uint8Array>;
}

export interface ContainerIdentity {
  /** The digest of the image in its registry, or else that of its config. */
  readonly digest: string;
  readonly diffIds: readonly string[];
}

/** Returns the diff IDs of the layers that the archive can leave out. */
export type FindStoredLayers = (image: ContainerIdentity) => Promise<ReadonlySet<string>>;

export interface ArchiveLayer {
  readonly descriptor: OciDescriptor;
  /** Returns as many bytes as the descriptor says. Undefined: the archive leaves the layer out. */
  readonly read: (() => AsyncIterable<Uint8Array>) | undefined;
}

interface Entry {
  readonly name: string;
  readonly sizeBytes: number;
  readonly content: Buffer | (() => AsyncIterable<Uint8Array>);
}

export function describeBlob(content: Buffer): OciDescriptor {
  return { digest: `sha256:${hash("sha256", content)}`, size: content.length };
}

export function createContainerArchive(
  config: Buffer,
  layers: readonly ArchiveLayer[],
  configDescriptor = describeBlob(config),
): ContainerArchive {
  const blob = ({ digest, size }: OciDescriptor, content: Entry["content"]): Entry => ({
    name: `blobs/sha256/${sha256OfDigest(digest)}`,
    sizeBytes: size,
    content,
  });
  const described = { config: configDescriptor, layers: layers.map(({ descriptor }) => descriptor) };
  const manifest = Buffer.from(JSON.stringify({ schemaVersion: 2, ...described }));
  const reference = { mediaType: "application/vnd.oci.image.manifest.v1+json", ...describeBlob(manifest) };
  const distinct = new Map(layers.map((layer) => [layer.descriptor.digest, layer]));
  const entries = [
    text("oci-layout", { imageLayoutVersion: "1.0.0" }),
    text("index.json", { schemaVersion: 2, manifests: [reference] }),
    blob(reference, manifest),
    blob(described.config, config),
    ...distinct.values().flatMap(({ descriptor, read }) => (read === undefined ? [] : [blob(descriptor, read)])),
  ];
  const sizes = entries.map(({ sizeBytes }) => TAR_BLOCK_BYTES + sizeBytes + tarPaddingBytes(sizeBytes));
  const end = Buffer.alloc(2 * TAR_BLOCK_BYTES);
  return {
    sizeBytes: sizes.reduce((sum, size) => sum + size, end.length),
    async *read() {
      for (const { name, sizeBytes, content } of entries) {
        yield formatTarHeader({ name, sizeBytes });
        if (Buffer.isBuffer(content)) yield content;
        else yield* content();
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

/** @throws BlixardError IMAGE_INVALID if the file has become shorter */
export async function* readRange(file: FileHandle, start: number, sizeBytes: number): AsyncGenerator<Uint8Array, void> {
  for (let done = 0; done < sizeBytes;) {
    const length = Math.min(PIECE_BYTES, sizeBytes - done);
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, start + done);
    if (bytesRead === 0) throw invalidOciImage("its file has changed while it was read");
    done += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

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
