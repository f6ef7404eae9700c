/**
 * Decides when unreferenced chunks and files can be removed. An import takes a hold from its first chunk until its
 * manifest is stored. If there is no hold, chunks without a manifest are no longer needed.
 *
 *   held ──request──► held, wanted ──last release──► sweeping ──► idle
 */
import type { RunningTask, Tasks } from "#base/tasks.ts";

export interface GarbageCollector {
  /** Prevents removals until the result is disposed of. Waits while a sweep runs. */
  hold(): Promise<Disposable>;
  /** Sweeps now, or after the last hold has ended. In that case, the result has ended already. */
  request(): RunningTask;
  /** Waits for the current sweep and starts no new one. */
  stop(): Promise<void>;
}

export function createGarbageCollector(sweep: () => Promise<void>, tasks: Tasks): GarbageCollector {
  let holds = 0;
  let wanted = false;
  let stopped = false;
  let running: Promise<void> | undefined;

  function sweepIfPossible(): void {
    if (running !== undefined || !wanted || holds > 0 || stopped) return;
    wanted = false;
    // After a failure, the next sweep frees the space.
    const task = { name: "image_cleanup", warning: "could not remove image data that is no longer needed" } as const;
    running = tasks.run(task, sweep).ended.then(() => {
      running = undefined;
      sweepIfPossible();
      return running;
    });
  }

  return {
    async hold() {
      while (running !== undefined) await running;
      holds++;
      let held = true;
      return {
        [Symbol.dispose]() {
          if (!held) return;
          held = false;
          holds--;
          sweepIfPossible();
        },
      };
    },
    request() {
      wanted = true;
      sweepIfPossible();
      return { ended: running ?? Promise.resolve() };
    },
    async stop() {
      stopped = true;
      await running;
    },
  };
}
