/** Reads the archive of one layer: passes on the data of its files in blocks, and returns its entries. */
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { BlixardError } from "#base/errors.ts";
import { bytesOfName } from "#base/file-names.ts";
import { formatCount, formatSize } from "#base/quantity.ts";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import { TooMuchData } from "../formats/too-much-data.ts";
import { type ByteReader, createByteReader, remainingOf } from "../formats/byte-reader.ts";
import { decodeInProcess, recognizeCompression, COMPRESSION_START_BYTES } from "../formats/compression.ts";
import { damagedTar, fillHoles, readTar, type TarEntry } from "../formats/tar-reader.ts";
import { BLOCK_BYTES } from "./disk-layout.ts";
import type { EntryType, FileFacts, LayerEntry } from "./layer-index.ts";

/** What all layers of an import may still have. */
export interface Budget {
  bytes: number;
  files: number;
  /** For names, targets and attributes, which stay in memory. */
  textBytes: number;
}

export interface LayerOutput {
  readonly budget: Budget;
  /** Returns the number of the data block. */
  store(block: Buffer): number;
  onDroppedAttribute(): void;
  /** It is called after each entry, and may refuse the image. */
  onEntry(): Promise<void> | undefined;
}

/** Limit for files and directories of all layers. The largest public images have a few hundred thousand. */
export const MAXIMUM_FILES = 2_000_000;
const MAXIMUM_TEXT_BYTES = 512 * 2 ** 20;
const MAXIMUM_DEPTH = 200;
const MAXIMUM_ID = 2 ** 32 - 1;
const MAXIMUM_ACCOUNTS_BYTES = 2 ** 20;
const ACCOUNTS = /(?:^|\/)etc\/(?:passwd|group)$/;
const ATTRIBUTE_KEY = "SCHILY.xattr.";
/** These describe the machine that built the image, not the program. */
const PRIVILEGED_ATTRIBUTE = /^(?:trusted\.|security\.(?!capability$))/;
const ZEROS = Buffer.alloc(BLOCK_BYTES);
const NEVER = new AbortController().signal;

const ENTRY_TYPES: Readonly<Record<string, EntryType>> = {
  ...{ "0": "file", "7": "file", S: "file", "1": "hardlink", "2": "symlink" },
  ...{ "3": "character", "4": "block", "5": "folder", "6": "pipe" },
};

export function createBudget(maximumBytes: number, maximumFiles: number): Budget {
  return { bytes: maximumBytes, files: maximumFiles, textBytes: MAXIMUM_TEXT_BYTES };
}

/** @param diffId the SHA-256 that it must have without its compression. @throws BlixardError IMAGE_INVALID */
export async function readLayer(path: string, diffId: string, output: LayerOutput): Promise<LayerEntry[]> {
  const { budget } = output;
  const hash = createHash("sha256");
  const [entries, folders]: [LayerEntry[], Set<string>] = [[], new Set()];
  for await (const entry of openLayer(path, budget.bytes, hash)) {
    const described = describeEntry(entry, output);
    spend(budget, entry, folders);
    budget.textBytes -= JSON.stringify(described).length + (ACCOUNTS.test(entry.name) ? entry.unpackedBytes : 0);
    if (budget.textBytes < 0) throw tooMuchText();
    entries.push(described.type === "file" ? Object.assign(described, await storeContent(entry, output)) : described);
    await output.onEntry();
  }
  if (hash.digest("hex") !== diffId) throw invalidOciImage("a layer has other content than its config says");
  return entries;
}

/** Takes its files from the budget, and neither stores nor remembers them. @throws BlixardError IMAGE_INVALID */
export async function countLayer(path: string, budget: Budget): Promise<void> {
  const folders = new Set<string>();
  for await (const entry of openLayer(path, budget.bytes)) spend(budget, entry, folders);
}

function openLayer(path: string, maximumBytes: number, hash?: Hash): AsyncIterable<TarEntry> {
  const packed = createByteReader(createReadStream(path, { highWaterMark: 2 ** 20 }), NEVER);
  let remainingBytes = maximumBytes;
  async function* checked(): AsyncGenerator<Uint8Array, void> {
    for await (const piece of await unpack(packed)) {
      remainingBytes -= piece.length;
      if (remainingBytes < 0) throw new TooMuchData("container image");
      hash?.update(piece);
      yield piece;
    }
  }
  return readTar(createByteReader(checked(), NEVER));
}

async function unpack(packed: ByteReader): Promise<AsyncIterable<Uint8Array>> {
  const compression = recognizeCompression(await packed.peek(COMPRESSION_START_BYTES));
  if (compression === "gzip" || compression === "zstd") return decodeInProcess(compression, remainingOf(packed));
  return remainingOf(packed);
}

const bytesOf = (text: string): string => (/^[ -~]*$/.test(text) ? text : bytesOfName(text).toString("latin1"));

function describeEntry(entry: TarEntry, output: LayerOutput): LayerEntry {
  const { name, linkName, mode, uid, gid, device, extensions } = entry;
  // The oldest archives mark a folder only with a slash.
  const type = entry.type === "0" && name.endsWith("/") ? "folder" : ENTRY_TYPES[entry.type];
  if (type === undefined) throw damagedTar(`a file has the unknown type ${JSON.stringify(entry.type)}`);
  if (![uid, gid].every((id) => Number.isInteger(id) && id >= 0 && id <= MAXIMUM_ID)) {
    throw damagedTar("a file has no valid owner");
  }
  const attributes = [...extensions].flatMap(([key, value]) => {
    if (!key.startsWith(ATTRIBUTE_KEY)) return [];
    const attribute = key.slice(ATTRIBUTE_KEY.length);
    if (!PRIVILEGED_ATTRIBUTE.test(attribute)) return [[bytesOf(attribute), bytesOf(value)] as const];
    output.onDroppedAttribute();
    return [];
  });
  return {
    path: bytesOf(name),
    type,
    mode: type === "symlink" ? 0o777 : mode & 0o7777,
    uid,
    gid,
    modified: readTime(entry),
    ...(attributes.length > 0 && { attributes: Object.fromEntries(attributes) }),
    ...((type === "symlink" || type === "hardlink") && { target: bytesOf(linkName) }),
    ...((type === "character" || type === "block") && { device }),
  };
}

/** As in Docker, a time before 1970 becomes 0. */
function readTime({ extensions, modifiedSeconds }: TarEntry): FileFacts["modified"] {
  const [, seconds = "0", fraction = ""] =
    /^(\d{1,10})(?:\.(\d*))?$/.exec(extensions.get("mtime") ?? `${modifiedSeconds}`) ?? [];
  return [Number(seconds), Number(fraction.slice(0, 9).padEnd(9, "0"))];
}

/** A single entry may create many folders. @param folders those that the layer has created so far */
function spend(budget: Budget, { name, type, unpackedBytes }: TarEntry, folders: Set<string>): void {
  const parts = name.split("/").filter((part) => part !== "" && part !== ".");
  if (parts.length > MAXIMUM_DEPTH) throw invalidOciImage(`a layer has a path with ${parts.length} parts`);
  const known = folders.size;
  const isFolder = type === "5" || name.endsWith("/");
  for (let length = parts.length - (isFolder ? 0 : 1); length > 0; length--) {
    const folder = parts.slice(0, length).join("/");
    if (folders.has(folder)) break;
    folders.add(folder);
    budget.textBytes -= folder.length;
  }
  const files = folders.size - known + (isFolder ? 0 : 1);
  budget.files -= files;
  budget.bytes -= Math.max(unpackedBytes, Math.max(1, files) * BLOCK_BYTES);
  if (budget.bytes < 0) throw new TooMuchData("container image");
  if (budget.files < 0) throw tooManyFiles();
  if (budget.textBytes < 0) throw tooMuchText();
}

export function tooManyFiles(): BlixardError {
  return tooLarge(`the container image has more than ${formatCount(MAXIMUM_FILES)} files and folders`);
}

function tooMuchText(): BlixardError {
  const limit = formatSize(MAXIMUM_TEXT_BYTES);
  return tooLarge(`the names and attributes of the container image's files have more than ${limit}`);
}

function tooLarge(message: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", message, { hint: "Remove the files that the program does not need." });
}

const block = Buffer.alloc(BLOCK_BYTES);

/** Blocks of zeros become holes. */
async function storeContent(
  entry: TarEntry,
  output: LayerOutput,
): Promise<Pick<FileFacts, "sizeBytes" | "runs" | "text">> {
  const runs: [fileBlock: number, dataBlock: number, count: number][] = [];
  const isKept = ACCOUNTS.test(entry.name) && entry.unpackedBytes <= MAXIMUM_ACCOUNTS_BYTES;
  let text = "";
  let sizeBytes = 0;
  function storeBlock(): void {
    if (block.equals(ZEROS)) return;
    const fileBlock = Math.ceil(sizeBytes / BLOCK_BYTES) - 1;
    const dataBlock = output.store(block);
    const last = runs.at(-1);
    if (last !== undefined && last[0] + last[2] === fileBlock) last[2]++;
    else runs.push([fileBlock, dataBlock, 1]);
  }
  for await (const piece of fillHoles(entry, NEVER)) {
    if (isKept) text += Buffer.from(piece).toString("latin1");
    for (let start = 0; start < piece.length;) {
      const part = piece.subarray(start, start + BLOCK_BYTES - (sizeBytes % BLOCK_BYTES));
      block.set(part, sizeBytes % BLOCK_BYTES);
      start += part.length;
      sizeBytes += part.length;
      if (sizeBytes % BLOCK_BYTES === 0) storeBlock();
    }
  }
  if (sizeBytes % BLOCK_BYTES > 0) {
    block.fill(0, sizeBytes % BLOCK_BYTES);
    storeBlock();
  }
  if (sizeBytes !== entry.unpackedBytes) throw damagedTar("it has a sparse file in a format before version 1.0");
  return { sizeBytes, runs, ...(isKept && { text }) };
}
