/** Limits for how long a guest and its daemon wait for the host of a copy. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { NOT_NEEDED, pause, unlessAborted } from "#base/waiting.ts";
import type { RelayWatch } from "./watch-relay.ts";

interface Waiting {
  readonly clock: Clock;
  /** A write may wait for this long. */
  readonly limitMs?: number;
}

const POLL_MS = 200;
/** The other host needs a few seconds to restart a server. */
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

/** A complete copy is worth keeping while its host is away, as long as no write waits for it. */
export function awaitReturn(watch: RelayWatch, options: Waiting, signal: AbortSignal): Promise<void> {
  return limitWaits(watch, options, signal, async (either) => {
    while (!watch.isConnected) await options.clock.delay(POLL_MS, either);
  });
}

/** Rejects when a write has waited too long, whatever `work` waits for: the other host, or a monitor that is blocked. */
export async function limitWaits<T>(
  watch: RelayWatch,
  { clock, limitMs = MAXIMUM_WAIT_MS }: Waiting,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const over = new AbortController();
  const either = AbortSignal.any([signal, over.signal]);
  async function checkWaits(): Promise<void> {
    while (await pause(clock, POLL_MS, either)) {
      if (watch.waitingMs < limitMs) continue;
      over.abort(unreachable(`writes were not confirmed within ${limitMs / 1000} s`, watch));
    }
  }
  checkWaits().catch((error: unknown) => over.abort(error));
  try {
    return await unlessAborted(work(either), either);
  } finally {
    over.abort(NOT_NEEDED);
  }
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
