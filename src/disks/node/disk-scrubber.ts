/** Compares a VM's disks with their complete copy, regularly and on request, and reports the result. */
import { vmDiskCopyScrubbed } from "#gen/telemetry/events.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { type DiskCopyChange, nextScrubTimeMs } from "../rules/disk-copy.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { Machine } from "#runtime/runtime.ts";
import type { VmEnvironment } from "#agent/vm/vm-environment.ts";

export interface CopiedMachine {
  readonly assignment: VmAssignment;
  readonly copy: VmDiskCopy;
  readonly machine: Machine;
}

export interface DiskScrubber {
  /** Call this after each change of the assignment. */
  follow(copy: VmDiskCopy | undefined): void;
  /** Ends only with the signal. A scrub that fails says nothing about the copy. */
  run(copied: CopiedMachine, signal: AbortSignal): Promise<void>;
}

const RETRY = { initialMs: 10_000, maximumMs: 3_600_000 };
/** The wall clock may be set meanwhile. */
const POLL_MS = 3_600_000;

/** @param store resolves when the store has answered */
export function createDiskScrubber(
  { clock, vmTelemetry, scrubIntervalMs }: VmEnvironment,
  store: (vmId: string, change: DiskCopyChange, signal: AbortSignal) => Promise<unknown>,
): DiskScrubber {
  const { logger, tasks } = vmTelemetry.telemetry;
  const changed = createWakeSignal(clock);
  let assigned: VmDiskCopy | undefined;
  let hurried = new AbortController();
  /** The node learned of the last comparison at this monotonic time. */
  let learnedMs = clock.monotonicMs();

  async function scrub(copied: CopiedMachine, requestTimeMs: number | undefined, signal: AbortSignal): Promise<void> {
    const { assignment, copy, machine } = copied;
    // A user should not wait for a slow scrub in the background.
    hurried = new AbortController();
    const isUrgent = requestTimeMs !== undefined;
    const until = isUrgent ? signal : AbortSignal.any([signal, hurried.signal]);
    const nodeIds = { source: copy.fromNodeId, copy: copy.toNodeId };
    const differences = (await machine.diskCopy.scrub({ isUrgent }, until)).map(({ unreadableSide, ...part }) => ({
      ...part,
      unreadableNodeId: unreadableSide && nodeIds[unreadableSide],
    }));
    await store(machine.vmId, { kind: "scrubbed", epoch: copy.epoch, differences, requestTimeMs }, signal);
    const found = differences.map(({ disk, bytes }) => `${bytes} bytes of disk ${disk} differ`).join(", ");
    const message = `the copies of the disks of VM ${assignment.vmName} were compared: ${found || "they are equal"}`;
    const attributes = { ...vmTelemetry.identify(assignment), "blixard.vm.target_node": copy.toNodeId };
    logger.event(vmDiskCopyScrubbed, message, attributes);
  }

  return {
    follow(copy) {
      if (copy?.timeMs !== assigned?.timeMs || copy?.scrub?.timeMs !== assigned?.scrub?.timeMs)
        learnedMs = clock.monotonicMs();
      assigned = copy;
      if (copy?.scrubRequestTimeMs !== undefined) hurried.abort();
      changed.wake();
    },
    async run(copied, signal) {
      /** The copy that was assigned at the last result. The next assignment contains that result. */
      let reported: VmDiskCopy | undefined;
      /** Returns the time until the next scrub in ms. */
      async function scrubIfDue(): Promise<number> {
        const copy = assigned;
        const isNews = copy?.state === "complete" && copy !== reported;
        const nowMs = clock.now();
        const knownSinceMs = nowMs - (clock.monotonicMs() - learnedMs);
        const leftMs = isNews ? nextScrubTimeMs(copy, scrubIntervalMs, { nowMs, knownSinceMs }) - nowMs : Infinity;
        if (copy === undefined || leftMs > 0) return leftMs;
        try {
          await scrub(copied, copy.scrubRequestTimeMs, signal);
          reported = copy;
        } catch (error) {
          if (assigned?.scrubRequestTimeMs === copy.scrubRequestTimeMs) throw error;
        }
        return 0;
      }
      const warning = "could not compare the copies of a VM's disks";
      const task = {
        name: "disk_scrub",
        vmId: copied.machine.vmId,
        warning,
        clock,
        backoff: RETRY,
        wake: changed,
        signal,
      } as const;
      while (!signal.aborted) {
        const leftMs = await tasks.retry(task, scrubIfDue).catch(() => 0);
        if (leftMs > 0) await changed.wait(signal, clock.monotonicMs() + Math.min(leftMs, POLL_MS));
      }
    },
  };
}
