/** Finds the blocks of a disk that have data, or have changed. Each result has one byte per block, which is 1 if so. */
import { connect } from "node:net";
import type { NbdSource } from "#model/backup/archive.ts";
import { ALLOCATION, connectNbd, hasData, type NbdClient } from "./nbd-client.ts";

/** The blocks in which a context has a byte with such flags. */
export async function findBlocks(
  client: NbdClient,
  context: string,
  wanted: (flags: number) => boolean,
  blockBytes: number,
): Promise<Uint8Array> {
  const found = new Uint8Array(Math.ceil(client.sizeBytes / blockBytes));
  for await (const { offset, length } of client.ranges(context, wanted)) {
    found.fill(1, Math.floor(offset / blockBytes), Math.ceil((offset + length) / blockBytes));
  }
  return found;
}

/** The blocks that may contain something other than zeros. @param client of the source, with `ALLOCATION` */
export async function findDataBlocks(client: NbdClient, source: NbdSource, blockBytes: number): Promise<Uint8Array> {
  const found = await findBlocks(client, ALLOCATION, hasData, blockBytes);
  if (source.overwrittenExportName === undefined) return found;
  // The order matters: whatever the guest had freed before the first answer is in the second.
  using overwritten = await connectNbd(connect(source.socketPath), source.overwrittenExportName, [ALLOCATION]);
  const saved = await findBlocks(overwritten, ALLOCATION, hasData, blockBytes);
  return found.map((isFound, block) => isFound | (saved[block] ?? 1));
}
