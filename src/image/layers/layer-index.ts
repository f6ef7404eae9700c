/**
 * The entries of a layer without their data. A layer file ends with them, so a later version of the image needs nothing
 * else of it. This is a stored format: lines of JSON, compressed with gzip.
 *
 * Names, targets and values have one character for each byte, because they need not be UTF-8.
 */
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { createGzip, gunzipSync } from "node:zlib";

export type EntryType = "file" | "folder" | "symlink" | "hardlink" | "character" | "block" | "pipe";

/** The first block in a file, the first data block that holds it, and the number of blocks. Holes have no run. */
export type Run = readonly [fileBlock: number, dataBlock: number, count: number];

export interface FileFacts {
  readonly type: EntryType;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly modified: readonly [seconds: number, nanoseconds: number];
  readonly attributes?: Readonly<Record<string, string>>;
  /** Only links have a target. */
  readonly target?: string;
  readonly device?: readonly [major: number, minor: number];
  readonly sizeBytes?: number;
  /** The data blocks count from the start of the disk's data. */
  readonly runs?: readonly Run[];
  /** The content of a file that the converter reads or writes itself. */
  readonly text?: string;
}

export interface LayerEntry extends FileFacts {
  readonly path: string;
  /** They move when the place of their layer file is known. A copy of each entry would double the memory. */
  runs?: readonly Run[];
}

/** The entries of each layer, by the SHA-256 of its uncompressed archive. */
export type LayerIndex = Map<string, readonly LayerEntry[]>;

const LINE_BREAK = 0x0a;

const PIECE_LENGTH = 2 ** 16;

/** The lines of millions of files are never all in memory. */
export function encodeIndex(index: LayerIndex): Promise<Buffer> {
  function* pieces(): Generator<Buffer> {
    let text = "";
    for (const [diffId, entries] of index) {
      text += `${JSON.stringify(diffId)}\n`;
      for (const entry of entries) {
        text += `${JSON.stringify(entry)}\n`;
        if (text.length < PIECE_LENGTH) continue;
        yield Buffer.from(text, "latin1");
        text = "";
      }
    }
    yield Buffer.from(text, "latin1");
  }
  return pipeline(pieces, createGzip(), buffer);
}

/** Only this program has written what it gets. */
export function decodeIndex(compressed: Buffer): LayerIndex {
  const bytes = gunzipSync(compressed, { chunkSize: 2 ** 20 });
  const index: LayerIndex = new Map();
  let entries: LayerEntry[] = [];
  for (let start = 0; start < bytes.length;) {
    const end = bytes.indexOf(LINE_BREAK, start);
    const line = JSON.parse(bytes.toString("latin1", start, end)) as string | LayerEntry;
    if (typeof line === "string") index.set(line, (entries = []));
    else entries.push(line);
    start = end + 1;
  }
  return index;
}
