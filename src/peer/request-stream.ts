/**
 * Uses one call for many requests to a server. With a call for each of them, the heartbeats and reports of a thousand
 * nodes would use a large part of the server's CPU time.
 */
import { type CallOptions, Code, ConnectError } from "@connectrpc/connect";
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";

/** Begins a call. The server answers its requests in order. */
type BeginCall<I, O> = (requests: AsyncIterable<I>, options: CallOptions) => AsyncIterable<O>;

interface Patience {
  /** Later requests do not queue behind one that has waited this long. Default: `timeoutMs`. */
  readonly nextCallAfterMs?: number;
  readonly timeoutMs: number;
}

interface OpenCall<I, O> {
  takesRequests(): boolean;
  send(request: I): Promise<O>;
}

/**
 * Returns a function that sends a request and resolves with its answer. The first request begins the call, and so does
 * the next one after the call has ended. @throws ConnectError
 */
export function streamRequests<I, O extends object>(
  begin: BeginCall<I, O>,
  clock: Clock,
  patience: Patience,
): (request: I) => Promise<O> {
  let call: OpenCall<I, O> | undefined;
  return (request) => {
    if (call?.takesRequests() !== true) call = openCall(begin, clock, patience);
    return call.send(request);
  };
}

function openCall<I, O extends object>(begin: BeginCall<I, O>, clock: Clock, patience: Patience): OpenCall<I, O> {
  const { timeoutMs, nextCallAfterMs = timeoutMs } = patience;
  let isSlow = false;
  const ended = new AbortController();
  const unsent: I[] = [];
  const unanswered: PromiseWithResolvers<O>[] = [];
  let added = Promise.withResolvers<void>();

  async function* requests(): AsyncGenerator<I> {
    for (;;) {
      await added.promise;
      added = Promise.withResolvers();
      yield* unsent.splice(0);
    }
  }

  async function readAnswers(): Promise<void> {
    for await (const answer of begin(requests(), { signal: ended.signal, timeoutMs: 0 })) {
      unanswered.shift()?.resolve(answer);
    }
    throw new ConnectError("the server has ended the call", Code.Unavailable);
  }

  readAnswers().catch((error: unknown) => {
    ended.abort(error);
    for (const { reject } of unanswered) reject(error);
  });
  return {
    takesRequests: () => !isSlow && !ended.signal.aborted,
    async send(request) {
      const answer = Promise.withResolvers<O>();
      unanswered.push(answer);
      unsent.push(request);
      added.resolve();
      if ((await atMost(clock, nextCallAfterMs, answer.promise)) !== undefined) return answer.promise;
      isSlow = true;
      await atMost(clock, timeoutMs - nextCallAfterMs, answer.promise);
      ended.abort(new ConnectError("the server has not answered in time", Code.DeadlineExceeded));
      return answer.promise;
    },
  };
}
