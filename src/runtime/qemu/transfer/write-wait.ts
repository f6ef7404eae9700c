/**
 * Measures for how long QEMU has been waiting for the copy of one disk, over one connection after another. Only the reply
 * to a request ends its wait. A new connection does not, nor does the reply to another request: a host that is broken
 * or full can give those for ever. Pure; times are monotonic.
 */
import type { NbdMessage } from "./nbd-stream.ts";

export interface WriteWait {
  /** QEMU connects when it has something to write. */
  connected(nowMs: number): void;
  disconnected(nowMs: number): void;
  /** In either direction. */
  follow(message: NbdMessage, nowMs: number): void;
  /** 0: nothing waits. */
  waitingMs(nowMs: number): number;
}

/** QEMU sends what waits as soon as a connection is established. If it sends nothing for this long, nothing waits. */
const QUIET_MS = 1000;

export function createWriteWait(): WriteWait {
  /** Since when requests wait, by their content. */
  const waiting = new Map<string, number>();
  /** Requests on the current connection. */
  const sent = new Map<bigint, string>();
  /** Requests that QEMU has not been able to send wait since then. */
  let connectingSinceMs: number | undefined;
  let quietSinceMs: number | undefined;

  function endIfQuiet(nowMs: number): void {
    if (quietSinceMs === undefined || nowMs - quietSinceMs < QUIET_MS || waiting.size > 0) return;
    connectingSinceMs = quietSinceMs = undefined;
  }

  return {
    connected(nowMs) {
      connectingSinceMs ??= nowMs;
    },
    disconnected(nowMs) {
      endIfQuiet(nowMs);
      quietSinceMs = undefined;
      sent.clear();
    },
    follow(message, nowMs) {
      endIfQuiet(nowMs);
      if (message.kind === "established") quietSinceMs = nowMs;
      if (message.kind === "request") {
        quietSinceMs = undefined;
        sent.set(message.handle, message.content);
        waiting.getOrInsert(message.content, connectingSinceMs ?? nowMs);
      }
      if (message.kind === "reply") {
        connectingSinceMs = undefined;
        waiting.delete(sent.get(message.handle) ?? "");
        sent.delete(message.handle);
        // Two flushes look the same.
        for (const content of sent.values()) waiting.getOrInsert(content, nowMs);
      }
    },
    waitingMs(nowMs) {
      endIfQuiet(nowMs);
      return nowMs - Math.min(connectingSinceMs ?? nowMs, ...waiting.values());
    },
  };
}
