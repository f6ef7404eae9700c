/** Notices that the file system of the data directory is full, so that errors can name that cause. */
import { statfs } from "node:fs/promises";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

const INTERVAL_MS = 1_000;
/** etcd ends if it cannot allocate the next file of its log, which has 64 MB. */
const FULL_BELOW_BYTES = 64 * 1024 * 1024;

/** Returns a function that says whether it was full a moment ago. */
export function watchDisk(
  { config, clock, tasks, logger }: Pick<StartEnvironment, "config" | "clock" | "tasks" | "logger">,
  lifecycle: Lifecycle,
): () => boolean {
  const { dataDir } = config.node;
  let isFull = false;
  const watching = tasks.repeat({ name: "disk_space", clock }, async () => {
    const { bavail, blocks, bsize, ffree, files } = await statfs(dataDir);
    const wasFull = isFull;
    // Some file systems report no size, or no number of files.
    isFull = (blocks > 0 && bavail * bsize < FULL_BELOW_BYTES) || (files > 0 && ffree === 0);
    if (isFull && !wasFull) logger.warn(`the disk of ${dataDir} is full`);
    if (wasFull && !isFull) logger.info(`the disk of ${dataDir} has room again`);
    return INTERVAL_MS;
  });
  watching.start();
  lifecycle.started("disk watch", () => watching.stop());
  return () => isFull;
}
