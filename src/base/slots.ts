import { createShares } from "./shares.ts";

/** Limits the number of concurrent tasks. The others wait in order. */
export interface Slots {
  /**
   * @param holder gets only its share of the slots (`shares.ts`), and tasks of others overtake those that wait for it
   * @throws the reason of `signal` while waiting, or the error of `work`
   */
  run<T>(signal: AbortSignal, work: () => Promise<T>, holder?: string): Promise<T>;
}

type Waiter = (slot: Disposable) => void;

export function createSlots(maximum: number): Slots {
  const shares = createShares(maximum);
  /** Each holder has a queue. The one that has waited longest for its turn comes first. */
  const queues = new Map<string | undefined, Set<Waiter>>();
  const take = (holder: string | undefined) => (holder === undefined ? shares.take() : shares.take(holder));

  function leave(holder: string | undefined, waiter: Waiter): void {
    const queue = queues.get(holder);
    if (queue?.delete(waiter) === true && queue.size === 0) queues.delete(holder);
  }

  function admitWaiting(): void {
    for (const [holder, queue] of queues) {
      const [next] = queue;
      const slot = next && take(holder);
      if (next === undefined || slot === undefined) continue;
      // The holder goes to the end, where this loop meets it again.
      queues.delete(holder);
      queues.set(holder, queue);
      leave(holder, next);
      next(slot);
    }
  }

  async function acquire(signal: AbortSignal, holder: string | undefined): Promise<Disposable> {
    signal.throwIfAborted();
    return (
      take(holder) ??
      (await new Promise<Disposable>((resolve, reject) => {
        const waiter: Waiter = (slot) => {
          signal.removeEventListener("abort", giveUp);
          resolve(slot);
        };
        const giveUp = (): void => {
          leave(holder, waiter);
          reject(signal.reason as Error);
        };
        queues.getOrInsertComputed(holder, () => new Set()).add(waiter);
        signal.addEventListener("abort", giveUp, { once: true });
      }))
    );
  }

  return {
    async run(signal, work, holder) {
      const slot = await acquire(signal, holder);
      try {
        return await work();
      } finally {
        slot[Symbol.dispose]();
        admitWaiting();
      }
    },
  };
}

/** Returns a function that does one piece of work after the other. Its signal ends only the wait. */
export function createQueue(): <T>(work: () => Promise<T>, signal?: AbortSignal) => Promise<T> {
  const slot = createSlots(1);
  return (work, signal = new AbortController().signal) => slot.run(signal, work);
}
