/** Counts for how long a guest has failed its liveness check. Only the time in which it could have answered counts. Pure. */
import type { Hindrance } from "#runtime/runtime.ts";

export interface ProbeFailure {
  readonly problem: string;
  /** Says why the guest is not to blame. */
  readonly excuse?: string | undefined;
}

/** A round lasts from the end of one probe to the end of the next. */
export interface FailedRound extends ProbeFailure {
  readonly elapsedMs: number;
  /** A round takes at most this long if the daemon's timers are on time. */
  readonly plannedMs: number;
  readonly hindrance: Hindrance | undefined;
  /** Each virtual CPU has waited this long for a CPU of the host, on average. */
  readonly cpuWaitMs: number;
}

export interface FailureCount {
  readonly failedMs: number;
  readonly isExcused: boolean;
  readonly message: string;
}

/** A guest that hangs can keep the CPUs or the disks busy by itself, so some of the time always counts. */
const LEAST_SHARE = 0.1;

const excuses: Readonly<Record<Hindrance, string | undefined>> = {
  halted: "the host has halted the guest",
  frozen: "a snapshot or a backup has frozen its file systems",
  disk: undefined,
};

export function countFailure(earlierMs: number, round: FailedRound): FailureCount {
  const { problem, elapsedMs, plannedMs, hindrance, cpuWaitMs } = round;
  const standstill = elapsedMs > 2 * plannedMs ? "the node has stood still" : undefined;
  const excuse = round.excuse ?? (hindrance && excuses[hindrance]) ?? standstill;
  // After a halt, the program may need its whole time to connect again.
  if (excuse !== undefined) return { failedMs: 0, isExcused: true, message: heldBack(problem, excuse) };
  const share = Math.max(LEAST_SHARE, hindrance === "disk" ? 0 : 1 - cpuWaitMs / Math.max(1, elapsedMs));
  const awaited = hindrance === "disk" ? "the host's disk" : "a CPU";
  return {
    failedMs: earlierMs + Math.min(elapsedMs, plannedMs) * share,
    isExcused: false,
    message: share < 0.5 ? `${problem}. It gets more time, because it waits for ${awaited}` : problem,
  };
}

export function heldBack(problem: string, reason: string): string {
  return `${problem}. Its restart is held back: ${reason}`;
}
