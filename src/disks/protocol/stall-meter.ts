/**
 * Measures for how long the drive of a copy has held up a guest's writes.
 *
 * The age of the oldest write is not enough: a drive that takes 3 s for every write would stay below the limit for ever.
 * So after a slow write, all waiting adds up, until the drive has made up for it with quick writes or with throughput. A
 * drive that is only busy does that at once. Time in which the copy's host does not answer is not the drive's fault.
 */
import type { RelayStatus } from "../ports.ts";
import { SLOW_WRITE_MS } from "../rules/copy-drive.ts";
import { PROBE_INTERVAL_MS } from "../rules/copy-lease.ts";

/** Takes each status of the relay with its monotonic time, and returns the stall so far in ms. */
export type StallMeter = (status: RelayStatus, nowMs: number) => number;

const CREDIT_PER_QUICK_WRITE_MS = 100;
/** A drive that writes 2 MB/s makes up for its waits as fast as they add up. */
const CREDIT_BYTES_PER_MS = 2_000;
/** The host has left a probe unanswered. */
const SILENT_MS = 2 * PROBE_INTERVAL_MS;

export function createStallMeter(): StallMeter {
  let stalledMs = 0;
  let countedUntilMs = -Infinity;
  let excusedUntilMs = -Infinity;
  let earnedMs = 0;
  return ({ waitingMs, isConnected, lease, confirmed }, nowMs) => {
    if (!isConnected || (lease?.silentMs ?? 0) >= SILENT_MS) excusedUntilMs = nowMs;
    const waitedMs = Math.min(waitingMs, nowMs - excusedUntilMs);
    if (waitedMs >= SLOW_WRITE_MS || stalledMs > 0) {
      stalledMs += Math.min(waitedMs, nowMs - countedUntilMs);
      countedUntilMs = nowMs;
    }
    // A relay that does not count what it has confirmed is judged by its oldest write alone.
    if (confirmed === undefined) return waitedMs;
    const earnedBeforeMs = earnedMs;
    earnedMs = confirmed.quickWrites * CREDIT_PER_QUICK_WRITE_MS + confirmed.bytes / CREDIT_BYTES_PER_MS;
    // A new relay counts from 0 again.
    stalledMs = Math.max(0, stalledMs - Math.max(0, earnedMs - earnedBeforeMs));
    return Math.max(stalledMs, waitedMs);
  };
}
