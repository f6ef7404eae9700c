/**
 * Shares work between concurrent callers. A caller that cancels gets its own error at once. The work is only cancelled
 * when nobody waits for it any more.
 */
import { unlessAborted } from "#base/waiting.ts";
export interface SharedWork<T> {
  run(key: string, signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T>;
}

interface Running<T> {
  readonly result: Promise<T>;
  readonly abort: AbortController;
  waiters: number;
}

export function createSharedWork<T>(): SharedWork<T> {
  const running = new Map<string, Running<T>>();

  function start(key: string, work: (signal: AbortSignal) => Promise<T>): Running<T> {
    const abort = new AbortController();
    const entry: Running<T> = { result: work(abort.signal), abort, waiters: 0 };
    running.set(key, entry);
    const forget = (): void => {
      if (running.get(key) === entry) running.delete(key);
    };
    entry.result.then(forget, forget);
    return entry;
  }

  return {
    async run(key, signal, work) {
      signal.throwIfAborted();
      const entry = running.get(key) ?? start(key, work);
      entry.waiters++;
      try {
        return await unlessAborted(entry.result, signal);
      } finally {
        entry.waiters--;
        if (entry.waiters === 0) {
          // The next caller starts new work, because this one is being cancelled.
          if (running.get(key) === entry) running.delete(key);
          entry.abort.abort(signal.reason);
        }
      }
    },
  };
}
