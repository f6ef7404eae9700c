/**
 * Knows which copies of a VM's disks the store still counts, and asks it to end them. An assignment may still contain a
 * copy whose end the store has confirmed.
 */
import { BlixardError } from "#base/errors.ts";
import type { DriveWatch } from "#agent/node/drive-watch.ts";
import { type DiskCopyChange, outgoingCopyOf, type WhyEnded } from "../rules/disk-copy.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";

interface CountedCopiesParts {
  readonly assignment: () => VmAssignment | undefined;
  /** Resolves with whether the store has accepted the change. */
  readonly ask: (vmId: string, change: DiskCopyChange, signal: AbortSignal) => Promise<boolean>;
  readonly onAbandoned: () => void;
  readonly drive: Pick<DriveWatch, "awaitWorking">;
}

export function createCountedCopies({ assignment, ask, onAbandoned, drive }: CountedCopiesParts) {
  /** Copies up to this epoch have ended. */
  let endedEpoch = 0;
  /** Next copies up to this epoch have ended. */
  let abandonedEpoch = 0;

  function present(): VmDiskCopy | undefined {
    const assigned = assignment();
    const copy = assigned && outgoingCopyOf(assigned);
    return copy !== undefined && copy.epoch > endedEpoch ? copy : undefined;
  }

  function complete(): VmDiskCopy | undefined {
    const copy = present();
    return copy?.state === "complete" ? copy : undefined;
  }

  function next(): VmDiskCopy | undefined {
    const copy = assignment()?.nextDiskCopy;
    return copy !== undefined && copy.epoch > Math.max(abandonedEpoch, endedEpoch) ? copy : undefined;
  }

  /** Ends a next copy. @returns false if it is too late, because it has become the copy */
  async function abandon(vmId: string, { epoch }: VmDiskCopy, why: WhyEnded, signal: AbortSignal): Promise<boolean> {
    if (!(await ask(vmId, { kind: "abandoned", epoch, ...why }, signal))) return false;
    abandonedEpoch = Math.max(abandonedEpoch, epoch);
    onAbandoned();
    return true;
  }

  /** Returns the complete copy, after making sure that no request which is under way replaces it. */
  async function settle(vmId: string, reason: string, signal: AbortSignal): Promise<VmDiskCopy | undefined> {
    const copy = next();
    return copy === undefined || (await abandon(vmId, copy, { reason }, signal)) ? complete() : copy;
  }

  /** Ends the copy and the next one. @throws BlixardError VM_NOT_ON_NODE */
  async function forget(
    from: VmAssignment,
    reason: string,
    signal: AbortSignal,
    failure: Omit<WhyEnded, "reason"> = {},
  ): Promise<void> {
    if (from.spec.diskCopies === 1) return;
    // The failure of this node's own drive can look like one of the copy, which then has the only good data.
    if (complete() !== undefined) await drive.awaitWorking(signal);
    const known = (assignment()?.nextDiskCopy ?? assignment()?.diskCopy)?.epoch ?? 0;
    if (!(await ask(from.vmId, { kind: "ended", epoch: from.epoch, reason, hasFailed: false, ...failure }, signal))) {
      throw new BlixardError("VM_NOT_ON_NODE", `VM ${from.vmName} has another node now`);
    }
    endedEpoch = Math.max(endedEpoch, known);
  }

  return { present, complete, next, abandon, settle, forget };
}
