/**
 * A relay watches the drive of its guest while no daemon does, because a drive that fails often blocks or ends the daemon
 * too. If the drive fails then, the relay gives up the guest's lease. The guardian freezes the guest, the node of the copy
 * reports that its lease is unused, and the leader lets that node take over (`control/scheduler/plan-moves.ts`).
 *
 * It counts ticks instead of reading a clock, so the time in which this process stands still does not count. This file
 * loads no packages.
 */
import { afterOneSecond, beginProbeWait, isHanging, type ProbeWait } from "#model/cluster/drive-fault.ts";
import { PROBE_INTERVAL_MS } from "../rules/copy-lease.ts";

export interface ProbedDrive {
  /** Writes to the drive of the guest's disks, and resolves with whether that works. A full drive counts as working. */
  readonly probeDrive: () => Promise<boolean>;
  /** Works like `Runtime.countDriveWrites`. */
  readonly countDriveWrites: () => number;
}

export interface UnattendedDrive {
  /** A daemon has just asked the relay something. */
  onAttended(): void;
  /** Call this every `PROBE_INTERVAL_MS`. */
  tick(): void;
}

const TICKS_PER_SECOND = 1000 / PROBE_INTERVAL_MS;
/** A daemon that looks after the relay asks five times a second. */
const UNATTENDED_TICKS = 3 * TICKS_PER_SECOND;

export function watchUnattendedDrive(drive: ProbedDrive, onFailed: () => void): UnattendedDrive {
  let aloneTicks = 0;
  /** Undefined: no probe is under way. */
  let wait: ProbeWait | undefined;

  function onProbed(works: boolean): void {
    wait = undefined;
    if (!works && aloneTicks >= UNATTENDED_TICKS) onFailed();
  }

  return {
    onAttended: () => void (aloneTicks = 0),
    tick() {
      if (++aloneTicks < UNATTENDED_TICKS || aloneTicks % TICKS_PER_SECOND !== 0) return;
      if (wait === undefined) {
        wait = beginProbeWait(drive.countDriveWrites());
        drive.probeDrive().then(onProbed, () => onProbed(false));
      } else {
        wait = afterOneSecond(wait, drive.countDriveWrites());
        if (isHanging(wait)) onFailed();
      }
    },
  };
}
