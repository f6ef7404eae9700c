/**
 * Names chunks, and turns content into objects and back: Zstandard, then AES-256-GCM with a random nonce. All of it is
 * done by OpenSSL and libzstd, as Node.js has them.
 *
 * The keys follow from the user's key alone. So nothing on the target must survive for them, and two clusters that
 * create one target at the same moment write the same.
 */
import { createCipheriv, createDecipheriv, createHash, createHmac, hkdfSync, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { constants, zstdCompress, zstdDecompress } from "node:zlib";
import { BlixardError } from "#base/errors.ts";
import type { Secret } from "#base/secret.ts";
import { MINIMUM_KEY_BYTES } from "#model/backup/archive.ts";
import { paddingFor } from "./chunk-padding.ts";

export interface Codec {
  /**
   * A check value of the key, in hex. Tells keys apart, and reveals nothing about them. Undefined: nothing is
   * encrypted.
   */
  readonly keyCheck: string | undefined;
  /** Returns the ID in hex. Without the key, nobody can tell from it whether a target has some known content. */
  idOf(content: Buffer): string;
  /** @param key of the object. It cannot be decoded under another one */
  encode(key: string, content: Buffer, options?: { readonly isPadded: boolean }): Promise<Buffer>;
  /** Undefined: it is damaged, has another key, or is larger than `maximumBytes`. */
  decode(key: string, object: Buffer, maximumBytes: number): Promise<Buffer | undefined>;
}

export const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const ZSTD_LEVEL = 3;
/** Each piece of output is one turn through the thread pool. */
const MAXIMUM_PIECE_BYTES = 2 ** 21 + 2 ** 14;

/** @param userKey in base64. @throws BlixardError INVALID_ARGUMENT */
export function createCodec(userKey: Secret | undefined): Codec {
  if (userKey === undefined) {
    return {
      keyCheck: undefined,
      idOf: (content) => createHash("sha256").update(content).digest("hex"),
      async encode(_, content, options) {
        const frame = await compress(content);
        return options?.isPadded ? Buffer.concat([frame, paddingFor(frame.length)]) : frame;
      },
      decode: (_, object, maximumBytes) => decompress(object, maximumBytes).catch(() => undefined),
    };
  }
  const material = keyMaterialOf(userKey);
  const derive = (purpose: string): Buffer =>
    Buffer.from(hkdfSync("sha256", material, "blixard-backup-1", purpose, 32));
  const namingKey = derive("names");
  const encryptionKey = derive("encryption");
  return {
    keyCheck: derive("check").toString("hex"),
    idOf: (content) => createHmac("sha256", namingKey).update(content).digest("hex"),
    async encode(key, content, options) {
      const frame = await compress(content);
      const padding = options?.isPadded ? paddingFor(NONCE_BYTES + frame.length + TAG_BYTES) : Buffer.alloc(0);
      const nonce = randomBytes(NONCE_BYTES);
      const cipher = createCipheriv(CIPHER, encryptionKey, nonce).setAAD(Buffer.from(key));
      return Buffer.concat([nonce, cipher.update(frame), cipher.update(padding), cipher.final(), cipher.getAuthTag()]);
    },
    async decode(key, object, maximumBytes) {
      try {
        const nonce = object.subarray(0, NONCE_BYTES);
        const decipher = createDecipheriv(CIPHER, encryptionKey, nonce, { authTagLength: TAG_BYTES });
        decipher.setAAD(Buffer.from(key)).setAuthTag(object.subarray(-TAG_BYTES));
        const compressed = decipher.update(object.subarray(NONCE_BYTES, -TAG_BYTES));
        decipher.final();
        return await decompress(compressed, maximumBytes);
      } catch {
        return undefined;
      }
    },
  };
}

/** Editors and password managers add and remove the line break at the end of a file. */
function keyMaterialOf(userKey: Secret): Buffer {
  const file = Buffer.from(userKey.reveal(), "base64");
  const material = file.subarray(0, file.findLastIndex((byte) => byte !== 0x0a && byte !== 0x0d) + 1);
  // Random bytes may end with a line break by chance.
  if (file.length >= MINIMUM_KEY_BYTES && material.length >= MINIMUM_KEY_BYTES - 4) return material;
  throw new BlixardError("INVALID_ARGUMENT", `the key has fewer than ${MINIMUM_KEY_BYTES} bytes`, {
    hint: "Create one with `openssl rand -base64 32 > backup.key`, and keep a copy of it outside the cluster.",
  });
}

function compress(content: Buffer): Promise<Buffer> {
  return promisify(zstdCompress)(content, {
    chunkSize: Math.min(content.length + 1024 + (content.length >> 8), MAXIMUM_PIECE_BYTES),
    pledgedSrcSize: content.length,
    params: { [constants.ZSTD_c_compressionLevel]: ZSTD_LEVEL, [constants.ZSTD_c_checksumFlag]: 1 },
  });
}

function decompress(compressed: Buffer, maximumBytes: number): Promise<Buffer> {
  const chunkSize = Math.min(maximumBytes + 1024, MAXIMUM_PIECE_BYTES);
  return promisify(zstdDecompress)(compressed, { chunkSize, maxOutputLength: maximumBytes });
}
