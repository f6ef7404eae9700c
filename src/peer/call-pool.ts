/** HTTP/2 connections to one node for many long calls. The client for programs uses it too, so it runs on Node.js 20. */
import type { Http2SessionManager } from "@connectrpc/connect-node";

export type CallSession = Pick<Http2SessionManager, "authority" | "request" | "notifyResponseByteRead">;

export interface CallPool {
  /** Returns a session for one call, which has ended when `until` is aborted. */
  take(until: AbortSignal): CallSession;
  close(): void;
}

/** A node accepts 128 on one connection. The others would wait without an error. */
const CALLS_PER_CONNECTION = 64;

export function createCallPool(open: () => Http2SessionManager): CallPool {
  const connections: { readonly manager: Http2SessionManager; calls: number }[] = [];
  return {
    take(until) {
      const connection = connections.find(({ calls }) => calls < CALLS_PER_CONNECTION) ?? { manager: open(), calls: 0 };
      if (!connections.includes(connection)) connections.push(connection);
      const { manager } = connection;
      connection.calls++;
      afterAbort(until, () => connection.calls--);
      return {
        authority: manager.authority,
        notifyResponseByteRead: (stream) => manager.notifyResponseByteRead(stream),
        async request(...request) {
          const stream = await manager.request(...request);
          // With a response that was not read, it would stay in memory, and keep a program alive.
          afterAbort(until, () => stream.readableEnded || stream.destroy());
          return stream;
        },
      };
    },
    close() {
      for (const { manager } of connections.splice(0)) manager.abort();
    },
  };
}

/** The work runs a moment later, so that Connect has told the other side. */
function afterAbort(signal: AbortSignal, work: () => unknown): void {
  if (signal.aborted) setImmediate(work);
  else signal.addEventListener("abort", () => setImmediate(work), { once: true });
}
