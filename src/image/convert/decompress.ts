/** Decompresses disks. Node.js supports gzip and zstd; xz is a separate program. */
import { Readable, type Transform } from "node:stream";
import { pipeline } from "node:stream/promises";
import { constants, createGunzip, createZstdDecompress } from "node:zlib";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { findTool } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import { hostFailureOf, messageOf } from "#process/tool-failure.ts";
import { type ByteReader, remainingOf } from "../formats/byte-reader.ts";
import { hasMagic, skipMetadataFrames } from "../formats/file-signatures.ts";
import { type Confined, confine } from "./confine.ts";

const COMPRESSIONS = [
  { name: "gzip", magic: "\x1f\x8b" },
  { name: "xz", magic: "\xfd7zXZ\0" },
  { name: "zstd", magic: "\x28\xb5\x2f\xfd" },
] as const;

export type Compression = (typeof COMPRESSIONS)[number]["name"];

/** Number of bytes that `recognizeCompression` needs: metadata may come first. */
export const COMPRESSION_START_BYTES = 65_536;

export function recognizeCompression(start: Buffer): Compression | undefined {
  const offset = skipMetadataFrames(start);
  // The decoder decides about metadata that is longer.
  if (offset > 0 && offset >= start.length) return "zstd";
  return COMPRESSIONS.find(({ magic }) => hasMagic(start, offset, magic))?.name;
}

/** Enough for all levels below `zstd --long=28`. */
const MAXIMUM_WINDOW_LOG = 27;
/** The strongest preset of xz needs 65 MiB. */
const XZ_MEMORY_BYTES = 256 * 2 ** 20;

/**
 * The decompressed bytes. Memory use is limited; the caller must limit the size.
 * @throws BlixardError IMAGE_INVALID if they are damaged, TOOL_MISSING, RESOURCES_EXHAUSTED; errors of `source`
 */
export function decompress(
  compression: Compression,
  source: ByteReader,
  confined: Confined,
): AsyncGenerator<Uint8Array, void> {
  switch (compression) {
    case "gzip":
      return transform(compression, source, createGunzip());
    case "zstd":
      return transform(
        compression,
        source,
        createZstdDecompress({ params: { [constants.ZSTD_d_windowLogMax]: MAXIMUM_WINDOW_LOG } }),
      );
    case "xz":
      return runXz(source, confined);
  }
}

async function* transform(
  compression: Compression,
  source: ByteReader,
  decoder: Transform,
): AsyncGenerator<Uint8Array, void> {
  // Ends the decoder if the source fails, and the source if the decoder is cancelled.
  const sent = pipeline(Readable.from(remainingOf(source)), decoder).then(
    () => undefined,
    (error: unknown) => error,
  );
  try {
    // Zeros may follow the compressed data. They are read, too, because the file's checksum is only known at its end.
    for await (const piece of decoder.iterator({ destroyOnReturn: false })) yield piece as Buffer;
    const failure = await sent;
    if (failure !== undefined) throw failure;
  } catch (error) {
    if (error instanceof BlixardError || !isDecoderError(error)) throw error;
    throw damaged(compression, error.message, error);
  } finally {
    decoder.destroy();
  }
}

function isDecoderError(error: unknown): error is Error {
  return error instanceof Error && "code" in error && /^(Z_|ZSTD_)/.test(String(error.code));
}

async function* runXz(source: ByteReader, confined: Confined): AsyncGenerator<Uint8Array, void> {
  const options = ["--decompress", "--stdout", "--threads=1", `--memlimit-decompress=${XZ_MEMORY_BYTES}`];
  const child = await spawnProcess({
    ...confine(confined, findTool("xz", confined.tools), options),
    parentDeathSignal: "KILL",
    stdin: "pipe",
    stdout: "pipe",
  });
  const { stdin, stdout } = child;
  if (stdin === undefined || stdout === undefined) throw new BlixardError("INTERNAL", "xz has no pipes");
  const sent = pipeline(Readable.from(remainingOf(source)), stdin).then(
    () => undefined,
    (error: unknown) => error,
  );
  try {
    for await (const piece of stdout) yield piece as Buffer;
    const ended = { ...(await child.exited), stderr: child.stderrTail(), timedOut: false };
    // If the source failed, xz misses the end of the file. If the pipe broke, xz failed.
    const failure = await sent;
    if (failure !== undefined && !isBrokenPipe(failure)) throw failure;
    const hostFailure = hostFailureOf("xz", ended);
    if (hostFailure !== undefined) throw hostFailure;
    if (ended.code !== 0) throw damaged("xz", messageOf("xz", ended).replace("(stdin): ", ""));
  } finally {
    child.kill("SIGKILL");
    stdin.destroy();
    await child.exited;
  }
}

function isBrokenPipe(error: unknown): boolean {
  return ["EPIPE", "ECONNRESET"].includes(systemCodeOf(error) ?? "");
}

function damaged(compression: Compression, why: string, cause?: unknown): BlixardError {
  return new BlixardError("IMAGE_INVALID", `the file cannot be decompressed with ${compression}: ${why}`, {
    cause,
    hint: "Download or copy it again, and compare its size and checksum with those of its source.",
  });
}
