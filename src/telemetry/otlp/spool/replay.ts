/**
 * Sends what was stored while a destination was down: oldest first, one request at a time, and at most half of the
 * time, so that new data is not delayed. If there is no new data, it uses the oldest request to test whether the
 * destination works again.
 *
 * If a request fails repeatedly while new ones are accepted, the request itself is the problem: it is dropped and
 * counted.
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { Backoff } from "#base/waiting.ts";
import { retryDelayMs } from "../send-outcome.ts";
import type { SignalSender } from "../signal-sender.ts";
import type { SpoolFolder, SpooledRequest } from "./spool-folder.ts";

export interface ReplayOptions {
  readonly folder: SpoolFolder;
  readonly sender: Pick<SignalSender, "replay" | "untilNextAttemptMs" | "takenRequests" | "abandon">;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly random: () => number;
  readonly onReplayed: (items: number) => void;
  /** Items that were neither delivered nor kept. The sender has counted them. */
  readonly onGivenUp: (items: number, errorType: string) => void;
  readonly backoff?: Backoff | undefined;
  /** Default 8 MiB. */
  readonly maximumBytesPerSecond?: number;
}

const DEFAULT_BACKOFF: Backoff = { initialMs: 1_000, maximumMs: 30_000 };
const DEFAULT_BYTES_PER_SECOND = 8 * 1024 * 1024;
/** Failures of one request, each followed by the success of a new one. */
const MAXIMUM_SOLE_FAILURES = 5;

export function startReplay(options: ReplayOptions): Repetition {
  const { folder, sender, clock } = options;
  const backoff = options.backoff ?? DEFAULT_BACKOFF;
  const bytesPerSecond = options.maximumBytesPerSecond ?? DEFAULT_BYTES_PER_SECOND;
  let notBeforeMs = Number.NEGATIVE_INFINITY;
  let failures = 0;
  let soleFailures = 0;
  let takenAtFailure = 0;

  async function dueTime(signal: AbortSignal): Promise<void> {
    for (;;) {
      const waitMs = Math.max(sender.untilNextAttemptMs(), notBeforeMs - clock.monotonicMs());
      if (waitMs <= 0) return;
      await clock.delay(waitMs, signal);
    }
  }

  function postpone(afterMs?: number): void {
    notBeforeMs = clock.monotonicMs() + retryDelayMs(++failures, backoff, options.random, afterMs);
  }

  async function replayOne(request: SpooledRequest): Promise<void> {
    const startedMs = clock.monotonicMs();
    const result = await sender.replay(request);
    const tookMs = clock.monotonicMs() - startedMs;
    if (result.kind === "later") {
      if (failures > 0 && sender.takenRequests > takenAtFailure) soleFailures++;
      takenAtFailure = sender.takenRequests;
      postpone(result.afterMs);
      if (soleFailures < MAXIMUM_SOLE_FAILURES) return;
      sender.abandon(request.items, result.errorType);
    }
    if (result.kind === "delivered") options.onReplayed(request.items);
    else options.onGivenUp(request.items, result.errorType);
    failures = 0;
    soleFailures = 0;
    notBeforeMs = clock.monotonicMs() + Math.max(tookMs, (request.bytes.length / bytesPerSecond) * 1_000);
    await folder.settle();
  }

  const replaying = options.tasks.repeat({ name: "telemetry_export", clock, backoff }, async (signal) => {
    await folder.filled(signal);
    await dueTime(signal);
    if (signal.aborted) return "done";
    const request = await folder.next();
    if (request !== undefined) await replayOne(request);
    // The disk failed, or no readable request remains.
    else if (folder.usage().items > 0) postpone();
    return 0;
  });
  replaying.start();
  return replaying;
}
