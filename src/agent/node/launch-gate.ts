/**
 * Allows launches only while this node's assignments are known to be current. When it closes, it cancels launches in
 * progress. Those that are still needed start again when it opens.
 *
 * VMs of a node that lost its lease may have moved. The node must not start them before it has the new assignments.
 * Without a lease, the runtime also refuses guests that may run elsewhere, so their launches wait for the next
 * confirmed heartbeat.
 */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { Slots } from "#base/slots.ts";
import type { VmAssignment } from "#model/vm/vm.ts";

type Launched = Pick<VmAssignment, "project" | "owner">;

/** `turn`: it has asked for a slot. Undefined: it has begun. */
export type LaunchWait = "turn" | "lease" | undefined;

export interface LaunchGate {
  /**
   * @param launch must leave nothing behind when its signal is aborted
   * @throws the reason of `signal`, else what `launch` throws
   */
  run<T>(
    signal: AbortSignal,
    launch: (signal: AbortSignal) => Promise<T>,
    vm?: Launched,
    onWait?: (wait: LaunchWait) => void,
  ): Promise<T>;
  /** Resolves when no launch is in progress. */
  close(): Promise<void>;
  open(): void;
  /** A heartbeat was confirmed: repeats launches that the runtime refused. */
  readmit(): void;
}

/** @param jobSlots a run waits in its slot for the store's permission. Other guests must start without a quorum too */
export function createLaunchGate(vmSlots: Slots, jobSlots: Slots): LaunchGate {
  const underWay = new Set<Promise<unknown>>();
  let closing = new AbortController();
  let opened = Promise.withResolvers<void>();
  opened.resolve();
  let readmitted = Promise.withResolvers<void>();

  async function attempt<T>(signal: AbortSignal, launch: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const work = launch(signal);
    underWay.add(work);
    return work.finally(() => underWay.delete(work));
  }

  return {
    async run<T>(
      signal: AbortSignal,
      launch: (signal: AbortSignal) => Promise<T>,
      vm?: Launched,
      onWait = (_wait: LaunchWait): void => undefined,
    ) {
      const slots = vm?.owner?.kind === "job" ? jobSlots : vmSlots;
      for (;;) {
        if (closing.signal.aborted) onWait("lease");
        await unlessAborted(opened.promise, signal);
        const closed = closing.signal;
        const either = AbortSignal.any([signal, closed]);
        const begin = (): Promise<T> => {
          onWait(undefined);
          return attempt(either, launch);
        };
        onWait("turn");
        try {
          return await slots.run(either, begin, vm?.project);
        } catch (error) {
          if (signal.aborted) throw error;
          if (closed.aborted) continue;
          if (!(error instanceof BlixardError) || error.code !== "LEASE_LOST") throw error;
          onWait("lease");
          await unlessAborted(readmitted.promise, signal);
        }
      }
    },
    async close() {
      if (!closing.signal.aborted) {
        opened = Promise.withResolvers();
        closing.abort(new BlixardError("LEASE_LOST", "the node must register with the cluster again"));
      }
      await Promise.allSettled(underWay);
    },
    open() {
      if (closing.signal.aborted) closing = new AbortController();
      opened.resolve();
    },
    readmit() {
      readmitted.resolve();
      readmitted = Promise.withResolvers();
    },
  };
}
