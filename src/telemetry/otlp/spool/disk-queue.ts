/** Runs disk operations one after the other. Their errors are reported and never thrown into the caller. */
export interface DiskQueueOptions {
  /** Called when an operation fails, once until one succeeds again. */
  readonly onProblem: (error: unknown) => void;
  /** Called after every operation. */
  readonly onDone: () => void;
}

export interface DiskQueue {
  /** Resolves with `fallback` if the operation fails. */
  run<T>(work: () => Promise<T>, fallback: T): Promise<T>;
}

export function createDiskQueue({ onProblem, onDone }: DiskQueueOptions): DiskQueue {
  let last: Promise<unknown> = Promise.resolve();
  let isFailing = false;
  return {
    run(work, fallback) {
      const result = last.then(async () => {
        try {
          const value = await work();
          isFailing = false;
          return value;
        } catch (error) {
          if (!isFailing) onProblem(error);
          isFailing = true;
          return fallback;
        } finally {
          onDone();
        }
      });
      last = result;
      return result;
    },
  };
}
