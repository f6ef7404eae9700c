/**
 * The file of a guest's activity log. It loads no packages, because the relay writes it.
 *
 * Each disk has a part of the file, in the order of the relay's settings. The first byte says that the part is valid, and
 * each further one stands for a region. So a change overwrites bytes in place, which is quick, and harmless if it is torn.
 */
import { fdatasync, ftruncate, write } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { promisify } from "node:util";
import { isDiskFull } from "#base/system-error.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { LogStorage } from "../protocol/activity-log.ts";

/** QEMU announces no smaller ones. */
const SMALLEST_REGION_BYTES = 2 ** 16;
/** So disks of more than 64 GiB have larger regions. */
const MAXIMUM_REGIONS = 2 ** 20;
const PART_BYTES = 2 * MAXIMUM_REGIONS;
/** The ranges of all disks must fit into one message. */
const MAXIMUM_RANGES = 32_768;
const SET = 1;

function layoutOf(index: number, sizeBytes: number): { start: number; length: number; regionBytes: number } {
  const regionBytes = Math.max(SMALLEST_REGION_BYTES, 2 ** Math.ceil(Math.log2(sizeBytes / MAXIMUM_REGIONS)));
  return { start: index * PART_BYTES, length: 1 + Math.ceil(sizeBytes / regionBytes), regionBytes };
}

export function openLogStorage(descriptor: number, index: number, sizeBytes: number): LogStorage {
  const { start, length, regionBytes } = layoutOf(index, sizeBytes);

  async function put(bytes: Uint8Array, at: number): Promise<void> {
    const { bytesWritten } = await promisify(write)(descriptor, bytes, 0, bytes.length, start + at);
    if (bytesWritten < bytes.length) throw new Error("the disk is full");
  }

  /** If not even the truncation works, the guest's writes wait. */
  async function change(work: () => Promise<void>): Promise<void> {
    try {
      await work();
      await promisify(fdatasync)(descriptor);
    } catch {
      await promisify(ftruncate)(descriptor, 0);
      await promisify(fdatasync)(descriptor);
    }
  }

  return {
    regionBytes,
    add: (regions) =>
      change(async () => {
        // A trim announces thousands of neighbours at once.
        const runs = new Map<number, number>();
        for (const region of [...regions].toSorted((left, right) => left - right)) {
          runs.set(region, (runs.get(region - 1) ?? 0) + 1);
          runs.delete(region - 1);
        }
        for (const [last, count] of runs) await put(new Uint8Array(count).fill(SET), 2 + last - count);
      }),
    replace(regions) {
      const part = new Uint8Array(length - 1);
      for (const region of regions) part[region] = SET;
      return change(async () => {
        await put(part, 1);
        // After a truncation, a power cut could otherwise leave a valid part without its regions.
        await promisify(fdatasync)(descriptor);
        await put(Uint8Array.of(SET), 0);
      });
    },
  };
}

/** Implements `RelayOptions.probeDrive`. No disk has so many regions that it needs the last byte of its part. */
export async function probeLogFile(descriptor: number): Promise<boolean> {
  try {
    await promisify(write)(descriptor, Uint8Array.of(0), 0, 1, PART_BYTES - 1);
    await promisify(fdatasync)(descriptor);
    return true;
  } catch (error) {
    return isDiskFull(error);
  }
}

/** Undefined: this part is damaged, or was never complete. */
export async function readLog(file: FileHandle, index: number, sizeBytes: number): Promise<ByteRange[] | undefined> {
  const { start, length, regionBytes } = layoutOf(index, sizeBytes);
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, start);
  if (bytesRead < length || buffer[0] !== SET || buffer.some((byte) => byte > SET)) return undefined;
  for (let gapBytes = 0; ; gapBytes = 2 * gapBytes + regionBytes) {
    const ranges: { offset: number; length: number }[] = [];
    for (let at = buffer.indexOf(SET, 1); at !== -1; at = buffer.indexOf(SET, at + 1)) {
      const offset = (at - 1) * regionBytes;
      const last = ranges.at(-1);
      if (last === undefined || offset - last.offset - last.length > gapBytes)
        ranges.push({ offset, length: regionBytes });
      else last.length = offset + regionBytes - last.offset;
    }
    if (ranges.length <= MAXIMUM_RANGES) return ranges;
  }
}
