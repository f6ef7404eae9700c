/**
 * Shares work between concurrent callers. A caller that cancels gets its own error at once. The work is only cancelled
 * when nobody waits for it any more.
 */
import { unlessAborted } from "#base/waiting.ts";

interface Running {
  readonly done: Promise<void>;
  readonly abort: AbortController;
  waiters: number;
}

export function createSharedWork() {
  const running = new Map<string, Running>();

  return async (key: string, signal: AbortSignal, work: (signal: AbortSignal) => Promise<void>): Promise<void> => {
    signal.throwIfAborted();
    const abort = new AbortController();
    const entry = running.getOrInsertComputed(key, () => ({ done: work(abort.signal), abort, waiters: 0 }));
    entry.waiters++;
    try {
      await unlessAborted(entry.done, signal);
    } finally {
      entry.waiters--;
      if (entry.waiters === 0) {
        // The next caller starts new work, because this one has ended or is being cancelled.
        running.delete(key);
        entry.abort.abort(signal.reason);
      }
    }
  };
}
