/** Presents a simulated disk to the comparison. It has only the few blocks of `disk-data.ts`, whatever its size is. */
import { BlixardError } from "#base/errors.ts";
import { ioError } from "#nbd/nbd-client.ts";
import type { BlockDevice, DiskFacts, SourceDisk } from "../ports.ts";
import { BLOCK_BYTES, BLOCK_COUNT, type BlockWrite, decodeBlocks, encodeBlocks, type DiskData } from "./disk-data.ts";
import type { DiskFile } from "./host-files.ts";

interface DeviceAccess {
  /** Each access calls this first. */
  readonly read: () => Promise<DiskData>;
  /** The listing of ranges calls this instead, because it needs no data. Default: `read`. */
  readonly inspect?: () => Promise<DiskData>;
  /** Absent: the device is read-only. */
  readonly write?: (writes: readonly BlockWrite[]) => Promise<void>;
}

export function deviceOf({ read, inspect = read, write = refuseWrite }: DeviceAccess): BlockDevice & Disposable {
  const sizeBytes = BLOCK_COUNT * BLOCK_BYTES;
  const writeBytes = (offset: number, bytes: Uint8Array): Promise<void> =>
    write(decodeBlocks(bytes).map((block, index) => ({ index: offset / BLOCK_BYTES + index, block })));
  return {
    sizeBytes,
    read: async (offset, length) =>
      encodeBlocks((await read()).blocks.slice(offset / BLOCK_BYTES, (offset + length) / BLOCK_BYTES)),
    write: writeBytes,
    writeZeros: (offset, length) => writeBytes(offset, Buffer.alloc(length)),
    async *ranges() {
      if ((await inspect()).blocks.some(({ serial, content }) => serial > 0 || content !== 0))
        yield { offset: 0, length: sizeBytes };
    },
    [Symbol.dispose]() {},
  };
}

export function readFile({ data, hasLostSector }: DiskFile): DiskData {
  if (hasLostSector === true) throw ioError("Input/output error");
  return data;
}

export function factsOf({ sizeBytes, snapshots }: DiskFile): DiskFacts {
  return { sizeBytes, tags: [...snapshots.keys()] };
}

/** @param wait comes before each read */
export function sourceOf(name: string, file: DiskFile, wait: () => Promise<void>): SourceDisk {
  return {
    name,
    ...factsOf(file),
    async open(tag) {
      const state = tag === undefined ? file : file.snapshots.get(tag);
      if (state === undefined) throw new BlixardError("TOOL_FAILED", `disk ${name} has no snapshot ${tag}`);
      return deviceOf({ read: () => wait().then(() => state.data) });
    },
  };
}

function refuseWrite(): Promise<never> {
  return Promise.reject(new BlixardError("INTERNAL", "this disk can only be read"));
}
