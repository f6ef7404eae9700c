/**
 * Follows something on a node through restarts, elections and lost servers. All waits of the CLI and of the client for
 * programs use this, so it runs on Node.js 20.
 *
 * A stream without news looks like one whose server is frozen. So a quiet stream is replaced by a new one, which has to
 * begin with the present state.
 *
 * Heartbeats would show the difference too, but they would have to be added to every stream, and to every node that
 * forwards one.
 */
import type { CallOptions } from "@connectrpc/connect";
import { type Clock, type Moment, momentOf } from "#base/clock.ts";
import { BlixardError, isPassing } from "#base/errors.ts";
import { parseDuration } from "#base/quantity.ts";
import { atMost, NOT_NEEDED, pause, unlessAborted } from "#base/waiting.ts";
import type { Environment } from "#config/paths.ts";
import { shortDuration } from "#view/time.ts";
import { readOldData } from "#wire/data-time.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { usageError } from "../usage-error.ts";

/** A daemon restarts in seconds, and an election takes less than 12 s. Both fit several times on a busy machine. */
const DEFAULT_SILENCE_LIMIT_MS = 60_000;
const MINIMUM_SILENCE_LIMIT_MS = 1_000;
/** The longest wait for the first answer of a call, and between two answers. */
const ANSWER_LIMIT_MS = 10_000;
const DEFAULT_INTERVAL_MS = 250;

/** Yields the present state at once, and may go on with its changes. After its end, it is called again. */
export type ReadStates<S> = (call: CallOptions & { readonly signal: AbortSignal }) => AsyncIterable<S>;

export interface FollowOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal | undefined;
  /** The timeout counts from now, and may be `Infinity`. */
  readonly timeoutMs: number;
  readonly silenceLimitMs: number;
  /** Pause between the end of a call and the next one. */
  readonly intervalMs?: number | undefined;
  /** Ends the sentence "It is unknown whether …". */
  readonly question: string;
  /** The error for a node that stays silent gets this hint. */
  readonly hint: string;
  /** A call has failed, and another one follows. It should go to another server, if there is one. */
  readonly onFailure: (failure: BlixardError) => void;
}

/** The node has stopped answering during a wait, so the result is unknown. */
export class SilenceError extends BlixardError {
  constructor(message: string, details: { readonly cause: BlixardError; readonly hint: string }) {
    super("NODE_UNREACHABLE", message, details);
  }
}

/** @throws BlixardError USAGE */
export function readSilenceLimitMs(environment: Environment): number {
  const text = environment["BLIXARD_SILENCE_LIMIT"];
  if (text === undefined) return DEFAULT_SILENCE_LIMIT_MS;
  const limitMs = parseDuration(text) ?? 0;
  if (limitMs >= MINIMUM_SILENCE_LIMIT_MS) return limitMs;
  return usageError(`BLIXARD_SILENCE_LIMIT is "${text}"`, "Write a duration of at least 1s, such as 30s or 5m.");
}

/**
 * Yields at least one state. It ends after the timeout, with a state that it has read after that time.
 * @throws SilenceError at the limit of silence, or if the node is silent at the timeout; BlixardError of a call that
 * cannot succeed later; the signal's reason
 */
export async function* followStates<S>(read: ReadStates<S>, options: FollowOptions): AsyncGenerator<S> {
  const { clock, signal, silenceLimitMs, intervalMs = DEFAULT_INTERVAL_MS } = options;
  const answerLimitMs = Math.min(ANSWER_LIMIT_MS, silenceLimitMs / 3);
  const endMs = clock.monotonicMs() + options.timeoutMs;
  let answered = momentOf(clock);
  for (;;) {
    const call = new AbortController();
    try {
      const stream = read({ signal: call.signal, timeoutMs: 0, onHeader: refuseOldData })[Symbol.asyncIterator]();
      const nextWithin = (limitMs: number) => atMost(clock, limitMs, unlessAborted(stream.next(), signal));
      let next = await nextWithin(answerLimitMs);
      if (next === undefined || next.done === true)
        throw new BlixardError("NODE_UNREACHABLE", "the node does not answer");
      while (next !== undefined && next.done !== true) {
        answered = momentOf(clock);
        yield next.value;
        if (answered.monotonicMs >= endMs) return;
        next = await nextWithin(Math.min(answerLimitMs, endMs - clock.monotonicMs()));
      }
      if (next === undefined) continue;
    } catch (error) {
      signal?.throwIfAborted();
      const failure = fromRpcError(error);
      // A node that forwards the call has a deadline for its server.
      if (!isPassing(failure) && failure.code !== "DEADLINE_EXCEEDED") throw failure;
      if (clock.monotonicMs() >= Math.min(endMs, answered.monotonicMs + silenceLimitMs))
        throw silentSince(answered, failure, options);
      options.onFailure(failure);
    } finally {
      // The stream may still be open, and a node serves only so many streams for one caller.
      call.abort(NOT_NEEDED);
    }
    await pause(clock, intervalMs, signal);
    signal?.throwIfAborted();
  }
}

/** A server without a quorum answers with what it knew last. */
function refuseOldData(header: Headers): void {
  const old = readOldData(header);
  if (old !== undefined) throw new BlixardError("QUORUM_LOST", old.cause);
}

function silentSince(answered: Moment, cause: BlixardError, { clock, question, hint }: FollowOptions): SilenceError {
  const time = new Date(answered.timeMs).toISOString().replace(/\.\d+Z$/, "Z");
  const age = shortDuration(clock.monotonicMs() - answered.monotonicMs);
  const message = `the node has not answered since ${time} (${age} ago), so it is unknown whether ${question}`;
  return new SilenceError(message, { cause, hint });
}
