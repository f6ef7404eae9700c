/**
 * The files of a mount as a tar archive, which the guest unpacks. In the image store, it is encrypted with a key
 * that follows from its content. So the same files give the same archive, and only the settings of their VMs can open it.
 */
import { type Cipheriv, createCipheriv, hash } from "node:crypto";
import { formatTarHeader, TAR_BLOCK_BYTES, type TarHeader, tarPaddingBytes } from "#base/tar-header.ts";
import { type MountedEntry, ROOT_OWNER } from "#model/vm/file-listing.ts";

export interface PackedEntry extends Pick<MountedEntry, "name" | "kind" | "mode" | "owner"> {
  readonly bytes: Buffer;
}

const TYPES = { file: "0", link: "2", folder: "5" } as const;
/** In GNU's format, such entries have the name and the link's target of the next one, of any length. */
const LONG_NAME = "L";
const LONG_TARGET = "K";
const ROOT_NAME = "mount";

export function* packEntries(entries: Iterable<PackedEntry>): Generator<Buffer> {
  for (const { name, kind, mode, owner = ROOT_OWNER, bytes } of entries) {
    const [uid = 0, gid = 0] = owner.split(":").map(Number);
    yield* blocksOf({ type: LONG_NAME }, Buffer.from(name === "" ? ROOT_NAME : `${ROOT_NAME}/${name}`));
    if (kind === "link") yield* blocksOf({ type: LONG_TARGET }, bytes);
    yield* blocksOf({ type: TYPES[kind], mode, uid, gid }, kind === "file" ? bytes : Buffer.alloc(0));
  }
  yield Buffer.alloc(2 * TAR_BLOCK_BYTES);
}

function blocksOf(header: Pick<TarHeader, "type" | "mode" | "uid" | "gid">, data: Buffer): readonly Buffer[] {
  const sizeBytes = data.length;
  return [formatTarHeader({ ...header, name: "-", sizeBytes }), data, Buffer.alloc(tarPaddingBytes(sizeBytes))];
}

/**
 * It encrypts and decrypts. No other content has this key, so the counter can begin at zero.
 * @param root the first entry of the mount, whose checksum covers all others
 */
export function createArchiveCipher({
  kind,
  mode,
  checksum,
}: Pick<MountedEntry, "mode" | "checksum"> & { readonly kind: string }): Cipheriv {
  return createCipheriv("aes-256-ctr", hash("sha256", `${kind} ${mode} ${checksum}`, "buffer"), Buffer.alloc(16));
}
