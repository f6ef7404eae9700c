/**
 * A daemon that can end at any moment, as by SIGKILL. Everything that it waits for never resolves, so none of its code
 * continues. Calls that it has already sent may still have an effect.
 */
import type { Clock } from "#base/clock.ts";

export interface Life {
  readonly alive: boolean;
  end(): void;
  /** Resolves like the promise, unless the daemon has ended. */
  settle<T>(work: Promise<T>): Promise<T>;
  /** Returns the items, until the daemon has ended. */
  items<T>(source: AsyncIterable<T>): AsyncIterable<T>;
  clock(clock: Clock): Clock;
}

const never: Promise<never> = new Promise(() => {});

export function createLife(): Life {
  let alive = true;

  async function settle<T>(work: Promise<T>): Promise<T> {
    if (!alive) return never;
    try {
      const value = await work;
      return alive ? value : await never;
    } catch (error) {
      if (alive) throw error;
      return never;
    }
  }

  return {
    get alive() {
      return alive;
    },
    end() {
      alive = false;
    },
    settle,
    async *items(source) {
      const iterator = source[Symbol.asyncIterator]();
      for (;;) {
        const result = await settle(iterator.next());
        if (result.done === true) return;
        yield result.value;
      }
    },
    clock: (clock) => ({
      now: () => clock.now(),
      monotonicMs: () => clock.monotonicMs(),
      delay: (delayMs, signal) => settle(clock.delay(delayMs, signal)),
    }),
  };
}
