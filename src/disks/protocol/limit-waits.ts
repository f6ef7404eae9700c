/** Limits for how long a guest and its daemon wait for the host of a copy. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { NOT_NEEDED, pause, unlessAborted } from "#base/waiting.ts";
import type { AwaitStore } from "#runtime/runtime.ts";
import { CopyDriveError, MAXIMUM_STALL_MS } from "../rules/copy-drive.ts";
import type { RelayWatch } from "./watch-relay.ts";

interface Waiting {
  readonly clock: Clock;
  /** A write may wait for this long. */
  readonly limitMs?: number;
  readonly awaitStore?: AwaitStore | undefined;
}

const POLL_MS = 200;
/** A host that is only slow gets this long, and so does the drive of a copy that is being filled. It needs a few seconds to restart a server. */
const MAXIMUM_WAIT_MS = 20_000;
/** A next copy is given up before its waits can make anything else fail. */
const NEXT_WAIT_MS = 10_000;

/** A firewall may block the ports. */
export async function awaitConnections(watch: RelayWatch, { clock }: Waiting, signal: AbortSignal): Promise<void> {
  const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
  while (!watch.isConnected) {
    if (clock.monotonicMs() > untilMs) throw unreachable("the other node cannot be reached", watch);
    await clock.delay(POLL_MS / 10, signal);
  }
}

/** Unlike `awaitConnections`, it counts the time for which the guest has waited before this daemon began. */
export function awaitReturn(watch: RelayWatch, options: Waiting, signal: AbortSignal): Promise<void> {
  return limitWaits(watch, options, signal, async (either) => {
    while (!watch.isConnected) await options.clock.delay(POLL_MS, either);
  });
}

/** Rejects when the guest should not wait any longer, whatever `work` waits for: the other host, or a monitor that is blocked. */
export async function limitWaits<T>(
  watch: RelayWatch,
  { clock, limitMs = MAXIMUM_WAIT_MS, awaitStore }: Waiting,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const over = new AbortController();
  const either = AbortSignal.any([signal, over.signal]);
  async function checkWaits(): Promise<void> {
    while (await pause(clock, POLL_MS, either)) {
      if (whyToGiveUp(watch, limitMs) === undefined) continue;
      await awaitStore?.(either);
      const failure = whyToGiveUp(watch, limitMs);
      if (failure !== undefined) over.abort(failure);
    }
  }
  checkWaits().catch((error: unknown) => over.abort(error));
  try {
    return await unlessAborted(work(either), either);
  } finally {
    over.abort(NOT_NEEDED);
  }
}

function whyToGiveUp(watch: RelayWatch, limitMs: number): BlixardError | undefined {
  const { refusal, stalledMs, isFilling } = watch;
  if (refusal !== undefined) return new CopyDriveError(refusal);
  if (stalledMs >= (isFilling ? limitMs : MAXIMUM_STALL_MS)) return new CopyDriveError("slow");
  const reason = whyUnreachable(watch, limitMs);
  return reason === undefined ? undefined : unreachable(reason, watch);
}

function whyUnreachable({ isGone, waitingMs, silentMs }: RelayWatch, limitMs: number): string | undefined {
  if (isGone) return "the other node does not answer";
  if (waitingMs >= limitMs) return `writes were not confirmed within ${limitMs / 1000} s`;
  return silentMs >= limitMs ? `the other node did not answer within ${limitMs / 1000} s` : undefined;
}

export type NextWork<T> = (signal: AbortSignal, watch: RelayWatch) => Promise<T>;

/** Does `work` while the relay is watched for a next copy, and while no write waits too long for that copy. */
export async function limitNextWaits<T>(
  watchUntil: (over: AbortSignal) => RelayWatch,
  clock: Clock,
  signal: AbortSignal,
  work: NextWork<T>,
): Promise<T> {
  const over = new AbortController();
  const watch = watchUntil(over.signal);
  try {
    return await limitWaits(watch, { clock, limitMs: NEXT_WAIT_MS }, signal, (either) => work(either, watch));
  } finally {
    over.abort(NOT_NEEDED);
  }
}

function unreachable(message: string, { problem }: RelayWatch): BlixardError {
  return new BlixardError("NODE_UNREACHABLE", problem === "" ? message : `${message}: ${problem}`);
}
