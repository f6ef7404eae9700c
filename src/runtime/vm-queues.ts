import { succeeds, unlessAborted } from "#base/waiting.ts";

/**
 * Does the work on each VM in order, one after the other. Earlier work can take minutes. If `signal` is aborted
 * meanwhile, this rejects at once, and `work` never begins.
 */
export type VmQueues = <T>(vmId: string, work: () => Promise<T>, signal?: AbortSignal) => Promise<T>;

export function createVmQueues(): VmQueues {
  const last = new Map<string, Promise<unknown>>();

  return async (vmId, work, signal) => {
    const turn = succeeds(last.get(vmId) ?? Promise.resolve());
    const done = turn.then(() => {
      signal?.throwIfAborted();
      return work();
    });
    last.set(vmId, done);
    const forget = (): boolean => last.get(vmId) === done && last.delete(vmId);
    done.then(forget, forget);
    await unlessAborted(turn, signal);
    return done;
  };
}

/** Waits for the VM's turn, which lasts until the returned function is called. */
export function takeTurn(inOrder: VmQueues, vmId: string, signal: AbortSignal): Promise<() => void> {
  const over = Promise.withResolvers<void>();
  return new Promise((resolve, reject) => {
    const work = async (): Promise<void> => {
      resolve(over.resolve);
      await over.promise;
    };
    inOrder(vmId, work, signal).catch(reject);
  });
}
