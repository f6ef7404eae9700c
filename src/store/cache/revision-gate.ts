/** Waits until a revision is reached. */
import { BlixardError } from "#base/errors.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";

export function createRevisionGate() {
  /** The values are the revisions for which they wait. */
  const waiters = new Map<() => void, bigint>();
  let reached = 0n;
  let closed = false;

  return {
    open(revision: bigint): void {
      if (revision <= reached) return;
      reached = revision;
      for (const [wake, wanted] of waiters) if (wanted <= reached) wake();
    },
    /** @throws BlixardError CANCELLED, SHUTTING_DOWN */
    async wait(revision: bigint, signal?: AbortSignal): Promise<void> {
      while (revision > reached) {
        if (closed) throw new BlixardError("SHUTTING_DOWN", "the node is shutting down");
        if (signal?.aborted) throw new BlixardError("CANCELLED", `waiting for revision ${revision} was cancelled`);
        const { promise, resolve } = Promise.withResolvers<void>();
        waiters.set(resolve, revision);
        await succeeds(unlessAborted(promise, signal));
        waiters.delete(resolve);
      }
    },
    close(): void {
      closed = true;
      for (const wake of waiters.keys()) wake();
    },
  };
}
