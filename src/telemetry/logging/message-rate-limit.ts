/**
 * Limits how often the same message is logged. Within a time window, a number of messages of each kind pass; the rest
 * are counted and reported later.
 */
import { isWithinLast } from "#base/clock.ts";

export interface MessageRateLimit {
  /** `suppressed`: number of dropped messages of this kind since the last one that passed. */
  admit(kind: string, nowMs: number): { readonly pass: boolean; readonly suppressed: number };
  /** Kinds with drops that were not reported and whose window is over. Each is returned once. */
  takeUnreported(nowMs: number): readonly { readonly kind: string; readonly suppressed: number }[];
}

export interface MessageRateLimitOptions {
  readonly windowMs: number;
  readonly messagesPerWindow: number;
  /** Maximum number of kinds to track. The one that has been quiet longest is forgotten first. */
  readonly maximumKinds: number;
}

interface Window {
  startMs: number;
  passed: number;
  suppressed: number;
}

export function createMessageRateLimit(options: MessageRateLimitOptions): MessageRateLimit {
  const windows = new Map<string, Window>();
  let sweptMs = -Infinity;

  const isOver = (window: Window, nowMs: number): boolean =>
    nowMs >= window.startMs + options.windowMs || nowMs < window.startMs;

  return {
    admit(kind, nowMs) {
      const known = windows.get(kind);
      windows.delete(kind);
      const fresh = known === undefined || isOver(known, nowMs);
      const window: Window = fresh ? { startMs: nowMs, passed: 0, suppressed: 0 } : known;
      windows.set(kind, window);
      if (windows.size > options.maximumKinds) windows.delete(windows.keys().next().value ?? kind);
      if (window.passed >= options.messagesPerWindow) {
        window.suppressed++;
        return { pass: false, suppressed: 0 };
      }
      window.passed++;
      return { pass: true, suppressed: fresh ? (known?.suppressed ?? 0) : 0 };
    },
    takeUnreported(nowMs) {
      if (isWithinLast(options.windowMs, sweptMs, nowMs)) return [];
      sweptMs = nowMs;
      const unreported: { kind: string; suppressed: number }[] = [];
      for (const [kind, window] of windows) {
        if (!isOver(window, nowMs)) continue;
        if (window.suppressed > 0) unreported.push({ kind, suppressed: window.suppressed });
        windows.delete(kind);
      }
      return unreported;
    },
  };
}
