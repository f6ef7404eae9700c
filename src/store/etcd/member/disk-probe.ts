/** Measures how long the disk needs to sync a small write. Every change of the store waits for that. */
import { open, unlink } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";

const WRITES = 40;
const WRITE_BYTES = 2048;
/** If the disk is very slow, not all writes are needed. */
const MAXIMUM_PROBE_MS = 2000;
const SLOW_FDATASYNC_MS = 10;

/** Durations of fdatasync in ms, ascending. @throws file system errors (ENOSPC, EACCES) */
export async function measureFdatasync(directory: string, clock: Clock): Promise<readonly number[]> {
  const path = join(directory, "fdatasync-probe");
  const file = await open(path, "w", 0o600);
  try {
    const durations: number[] = [];
    const startMs = clock.monotonicMs();
    const block = Buffer.alloc(WRITE_BYTES, 1);
    for (let index = 0; index < WRITES && clock.monotonicMs() - startMs < MAXIMUM_PROBE_MS; index++) {
      await file.write(block, 0, block.length, index * WRITE_BYTES);
      const beforeMs = clock.monotonicMs();
      await file.datasync();
      durations.push(clock.monotonicMs() - beforeMs);
    }
    return durations.toSorted((left, right) => left - right);
  } finally {
    await file.close();
    await unlink(path).catch(() => undefined);
  }
}

/**
 * 90th percentile of ascending values; 0 if there are none. With a few dozen writes, a higher percentile would be the
 * slowest one, which says little about the disk of a busy machine.
 */
export function percentile90(ascending: readonly number[]): number {
  return ascending[Math.min(ascending.length - 1, Math.ceil(ascending.length * 0.9) - 1)] ?? 0;
}

export function isSlowDisk(fdatasyncMs: readonly number[]): boolean {
  return percentile90(fdatasyncMs) >= SLOW_FDATASYNC_MS;
}
