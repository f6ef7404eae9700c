/** Notices that the file system of the data directory is full, so that errors can name that cause. */
import { statfs } from "node:fs/promises";
import type { DiskSpace } from "#model/file-space.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

const INTERVAL_MS = 1_000;
/** etcd ends if it cannot allocate the next file of its log, which has 64 MB. */
const FULL_BELOW_BYTES = 64 * 1024 * 1024;

/** Returns functions that say how it was a moment ago. */
export function watchDisk(
  { config, clock, tasks, logger }: Pick<StartEnvironment, "config" | "clock" | "tasks" | "logger">,
  lifecycle: Lifecycle,
): Required<Pick<StartEnvironment, "isDiskFull" | "diskSpace">> {
  const { dataDir } = config.node;
  let isFull = false;
  let space: DiskSpace | undefined;
  const watching = tasks.repeat({ name: "disk_space", clock }, async () => {
    const { bavail, bfree, blocks, bsize, ffree, files } = await statfs(dataDir);
    const bytes = { sizeBytes: blocks * bsize, usedBytes: (blocks - bfree) * bsize, freeBytes: bavail * bsize };
    space = { ...bytes, ...(files > 0 && { inodes: files, freeInodes: ffree }) };
    const wasFull = isFull;
    // Some file systems report no size, or no number of files.
    isFull = (blocks > 0 && bavail * bsize < FULL_BELOW_BYTES) || (files > 0 && ffree === 0);
    if (isFull && !wasFull) logger.warn(`the disk of ${dataDir} is full`);
    if (wasFull && !isFull) logger.info(`the disk of ${dataDir} has room again`);
    return INTERVAL_MS;
  });
  watching.start();
  lifecycle.started("disk watch", () => watching.stop());
  return { isDiskFull: () => isFull, diskSpace: () => space };
}
