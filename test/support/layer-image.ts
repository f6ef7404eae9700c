/** Container images with arbitrary layers, including invalid ones. */
import { createHash } from "node:crypto";
import { formatTarHeader, tarPaddingBytes, type TarHeader } from "#base/tar-header.ts";

export interface LayerEntry extends Omit<TarHeader, "sizeBytes"> {
  readonly content?: string | Buffer;
  /** PAX records, for example a long path or extended attributes. */
  readonly pax?: Readonly<Record<string, string | Buffer>>;
}

export function tarOf(entries: readonly LayerEntry[]): Buffer {
  const blocks = entries.flatMap(({ content = "", pax, ...header }) => {
    const data = Buffer.from(content);
    const records = Buffer.concat(Object.entries(pax ?? {}).map(paxRecord));
    return [
      ...(pax === undefined ? [] : [...withHeader({ name: "pax", type: "x" }, records)]),
      ...withHeader(header, data),
    ];
  });
  return Buffer.concat([...blocks, Buffer.alloc(1024)]);
}

function withHeader(header: Omit<TarHeader, "sizeBytes">, data: Buffer): readonly Buffer[] {
  return [formatTarHeader({ ...header, sizeBytes: data.length }), data, Buffer.alloc(tarPaddingBytes(data.length))];
}

function paxRecord([key, value]: [string, string | Buffer]): Buffer {
  const rest = Buffer.concat([` ${key}=`, value, "\n"].map((part) => Buffer.from(part)));
  let length = rest.length;
  while (length !== rest.length + String(length).length) length++;
  return Buffer.concat([Buffer.from(String(length)), rest]);
}

export interface LayerImageOptions {
  /** Compression of a layer. Default: none. */
  readonly pack?: (layer: Buffer) => Buffer;
  readonly mediaType?: string;
  /** Default: root. */
  readonly user?: string;
  /** Replaces fields of the image's config. */
  readonly fields?: object;
}

/** An OCI archive of an image that runs `/bin/app`. */
export function archiveOfLayers(
  layers: readonly Buffer[],
  {
    pack = (layer) => layer,
    mediaType = "application/vnd.oci.image.layer.v1.tar",
    user = "",
    fields,
  }: LayerImageOptions = {},
): Buffer {
  const blobs = new Map<string, Buffer>();
  const store = (data: Buffer | object, type: string): object => {
    const bytes = Buffer.isBuffer(data) ? data : Buffer.from(JSON.stringify(data));
    const digest = digestOf(bytes);
    blobs.set(`blobs/${digest.replace(":", "/")}`, bytes);
    return { mediaType: type, digest, size: bytes.length };
  };
  const config = {
    os: "linux",
    architecture: "amd64",
    config: { Cmd: ["/bin/app"], User: user },
    rootfs: { type: "layers", diff_ids: layers.map(digestOf) },
    ...fields,
  };
  const manifest = {
    schemaVersion: 2,
    config: store(config, "application/vnd.oci.image.config.v1+json"),
    layers: layers.map((layer) => store(pack(layer), mediaType)),
  };
  const index = { schemaVersion: 2, manifests: [store(manifest, "application/vnd.oci.image.manifest.v1+json")] };
  return tarOf([
    ...[...blobs].map(([name, content]) => ({ name, content })),
    { name: "index.json", content: JSON.stringify(index) },
    { name: "oci-layout", content: '{"imageLayoutVersion":"1.0.0"}' },
  ]);
}

function digestOf(data: Buffer): string {
  return `sha256:${createHash("sha256").update(data).digest("hex")}`;
}
