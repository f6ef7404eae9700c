/** Compares the files of detached volumes byte by byte, so their snapshots go along, and no program has to parse them. */
import { constants, type FileHandle, open, rm } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDiskFull } from "#base/system-error.ts";
import { toStorageError } from "#process/storage-error.ts";
import type { VolumeFiles } from "../protocol/volumes.ts";
import { findVolumeFile, moveToVolumeFile, prepareIncoming } from "./volume-files.ts";
import { answerComparison, countDifferences, sendDifferences, withoutLock } from "../protocol/compare-disks.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { BlockDevice } from "../ports.ts";
import { usedBytesOf } from "./vm-disks.ts";

/** A write of a single byte takes a whole block, and one that is not aligned takes a block at each end. */
const BLOCK_BYTES = 4096;

export function createFileTransfer(vmsDir: string): Pick<VolumeFiles, "send" | "receive"> {
  return {
    async send(file, session) {
      await using handle = await open(await findVolumeFile(vmsDir, file));
      const disk = { name: file.diskSetId, source: await deviceOf(handle), session, whileLocked: withoutLock };
      await session.ask({ kind: "resize", disk: disk.name, sizeBytes: disk.source.sizeBytes });
      await sendDifferences(disk);
      // No scrub follows, as it does for the copy of a VM.
      if ((await countDifferences(disk)) === 0) return;
      throw new BlixardError("NODE_UNREACHABLE", "the file on the other node does not match its checksums");
    },
    async receive(file, request, data) {
      let path;
      try {
        path = await prepareIncoming(vmsDir, file);
        if (request.kind === "stage") return await moveToVolumeFile(vmsDir, file, path);
        await using handle = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
        if (request.kind === "resize") return await handle.truncate(request.sizeBytes);
        if (request.kind === "write") await requireRoom(handle, request.ranges, file.maximumBytes);
        return await answerComparison(await deviceOf(handle), request, data);
      } catch (error) {
        // Otherwise, the disk would stay full, and the guests of this node could not write.
        if (isDiskFull(error) && path !== undefined) await rm(path, { force: true });
        throw toStorageError(error, "the file of a volume");
      }
    },
  };
}

async function requireRoom(handle: FileHandle, ranges: readonly ByteRange[], maximumBytes: number): Promise<void> {
  const addedBytes = ranges.reduce((sum, { length }) => sum + length + 2 * BLOCK_BYTES, 0);
  if (usedBytesOf(await handle.stat()) + addedBytes <= maximumBytes) return;
  const limit = approximateSize(maximumBytes);
  throw new BlixardError("QUOTA_EXCEEDED", `the other node sends more than the ${limit} that this volume can take`);
}

async function deviceOf(handle: FileHandle): Promise<BlockDevice> {
  const { size: sizeBytes } = await handle.stat();
  async function write(offset: number, data: Uint8Array): Promise<void> {
    for (let done = 0; done < data.length;)
      done += (await handle.write(data, done, data.length - done, offset + done)).bytesWritten;
  }
  return {
    sizeBytes,
    async read(position, length) {
      const { buffer, bytesRead } = await handle.read(Buffer.alloc(length), { position });
      if (bytesRead < length) throw new BlixardError("DISK_MISSING", "a part of a volume's file cannot be read");
      return buffer;
    },
    write,
    writeZeros: (offset, length) => write(offset, Buffer.alloc(length)),
    async *ranges() {
      yield { offset: 0, length: sizeBytes };
    },
  };
}
