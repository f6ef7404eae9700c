/**
 * A relay watches the drive of its guest while no daemon does, because a drive that fails often blocks or ends the daemon
 * too. If the drive fails then, the relay gives up the guest's lease. The guardian freezes the guest, the node of the copy
 * reports that its lease is unused, and the leader lets that node take over (`control/scheduler/plan-moves.ts`).
 *
 * It counts ticks instead of reading a clock, so the time in which this process stands still does not count. This file
 * loads no packages.
 */
import { HANG_SECONDS } from "#model/cluster/drive-fault.ts";
import { PROBE_INTERVAL_MS } from "../rules/copy-lease.ts";

export interface UnattendedDrive {
  /** A daemon has just asked the relay something. */
  onAttended(): void;
  /** Call this every `PROBE_INTERVAL_MS`. */
  tick(): void;
}

const TICKS_PER_SECOND = 1000 / PROBE_INTERVAL_MS;
/** A daemon that looks after the relay asks five times a second. */
const UNATTENDED_TICKS = 3 * TICKS_PER_SECOND;

/** @param probe writes to the drive, and resolves with whether that has worked */
export function watchUnattendedDrive(probe: () => Promise<boolean>, onFailed: () => void): UnattendedDrive {
  let aloneTicks = 0;
  /** Undefined: no probe is under way. */
  let probeTicks: number | undefined;

  function onProbed(works: boolean): void {
    probeTicks = undefined;
    if (!works && aloneTicks >= UNATTENDED_TICKS) onFailed();
  }

  return {
    onAttended: () => void (aloneTicks = 0),
    tick() {
      if (++aloneTicks < UNATTENDED_TICKS) return;
      if (probeTicks !== undefined) {
        if (++probeTicks >= HANG_SECONDS * TICKS_PER_SECOND) onFailed();
      } else if (aloneTicks % TICKS_PER_SECOND === 0) {
        probeTicks = 0;
        probe().then(onProbed, () => onProbed(false));
      }
    },
  };
}
