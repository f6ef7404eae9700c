/**
 * Uses one call for many requests to a server. With a call for each of them, the heartbeats and reports of a thousand
 * nodes would use a large part of the server's CPU time.
 */
import { type CallOptions, Code, ConnectError } from "@connectrpc/connect";
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";

/** Begins a call. The server answers its requests in order. */
type BeginCall<I, O> = (requests: AsyncIterable<I>, options: CallOptions) => AsyncIterable<O>;

interface OpenCall<I, O> {
  readonly ended: AbortSignal;
  send(request: I): Promise<O>;
}

/**
 * Returns a function that sends a request and resolves with its answer. The first request begins the call, and so does
 * the next one after the call has ended. @throws ConnectError
 */
export function streamRequests<I, O extends object>(
  begin: BeginCall<I, O>,
  clock: Clock,
  timeoutMs: number,
): (request: I) => Promise<O> {
  let call: OpenCall<I, O> | undefined;
  return (request) => {
    if (call === undefined || call.ended.aborted) call = openCall(begin, clock, timeoutMs);
    return call.send(request);
  };
}

function openCall<I, O extends object>(begin: BeginCall<I, O>, clock: Clock, timeoutMs: number): OpenCall<I, O> {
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
    ended: ended.signal,
    async send(request) {
      const answer = Promise.withResolvers<O>();
      unanswered.push(answer);
      unsent.push(request);
      added.resolve();
      if ((await atMost(clock, timeoutMs, answer.promise)) === undefined)
        ended.abort(new ConnectError("the server has not answered in time", Code.DeadlineExceeded));
      return answer.promise;
    },
  };
}
