/**
 * Connect opens a stream at once, but waits for it only when the caller reads the first message. A refusal before
 * that would be an unhandled rejection, which ends the process (`@connectrpc/connect` 2, `handleStreamResponse`).
 */
import type { Transport } from "@connectrpc/connect";

/** With this transport, the refusal of a stream fails its first read, however late that comes. */
export function deferRefusals(transport: Transport): Transport {
  return {
    unary: (...call) => transport.unary(...call),
    stream(...call) {
      const opening = transport.stream(...call);
      opening.catch(() => undefined);
      return opening;
    },
  };
}
