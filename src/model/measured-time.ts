/** Declares what leaders have measured on their monotonic clocks (`control/loop/expiry.ts`), and what follows from it. Pure. */

export interface Period {
  /** It is unique: `the lifetime of VM 1a2b`. */
  readonly subject: string;
  /** It only tells this period from an earlier one of its subject. */
  readonly startTimeMs: number;
  readonly durationMs: number;
}

export interface MeasuredTime {
  /** Each period has lasted at least this long. The keys are hashes. */
  readonly seconds: Readonly<Record<string, number>>;
  /** The leader's wall clock showed this when it wrote the record. */
  readonly timeMs: number;
  /** The oldest comes first. */
  readonly jumps: readonly ClockJump[];
  /** It is the last one of its kind. */
  readonly gap?: LeaderGap | undefined;
}

/** A daemon has started after the last save, and has become the leader. So all servers may have been down. */
export interface LeaderGap {
  /** The last save had this time. Its leader may have gone on for up to `SAVE_INTERVAL_MS`. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

/** A change of the leader loses at most this much progress. The saves also tell the next leader when one was active. */
export const SAVE_INTERVAL_MS = 60_000;

/** The wall clock has moved ahead while no leader measured that time. It is wrong since then, or the cluster was down. */
export interface ClockJump {
  /** Everything that was dated before the jump has at most this time. */
  readonly timeMs: number;
  readonly leadMs: number;
}

export interface Present {
  readonly nowMs: number;
  readonly jumps: readonly ClockJump[];
}

/** The clock has jumped if it is this far from its last saved time. */
const JUMP_MS = 600_000;
const MAXIMUM_JUMPS = 100;

/** A step back takes back the latest jumps. If too many remain, the smallest is forgotten. */
export function followClock({ timeMs, jumps }: Omit<MeasuredTime, "seconds">, nowMs: number): readonly ClockJump[] {
  const stepMs = nowMs - timeMs;
  if (stepMs > JUMP_MS) {
    const leastMs = jumps.length < MAXIMUM_JUMPS ? undefined : Math.min(...jumps.map(({ leadMs }) => leadMs));
    const forgotten = jumps.find(({ leadMs }) => leadMs === leastMs);
    return [...jumps.filter((jump) => jump !== forgotten), { timeMs: timeMs + JUMP_MS, leadMs: stepMs }];
  }
  const latest = jumps.at(-1);
  if (stepMs >= -JUMP_MS || latest === undefined) return jumps;
  const earlier = jumps.slice(0, -1);
  const leadMs = latest.leadMs + stepMs;
  if (leadMs > JUMP_MS) return [...earlier, { ...latest, leadMs }];
  return followClock({ timeMs: timeMs - latest.leadMs, jumps: earlier }, nowMs);
}

export function jumpsSince(timeMs: number, { jumps }: Present): readonly ClockJump[] {
  return jumps.filter((jump) => timeMs <= jump.timeMs);
}

/** Returns the age of something without the jumps since its time. It is negative for a time in the future. */
export function leastAgeMs(timeMs: number, present: Present): number {
  return jumpsSince(timeMs, present).reduce((ageMs, { leadMs }) => ageMs - leadMs, present.nowMs - timeMs);
}
