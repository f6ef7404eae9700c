/** Decompresses disks and layers in the jail. Node.js has the decoders for gzip and zstd; xz is a separate program. */
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { spawnProcess } from "#process/spawn.ts";
import { hostFailureOf, messageOf } from "#process/tool-failure.ts";
import { type ByteReader, remainingOf } from "../formats/byte-reader.ts";
import { cannotDecompress, type Compression, MAXIMUM_WINDOW_LOG } from "../formats/compression.ts";
import { type Confined, jailConverter } from "./jail-converter.ts";

/** The strongest preset of xz needs 65 MiB. */
const XZ_MEMORY_BYTES = 256 * 2 ** 20;

/** Zeros may follow the compressed data. They are read, too, because the file's checksum is only known at its end. */
const DECODER = `const zlib = require("node:zlib"), chunkSize = 2 ** 18;
const params = { [zlib.constants.ZSTD_d_windowLogMax]: ${MAXIMUM_WINDOW_LOG} };
const decoder = process.argv[1] === "gzip" ? zlib.createGunzip({ chunkSize }) : zlib.createZstdDecompress({ chunkSize, params });
decoder.on("error", ({ message }) => process.stderr.write(message, () => process.exit(1)));
process.stdin.pipe(decoder).pipe(process.stdout);`;

function planDecoder(compression: Compression): readonly [tool: string, ...args: string[]] {
  if (compression !== "xz") return [process.execPath, ...NODE_FLAGS.worker, "--eval", DECODER, compression];
  return ["xz", "--decompress", "--stdout", "--threads=1", `--memlimit-decompress=${XZ_MEMORY_BYTES}`];
}

/**
 * The decompressed bytes. Memory use is limited; the caller must limit the size.
 * @throws BlixardError IMAGE_INVALID if they are damaged, TOOL_MISSING, RESOURCES_EXHAUSTED; errors of `source`
 */
export async function* decompress(
  compression: Compression,
  source: ByteReader,
  confined: Confined,
): AsyncGenerator<Uint8Array, void> {
  const [tool, ...args] = planDecoder(compression);
  const child = await spawnProcess({
    ...jailConverter(tool, confined),
    args,
    parentDeathSignal: "KILL",
    stdin: "pipe",
    stdout: "pipe",
  });
  const { stdin, stdout } = child;
  if (stdin === undefined || stdout === undefined) throw new BlixardError("INTERNAL", "the decoder has no pipes");
  let failure: { readonly error: unknown } | undefined;
  async function* pieces(): AsyncGenerator<Uint8Array, void> {
    try {
      yield* remainingOf(source);
    } catch (error) {
      failure = { error };
    }
  }
  // An error of the pipe only means that the decoder has ended. Its code depends on whether a write was under way then.
  const sent = succeeds(pipeline(Readable.from(pieces()), stdin));
  try {
    for await (const piece of stdout) yield piece as Buffer;
    const ended = { ...(await child.exited), stderr: child.stderrTail(), timedOut: false };
    if (ended.code === 0) await sent;
    // If the source failed, the decoder misses the end of the file.
    if (failure !== undefined) throw failure.error;
    const hostFailure = hostFailureOf(compression, ended);
    if (hostFailure !== undefined) throw hostFailure;
    if (ended.code !== 0)
      throw cannotDecompress(compression, messageOf(compression, ended).replace(/^.*\(stdin\): /, ""));
  } finally {
    child.kill("SIGKILL");
    stdin.destroy();
    await child.exited;
  }
}
