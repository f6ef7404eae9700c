/**
 * Finds the kernel's counters for the block device below a folder. They tell a drive that is busy from one that hangs.
 * Source: the kernel's documentation of /sys/block/DEVICE/stat. This file loads no packages.
 */
import { access, readFile, realpath, stat } from "node:fs/promises";

const WRITES_FIELD = 4;

/** Returns undefined if the folder is not on one block device, as with ZFS or a network file system. */
export async function findDriveStatistics(folder: string): Promise<string | undefined> {
  const own = await statisticsOf(stat(folder, { bigint: true }).then(({ dev }) => dev));
  // Btrfs gives its folders a device number that no block device has.
  return own ?? statisticsOf(findMountSource(folder).then(async (path) => (await stat(path, { bigint: true })).rdev));
}

export function parseWriteCount(statistics: string): number {
  return Number(statistics.trim().split(/\s+/)[WRITES_FIELD]) || 0;
}

async function statisticsOf(finding: Promise<bigint>): Promise<string | undefined> {
  try {
    const device = await finding;
    // Linux has 12 bits for the major number, between the low 8 and the high 12 bits of the minor one.
    const path = `/sys/dev/block/${(device >> 8n) & 0xfffn}:${(device & 0xffn) | ((device >> 12n) & 0xfff00n)}/stat`;
    await access(path);
    return path;
  } catch {
    return undefined;
  }
}

/** A later mount hides the earlier ones. */
async function findMountSource(folder: string): Promise<string> {
  const path = `${await realpath(folder)}/`;
  const mounts = (await readFile("/proc/self/mounts", "utf8")).split("\n").map((line) => line.split(" "));
  return mounts.findLast(([, point]) => point === "/" || path.startsWith(`${point}/`))?.[0] ?? "";
}
