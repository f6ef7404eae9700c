/** Recognizes compressed files, and decodes those for which Node.js has a decoder. */
import { pipeline, Readable } from "node:stream";
import { constants, createGunzip, createZstdDecompress } from "node:zlib";
import { BlixardError } from "#base/errors.ts";
import { hasMagic, skipMetadataFrames } from "./file-signatures.ts";

const COMPRESSIONS = [
  { name: "gzip", magic: "\x1f\x8b" },
  { name: "xz", magic: "\xfd7zXZ\0" },
  { name: "zstd", magic: "\x28\xb5\x2f\xfd" },
] as const;

export type Compression = (typeof COMPRESSIONS)[number]["name"];

/** Number of bytes that `recognizeCompression` needs: metadata may come first. */
export const COMPRESSION_START_BYTES = 65_536;
/** Enough for all levels below `zstd --long=28`. */
export const MAXIMUM_WINDOW_LOG = 27;
const PIECE_BYTES = 2 ** 18;

export function recognizeCompression(start: Buffer): Compression | undefined {
  const offset = skipMetadataFrames(start);
  // The decoder decides about metadata that is longer.
  if (offset > 0 && offset >= start.length) return "zstd";
  return COMPRESSIONS.find(({ magic }) => hasMagic(start, offset, magic))?.name;
}

/** The daemon must use `decompress` instead, which runs in the jail. @throws BlixardError IMAGE_INVALID */
export async function* decodeInProcess(
  compression: "gzip" | "zstd",
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const options = { chunkSize: PIECE_BYTES };
  const params = { [constants.ZSTD_d_windowLogMax]: MAXIMUM_WINDOW_LOG };
  const decoder = compression === "gzip" ? createGunzip(options) : createZstdDecompress({ ...options, params });
  try {
    // Reading the decoder reports every error of the pipeline.
    yield* pipeline(Readable.from(source), decoder, () => undefined) as AsyncIterable<Buffer>;
  } catch (error) {
    throw error instanceof BlixardError ? error : cannotDecompress(compression, (error as Error).message);
  }
}

export function cannotDecompress(compression: Compression, why: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", `the file cannot be decompressed with ${compression}: ${why}`, {
    hint: "Download or copy it again, and compare its size and checksum with those of its source.",
  });
}
