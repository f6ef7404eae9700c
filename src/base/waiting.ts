/**
 * Delays, retries with backoff, and timeouts. The clock and the randomness are parameters. No function
 * here leaves a timer or a listener behind.
 */
import type { Clock } from "./clock.ts";

/** Maximum delay of a timer, about 25 days. Node.js ends a longer one at once. */
export const MAXIMUM_TIMER_MS = 2 ** 31 - 1;

/** Ends a delay that is no longer needed. Shared, because creating an error with its stack each time is expensive. */
export const NOT_NEEDED = new Error("the delay is no longer needed");

/** Waits for `delayMs`. Returns early, with false, when `signal` is aborted. */
export async function pause(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<boolean> {
  if (isAborted(signal)) return false;
  try {
    await clock.delay(delayMs, signal);
  } catch {
    return false;
  }
  return !isAborted(signal);
}

/** A function, because the compiler does not expect this value to change. */
function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}

export async function succeeds(work: Promise<unknown>): Promise<boolean> {
  return work.then(
    () => true,
    () => false,
  );
}

/**
 * Delay until the next whole interval since `startMs`. With it, regular requests of many nodes stay as far apart as the
 * nodes' starts. A delay after each answer would make all of them send together once a server was busy.
 */
export function untilNextIntervalMs(clock: Clock, startMs: number, intervalMs: number): number {
  return intervalMs - ((clock.monotonicMs() - startMs) % intervalMs);
}

export interface Backoff {
  readonly initialMs: number;
  readonly maximumMs: number;
}

/**
 * Delay before a retry. It doubles with each failure up to the maximum. Half of it is random, so that many clients do
 * not retry at the same moment.
 * @param earlierFailures 0 for the first retry
 * @param random between 0 (inclusive) and 1; optional if there is only one caller
 */
export function backoffMs(earlierFailures: number, backoff: Backoff, random: () => number = () => 1): number {
  const ceilingMs = Math.min(backoff.maximumMs, backoff.initialMs * 2 ** Math.min(earlierFailures, 30));
  return ceilingMs * (0.5 + random() / 2);
}

/**
 * Result of `work`, unless `signal` is aborted first. `work` then continues, and its result is ignored. It keeps the
 * signal in memory until it ends, so many calls must not wait for one promise that lives long.
 * @throws the reason of `signal`; errors of `work`
 */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work;
  // This avoids `Promise.race`: thousands of calls wait here, and it would need several objects for each.
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    else signal.addEventListener("abort", abort, { once: true });
    // After an abort, these have no effect, even if the work had already ended.
    const settle =
      <V>(pass: (value: V) => void) =>
      (value: V): void => {
        signal.removeEventListener("abort", abort);
        pass(value);
      };
    work.then(settle(resolve), settle(reject));
  });
}

/**
 * Result of `work`, or undefined after `timeoutMs`. `work` then continues. @throws errors of `work` before the timeout
 */
export function atMost<T>(clock: Clock, timeoutMs: number, work: Promise<T>): Promise<T | undefined> {
  const done = new AbortController();
  // This avoids `Promise.race`, which would need several more promises for each heartbeat.
  return new Promise((resolve, reject) => {
    const settle =
      <V>(pass: (value: V) => void) =>
      (value: V): void => {
        done.abort(NOT_NEEDED);
        pass(value);
      };
    work.then(settle(resolve), settle(reject));
    // The second step lets work that has just ended win against a timeout of 0.
    const giveUp = (): void => queueMicrotask(() => resolve(undefined));
    clock.delay(timeoutMs, done.signal).then(giveUp, () => undefined);
  });
}

/** Calls `work` with a signal that is aborted after `timeoutMs`, or with `signal`. @throws errors of `work` */
export async function withDeadline<T>(
  clock: Clock,
  timeoutMs: number,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const over = new AbortController();
  const done = new AbortController();
  const abort = (): void => over.abort(signal?.reason);
  if (signal?.aborted === true) abort();
  else signal?.addEventListener("abort", abort, { once: true });
  clock.delay(timeoutMs, done.signal).then(
    () => over.abort(new Error(`not done within ${timeoutMs} ms`)),
    () => undefined,
  );
  try {
    return await work(over.signal);
  } finally {
    signal?.removeEventListener("abort", abort);
    done.abort(NOT_NEEDED);
  }
}

/**
 * Repeats `attempt` within one request, whose caller gets the error. Background work uses `Tasks` instead.
 * @param mayRetry gets the error, and the number of failures so far
 * @throws the last error; the reason of `signal`
 */
export async function retryWhile<T>(
  { clock, backoff, signal }: { readonly clock: Clock; readonly backoff: Backoff; readonly signal: AbortSignal },
  mayRetry: (error: unknown, failures: number) => boolean,
  attempt: (earlierFailures: number) => Promise<T>,
): Promise<T> {
  for (let failures = 0; ; failures++) {
    signal.throwIfAborted();
    try {
      return await attempt(failures);
    } catch (error) {
      if (!mayRetry(error, failures + 1)) throw error;
    }
    await pause(clock, backoffMs(failures, backoff), signal);
  }
}
