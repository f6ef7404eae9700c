/** Image stores, and files that they accept, with arbitrary content. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { findCacheDir } from "#config/paths.ts";
import { createImageStore, type ImageStore, type ImageStoreOptions } from "#image/image-store.ts";
import type { DiskBase } from "#model/image/image.ts";
import { baseNode } from "#runtime/qemu/plan/base-node.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";

/** The header of a bzImage, then random bytes. */
export function aKernel(sizeBytes: number): Buffer {
  const kernel = randomBytes(Math.max(sizeBytes, 1024));
  kernel.fill(0, 0, 0x400);
  kernel.writeUInt16LE(0xaa55, 0x1fe);
  kernel.write("HdrS", 0x202, "latin1");
  return kernel;
}

/** Begins like a zstd archive. */
export function anInitrd(sizeBytes: number): Buffer {
  const initrd = randomBytes(sizeBytes);
  initrd.writeUInt32LE(0xfd2fb528);
  return initrd;
}

/** A boot sector, then the repeated text, or random bytes without a text. */
export function aRawDisk(sizeBytes: number, text?: string): Buffer {
  const disk = text === undefined ? randomBytes(sizeBytes) : Buffer.alloc(sizeBytes, text);
  disk.fill(0, 0, 512);
  disk.writeUInt16LE(0xaa55, 510);
  return disk;
}

/** Dependencies of an image store for unpacking and converting disks. */
export const imageTools = {
  tools: { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) },
  clock: createSystemClock({ keepsAlive: true }),
  isRoot: process.geteuid?.() === 0,
};

/** Starts an image store. By default, the cluster has no images. */
export async function openImageStore(directory: string, options: Partial<ImageStoreOptions> = {}): Promise<ImageStore> {
  const images = createImageStore({
    directory,
    listManifests: () => Promise.resolve([]),
    listDeletions: () => Promise.resolve([]),
    telemetry: createMemoryTelemetry(),
    ...imageTools,
    ...options,
  });
  await images.start();
  return images;
}

/** Writes what a guest would read from the disk of an image. */
export async function flattenDisk(disk: DiskBase | undefined, rawPath: string): Promise<void> {
  if (disk === undefined) throw new Error("the image has no disk");
  await promisify(execFile)("qemu-img", [
    "convert",
    "-O",
    "raw",
    `json:${JSON.stringify(baseNode(disk, disk.path))}`,
    rawPath,
  ]);
}
