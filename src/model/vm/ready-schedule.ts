/**
 * Decides when the ready check of a container's program runs. Pure. Source of Docker's times: the Dockerfile reference.
 *
 * With `interval: 30s`, Docker first checks after 30 seconds. Images rely on that at their first start: PostgreSQL answers
 * `pg_isready` from a temporary server without TCP, and RabbitMQ's check creates the server's cookie as root. So a program
 * with new data gets Docker's delay, and a server must also listen beyond the loopback. A program with data of its own is
 * checked early, as soon as it listens, because that delay would be added to each restart and each failover.
 */

/** These have the meaning that Docker gives them. */
export interface CheckTimes {
  readonly intervalMs: number;
  readonly startPeriodMs: number;
  readonly startIntervalMs: number;
}

/** All times count from the start of the program. */
export interface ReadySchedule {
  /** No check runs before this. */
  readonly delayMs: number;
  /** Until then, a check runs only while the program listens beyond the loopback. A server may have only a socket file. */
  readonly listenerWaitMs: number;
  /** A failed check is followed by the pause of the first phase that has not ended, or else by that of the last. */
  readonly phases: readonly { readonly untilMs: number; readonly pauseMs: number }[];
}

export interface ReadyQuestion {
  /** Undefined: neither the image nor the VM has any. */
  readonly times: CheckTimes | undefined;
  /** The program is expected to listen at a TCP port. */
  readonly isServer: boolean;
  /** It begins with an empty volume. */
  readonly hasNewData: boolean;
}

/** A start waits for the check, unlike in Docker. So a longer interval is cut to Docker's default. */
const LONGEST_PAUSE_MS = 30_000;
/** This is shorter than the boot timeout. */
const FIRST_START_MS = 90_000;
const QUICK_PHASE = { untilMs: 10_000, pauseMs: 1000 };
/** A check may fail for ever, so it becomes rarer. */
const PHASES_WITHOUT_TIMES = [
  { untilMs: 120_000, pauseMs: 1000 },
  { untilMs: 0, pauseMs: 10_000 },
];

export function planReadySchedule({ times, isServer, hasNewData }: ReadyQuestion): ReadySchedule {
  const firstStartMs = isServer && hasNewData ? FIRST_START_MS : 0;
  if (times === undefined) return { delayMs: 0, listenerWaitMs: firstStartMs, phases: PHASES_WITHOUT_TIMES };
  const intervalMs = Math.min(times.intervalMs, LONGEST_PAUSE_MS);
  const startIntervalMs = Math.min(times.startIntervalMs, LONGEST_PAUSE_MS);
  const firstMs = times.startPeriodMs > 0 ? startIntervalMs : intervalMs;
  const ofDocker = [
    { untilMs: times.startPeriodMs, pauseMs: startIntervalMs },
    { untilMs: 0, pauseMs: intervalMs },
  ];
  if (hasNewData) return { delayMs: firstMs, listenerWaitMs: firstStartMs, phases: ofDocker };
  const early = [QUICK_PHASE, { untilMs: firstMs, pauseMs: startIntervalMs }].map(({ untilMs, pauseMs }) => ({
    untilMs: Math.min(untilMs, firstMs),
    pauseMs: Math.min(pauseMs, firstMs),
  }));
  return { delayMs: 0, listenerWaitMs: isServer ? firstMs : 0, phases: [...early, ...ofDocker] };
}
