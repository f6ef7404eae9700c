/**
 * Repeats calls whose connection broke. A cluster has other servers, so commands should not notice when one restarts.
 * Streams cannot be repeated here, but after a broken one, the next call begins on a new connection.
 */
import { getOption } from "@bufbuild/protobuf";
import type { Transport } from "@connectrpc/connect";
import { rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { toRepeatableRequest } from "#wire/repeatable-request.ts";
import { deferRefusals, isInterrupted } from "#wire/rpc-error.ts";

/** These attempts outlast the restart of a node, and the election of a leader after it. */
const MAXIMUM_ATTEMPTS = 5;

export interface Reconnectable {
  readonly transport: Transport;
  /** Undefined if nobody answers, and nobody will, or if the signal is aborted first. */
  readonly reconnect: (signal: AbortSignal) => Promise<Reconnectable | undefined>;
}

export interface RepeatingOptions {
  /** Maximum time for a call with its repetitions, unless the caller chooses another one. */
  readonly defaultTimeoutMs: number;
  /** Aborted when nobody needs the connection any more. */
  readonly closed: AbortSignal;
}

/** After `abandon`, the next call begins on a new connection. */
export function createRepeatingTransport(
  first: Reconnectable,
  { defaultTimeoutMs, closed }: RepeatingOptions,
): Transport & { abandon(): void } {
  let current = first;
  /** The connection whose last stream broke, or that was abandoned. */
  let broken: Reconnectable | undefined;
  async function replaceBroken(signal: AbortSignal | undefined, timeoutMs = defaultTimeoutMs): Promise<void> {
    if (broken === current) current = (await current.reconnect(endOfRepetitions(signal, timeoutMs, closed))) ?? current;
  }
  const repeating: Transport = {
    async unary(method, signal, timeoutMs, header, input, contextValues) {
      await replaceBroken(signal, timeoutMs);
      const request = toRepeatableRequest(method.input, input);
      let until: AbortSignal | undefined;
      for (let attempt = 1; ; attempt++) {
        const used = current;
        try {
          return await used.transport.unary(method, until ?? signal, timeoutMs, header, request, contextValues);
        } catch (error) {
          if ((until ?? signal)?.aborted === true || attempt === MAXIMUM_ATTEMPTS || !isInterrupted(error)) throw error;
          if (getOption(method, rules).unrepeatable) throw error;
          until ??= endOfRepetitions(signal, timeoutMs ?? defaultTimeoutMs, closed);
          // Another call may have connected again in the meantime.
          const next = current === used ? await used.reconnect(until) : current;
          if (next === undefined) throw error;
          current = next;
        }
      }
    },
    async stream(method, signal, ...call) {
      await replaceBroken(signal);
      const used = current;
      const markIfBroken = (error: unknown): never => {
        if (isInterrupted(error)) broken = used;
        throw error;
      };
      const response = await used.transport.stream(method, signal, ...call).catch(markIfBroken);
      return { ...response, message: catching(response.message, markIfBroken) };
    },
  };
  return {
    ...deferRefusals(repeating),
    abandon() {
      broken = current;
    },
  };
}

async function* catching<T>(messages: AsyncIterable<T>, onError: (error: unknown) => never): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    onError(error);
  }
}

function endOfRepetitions(caller: AbortSignal | undefined, timeoutMs: number, closed: AbortSignal): AbortSignal {
  const limit = timeoutMs > 0 ? [AbortSignal.timeout(timeoutMs)] : [];
  return AbortSignal.any([closed, ...limit, ...(caller === undefined ? [] : [caller])]);
}
