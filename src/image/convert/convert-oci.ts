/**
 * Converts a container image to layer files and a disk. This file prepares the work of the converter in `../layers/`,
 * which runs in the jail and sees only one folder, and collects its results.
 */
import { createReadStream } from "node:fs";
import { chown, mkdtemp, readFile, realpath, writeFile } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { omittable, parseJson } from "#base/json.ts";
import { imageConfigOf } from "#model/image/image-config.ts";
import { chooseLayerFiles, groupLayers } from "#model/image/layer-files.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import { parseContainerConfig } from "#model/image/oci-image.ts";
import { ForeignFolder, removeTree } from "#process/foreign-folder.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { messageOf } from "#process/tool-failure.ts";
import { type ByteReader, createByteReader } from "../formats/byte-reader.ts";
import { COMPRESSION_START_BYTES, recognizeCompression } from "../formats/compression.ts";
import { readContainerArchive } from "../formats/container-archive.ts";
import type { LayerJob, LayerResult } from "../layers/convert-layers.ts";
import { MAXIMUM_FILES } from "../layers/read-layer.ts";
import { formatProgramScript } from "../formats/program-script.ts";
import type { ConvertOptions } from "./convert-disk.ts";
import { decompress } from "./decompress.ts";
import { runTool } from "./run-tool.ts";
import { TooMuchData } from "../formats/too-much-data.ts";

const TIMEOUT_MS = 1_800_000;
const PIECE_BYTES = 2 ** 20;
const JOB_FILE = "job.json";
/** In a bundle, it is beside the entry point. */
const ENTRY = join(
  import.meta.dirname,
  import.meta.filename.endsWith(".ts") ? "../layers/main.ts" : "../layer-converter.js",
);

const count = z.uint32();
const answerSchema = z.union([
  z.object({
    written: z.array(z.object({ firstBlock: count, blockCount: count, indexBytes: count })),
    droppedAttributes: count,
  }),
  z.object({
    error: z.object({ code: z.string(), message: z.string(), hint: omittable(z.string()), isTooMuchData: z.boolean() }),
  }),
]);

/** Yields the disk. @throws BlixardError IMAGE_INVALID; errors of `source` and `runTool`; the signal's reason */
export async function* convertOciArchive(
  source: ByteReader,
  options: ConvertOptions,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  const directory = await mkdtemp(join(await realpath(options.temporaryDirectory), "oci-"));
  try {
    const job = await prepareJob(source, createInput(directory, options), options, signal);
    const { written, droppedAttributes } = await runConverter(directory, options, signal);
    if (droppedAttributes > 0) options.onDroppedAttributes?.(droppedAttributes);
    await using folder = await ForeignFolder.open(directory);
    await using disk = await folder.openFile(job.diskFile);
    const streaming = { autoClose: false, highWaterMark: PIECE_BYTES };
    for (const [index, { layers, layerFile }] of job.groups.entries()) {
      for (const { archiveFile } of layers) await folder.remove(archiveFile);
      await using file = await folder.openFile(layerFile);
      const content = written[index];
      if (content === undefined) throw converterFailed("it has left out a layer");
      await options.layerFiles.add(file.createReadStream(streaming), {
        ...content,
        diffIds: layers.map(({ diffId }) => diffId),
      });
      await folder.remove(layerFile);
    }
    yield* disk.createReadStream(streaming) as AsyncIterable<Buffer>;
  } finally {
    await removeTree(directory);
  }
}

interface InputFile {
  readonly name: string;
  readonly path: string;
  readonly sizeBytes: number;
}

/** Writes a file for the converter, under a name of our own. Default: a number. */
type WriteInput = (content: AsyncIterable<Uint8Array> | readonly Uint8Array[], name?: string) => Promise<InputFile>;

function createInput(directory: string, { user, maximumBytes }: ConvertOptions): WriteInput {
  let [files, remainingBytes] = [0, maximumBytes];
  return async (content, name = `input-${files++}`) => {
    const [path, before] = [join(directory, name), remainingBytes];
    async function* counted(): AsyncGenerator<Uint8Array, void> {
      for await (const piece of content) {
        // A small archive may be compressed, and contain a lot.
        remainingBytes -= piece.length;
        if (remainingBytes < 0) throw new TooMuchData("container image");
        yield piece;
      }
    }
    await writeFile(path, counted(), { flag: "wx", mode: 0o600 }).catch(throwStorageError);
    if (user !== undefined) await chown(path, user.uid, user.gid);
    return { name, path, sizeBytes: before - remainingBytes };
  };
}

async function prepareJob(
  source: ByteReader,
  write: WriteInput,
  options: ConvertOptions,
  signal: AbortSignal,
): Promise<LayerJob> {
  const { layerFiles, maximumBytes } = options;
  const archived = await readContainerArchive<InputFile>(
    source,
    {
      keep: ({ content, unpackedBytes }) =>
        unpackedBytes > maximumBytes ? Promise.reject(new TooMuchData("container image")) : write(content),
      read: ({ path }) => readFile(path),
    },
    options.containerImage,
  );
  const { config, diffIds } = parseContainerConfig(String(archived.config), archived.layers.length);
  // This refuses what no guest could run.
  const imageConfig = imageConfigOf(config);
  options.onContainerConfig?.(config);
  const offered = layerFiles.stored;
  if (chooseLayerFiles(offered, diffIds).length < offered.length) {
    throw invalidOciImage("the stored layer files do not fit it, or each other");
  }
  const added = [];
  for (const diffId of new Set(diffIds).difference(new Set(offered.flatMap(({ layers }) => layers.diffIds)))) {
    const file = archived.layers[diffIds.indexOf(diffId)];
    if (file === undefined) throw invalidOciImage("a part of it is missing or damaged");
    const { name, sizeBytes } = await withoutXz(file, write, options, signal);
    added.push({ diffId, archiveFile: name, sizeBytes });
  }
  const stored = [];
  for (const file of offered) stored.push({ ...file.layers, indexFile: (await write([await file.readIndex()])).name });
  const groups = groupLayers(added, offered.length);
  const job = {
    diffIds,
    stored,
    groups: groups.map((layers, index) => ({ layers, layerFile: `layers-${index}` })),
    diskFile: "disk",
    ownFiles: {
      "config.json": JSON.stringify({ config: config.config }),
      ...(options.hasKernel === true && { program: formatProgramScript(imageConfig) }),
    },
    user: config.config?.User ?? "",
    maximumBytes,
  };
  await write([Buffer.from(JSON.stringify(job))], JOB_FILE);
  return job;
}

/** Docker accepts such layers. The converter has only the decoders of Node.js. */
async function withoutXz(
  file: InputFile,
  write: WriteInput,
  options: ConvertOptions,
  signal: AbortSignal,
): Promise<InputFile> {
  using packed = createByteReader(createReadStream(file.path), signal);
  if (recognizeCompression(await packed.peek(COMPRESSION_START_BYTES)) !== "xz") return file;
  return await write(decompress("xz", packed, options));
}

async function runConverter(directory: string, options: ConvertOptions, signal: AbortSignal): Promise<LayerResult> {
  const { user } = options;
  if (user !== undefined) await chown(directory, user.uid, user.gid);
  const rules = { folder: directory, reads: filesOfEntry(ENTRY), fileCount: MAXIMUM_FILES };
  const run = { tool: process.execPath, args: [...NODE_FLAGS.worker, ENTRY, JOB_FILE], rules, timeoutMs: TIMEOUT_MS };
  const ended = await runTool(run, options, signal);
  if (ended.code !== 0) throw converterFailed(messageOf("the converter", ended));
  const answer = parseJson(answerSchema, ended.stdout, converterFailed);
  if (!("error" in answer)) return answer;
  const { code, message, hint, isTooMuchData } = answer.error;
  if (isTooMuchData) throw new TooMuchData("container image");
  if (code === "IMAGE_INVALID" || code === "DISK_FULL") throw new BlixardError(code, message, { hint });
  throw converterFailed(message);
}

function converterFailed(problem: string): BlixardError {
  return new BlixardError("TOOL_FAILED", `the layers of the container image cannot be converted: ${problem}`, {
    hint: "Run `blixard node doctor` on the servers.",
  });
}
