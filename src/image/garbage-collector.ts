/**
 * Decides when unreferenced chunks and files can be removed. An import holds what it stores until its manifest is
 * stored. A sweep removes the rest, also while imports run: otherwise, one slow import would keep all that refused ones
 * have left.
 */
import type { RunningTask, Tasks } from "#base/tasks.ts";

/** Dispose of it when a manifest protects the content, or nobody needs it. */
export interface Hold extends Disposable {
  /** Call it before looking for the content. Waits if a sweep is removing it. @param names checksums, or keys of images */
  add(names: Iterable<string>): Promise<void>;
}

export interface GarbageCollector {
  hold(): Hold;
  /** Sweeps now, or after the current sweep. */
  request(): RunningTask;
  /** Waits for the current sweep and starts no new one. */
  stop(): Promise<void>;
}

/** @param isHeld ask it last: after `false`, new holds of that name wait for the end of the sweep */
export type Sweep = (isHeld: (name: string) => boolean) => Promise<void>;

interface RunningSweep {
  /**
   * It includes holds that have ended since the sweep began, which may have read the manifests before theirs was
   * stored.
   */
  readonly holds: Set<ReadonlySet<string>>;
  readonly removed: Set<string>;
  readonly ended: Promise<void>;
}

export function createGarbageCollector(sweep: Sweep, tasks: Tasks): GarbageCollector {
  const holds = new Set<ReadonlySet<string>>();
  let requests = 0;
  let wanted = false;
  let stopped = false;
  let current: RunningSweep | undefined;
  /** The current sweep and those that follow it. */
  let running: Promise<void> | undefined;

  function sweepIfWanted(): void {
    if (running !== undefined || !wanted || stopped) return;
    wanted = false;
    const seen = { holds: new Set(holds), removed: new Set<string>() };
    const isHeld = (name: string): boolean => {
      if (seen.holds.values().some((names) => names.has(name))) return true;
      seen.removed.add(name);
      return false;
    };
    // After a failure, the next sweep frees the space.
    const task = { name: "image_cleanup", warning: "could not remove image data that is no longer needed" } as const;
    current = { ...seen, ended: tasks.run(task, () => sweep(isHeld)).ended };
    running = current.ended.then(() => {
      running = undefined;
      current = undefined;
      sweepIfWanted();
      return running;
    });
  }

  function sweepSoon(): RunningTask {
    wanted = true;
    sweepIfWanted();
    return { ended: running ?? Promise.resolve() };
  }

  return {
    hold() {
      const held = new Set<string>();
      holds.add(held);
      current?.holds.add(held);
      const requestsBefore = requests;
      return {
        async add(names) {
          const added = new Set(names);
          for (const name of added) held.add(name);
          if (current?.removed.isDisjointFrom(added) === false) await current.ended;
        },
        [Symbol.dispose]() {
          // An image may have been deleted while this held its content.
          if (holds.delete(held) && requests > requestsBefore) sweepSoon();
        },
      };
    },
    request() {
      requests++;
      return sweepSoon();
    },
    async stop() {
      stopped = true;
      await running;
    },
  };
}
