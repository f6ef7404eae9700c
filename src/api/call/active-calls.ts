/**
 * The calls that are being served.
 *
 * This is not a Set. A long-lived Set keeps deleted entries in memory until the next full garbage collection
 * (findings/v8-keeps-deleted-entries-of-old-maps.sh), and each call refers to ten kilobytes.
 */
import type { Call } from "./call.ts";

export interface ActiveCalls {
  /** Returns a function that removes the call. Call it once. */
  add(call: Call): () => void;
  list(): readonly Call[];
  /** Resolves when no calls are left. */
  idle(): Promise<void>;
}

export function createActiveCalls(): ActiveCalls {
  const places: (Call | undefined)[] = [];
  const free: number[] = [];
  const emptied: (() => void)[] = [];
  const isEmpty = (): boolean => free.length === places.length;
  return {
    add(call) {
      const place = free.pop() ?? places.length;
      places[place] = call;
      return () => {
        places[place] = undefined;
        free.push(place);
        if (isEmpty()) for (const resolve of emptied.splice(0)) resolve();
      };
    },
    list: () => places.filter((call) => call !== undefined),
    idle: () => (isEmpty() ? Promise.resolve() : new Promise((resolve) => void emptied.push(resolve))),
  };
}
