/** A stream without news looks like one whose daemon is frozen. Health checks beside the stream tell them apart. */
import { setTimeout as delay } from "node:timers/promises";
import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import { formatDuration } from "#base/quantity.ts";
import { systemCodeOf } from "#base/system-error.ts";

/** The checks are counted instead of the time, because the command itself may have been suspended. */
const MISSED_CHECKS = 3;

/** @param closed is aborted when nobody needs the connection any more */
export function endStreamsOfFrozenNode(
  transport: Transport,
  readLimitMs: () => number,
  closed: AbortSignal,
): Transport {
  /** A refusal is an answer, too, and a node that stops listening may still serve its streams. */
  async function isSilent(signal: AbortSignal, timeoutMs: number): Promise<boolean> {
    const { Health } = await import("#gen/grpc/grpc/health/v1/health_pb.ts");
    return transport.unary(Health.method.check, signal, timeoutMs, undefined, {}).then(
      () => false,
      (error: unknown) => {
        const { code, cause } = ConnectError.from(error);
        return code === Code.DeadlineExceeded || systemCodeOf(cause) === "ETIMEDOUT";
      },
    );
  }

  /** Resolves when the node is frozen. @throws when the signal is aborted */
  async function watch(limitMs: number, signal: AbortSignal): Promise<void> {
    const stepMs = Math.ceil(limitMs / MISSED_CHECKS);
    for (let missed = 0; missed < MISSED_CHECKS;) {
      const step = delay(stepMs, undefined, { signal, ref: false });
      // Most streams end within the first step, and need no check.
      if (missed === 0) await step;
      const [silent] = await Promise.all([isSilent(signal, stepMs), step]);
      missed = silent ? missed + 1 : 0;
    }
  }

  return {
    unary: transport.unary,
    async stream(method, signal, ...call) {
      const limitMs = readLimitMs();
      const [frozen, ended] = [new AbortController(), new AbortController()];
      const callers = signal === undefined ? [] : [signal];
      const silence = `it has not answered for ${formatDuration(limitMs)}`;
      watch(limitMs, AbortSignal.any([closed, ended.signal, ...callers])).then(
        () => frozen.abort(new ConnectError(silence, Code.Unavailable)),
        () => undefined,
      );
      async function* endingWatch<T>(messages: AsyncIterable<T>): AsyncGenerator<T> {
        try {
          yield* messages;
        } finally {
          ended.abort();
        }
      }
      try {
        const response = await transport.stream(method, AbortSignal.any([frozen.signal, ...callers]), ...call);
        return { ...response, message: endingWatch(response.message) };
      } catch (error) {
        ended.abort();
        throw error;
      }
    },
  };
}
