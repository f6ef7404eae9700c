/** Continues a stream that follows VMs through another server, when its server restarts or is lost. */
import { setTimeout as delay } from "node:timers/promises";
import { fromRpcError, isPassing } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";

/** Enough for the restart of the only server. */
const ATTEMPTS = 30;
const RETRY_MS = 1_000;

/**
 * Only a login has other servers: without one, the first error ends the stream.
 * @param open begins the stream; `isResumed` if an earlier one has delivered messages
 * @param consequence what the user has to know after an interruption
 */
export async function* resumeStream<T>(
  { node, io, signal }: CommandContext,
  open: (isResumed: boolean) => AsyncIterable<T>,
  consequence: string,
): AsyncGenerator<T> {
  let isResumed = false;
  for (let failures = 0; ; failures++) {
    const startMs = io.now();
    try {
      for await (const message of open(isResumed)) {
        isResumed = true;
        failures = 0;
        yield message;
      }
      return;
    } catch (error) {
      const failure = fromRpcError(error);
      // A quiet stream has worked, too.
      if (io.now() - startMs > ATTEMPTS * RETRY_MS) failures = 0;
      if (node.address?.kind !== "cluster" || signal.aborted || !isPassing(failure) || failures >= ATTEMPTS)
        throw error;
      if (failures === 0) await io.stderr.write(`${failure.message}; connecting again. ${consequence}\n`);
      await delay(RETRY_MS, undefined, { signal });
    }
  }
}
