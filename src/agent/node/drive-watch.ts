/**
 * Watches the drive on which this node keeps the disks of its VMs. It writes a probe there every second, because a
 * drive that hangs causes no error, and an idle guest would notice even an error only when it needs its disk.
 * `judge-drive.ts` decides what the results mean.
 */
import type { Clock } from "#base/clock.ts";
import { hasSameContent } from "#base/same-content.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import {
  afterOneSecond,
  beginProbeWait,
  describeDriveFault,
  type DriveFault,
  isHanging,
} from "#model/cluster/drive-fault.ts";
import type { DriveError, Runtime } from "#runtime/runtime.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { faultOf, guestFailed, probeEnded, probeHangs, wellDrive } from "./judge-drive.ts";

export interface DriveWatch {
  /** Undefined: the drive is well. */
  readonly fault: DriveFault | undefined;
  /** @param error has halted the guest of this VM. Undefined: that is over */
  followGuest(vmId: string, error: DriveError | undefined): void;
  /** Probes the drive now. It does not resolve while the drive hangs. */
  probe(signal: AbortSignal): Promise<DriveError | undefined>;
  /** Resolves when the drive neither fails nor hangs. It may be full. */
  awaitWorking(signal: AbortSignal): Promise<void>;
  start(): void;
}

interface DriveWatchOptions {
  readonly runtime: Pick<Runtime, "probeDrive" | "countDriveWrites">;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "tasks" | "logger">;
  readonly stopped: AbortSignal;
  /** It is called when `fault` has changed. */
  readonly onChange: () => void;
}

const SECOND_MS = 1_000;

export function createDriveWatch({ runtime, clock, telemetry, stopped, onChange }: DriveWatchOptions): DriveWatch {
  const halted = new Map<string, DriveError>();
  let record = wellDrive;
  let fault: DriveFault | undefined;
  /** All callers share one probe, because each one that hangs takes one of the few threads that Node.js has for files. */
  let probing: Promise<DriveError | undefined> | undefined;
  const probe = (): Promise<DriveError | undefined> =>
    (probing ??= runtime.probeDrive().finally(() => (probing = undefined)));

  function judge(): void {
    const [ofGuest] = halted.values();
    const nowMs = clock.monotonicMs();
    if (ofGuest !== undefined) record = guestFailed(record, ofGuest, nowMs);
    const next = faultOf(record, ofGuest, nowMs);
    if (hasSameContent(next, fault)) return;
    fault = next;
    if (next === undefined) telemetry.logger.info("the drive with the disks of VMs is well again");
    else telemetry.logger.warn(`the drive with the disks of VMs ${describeDriveFault(next)}`);
    onChange();
  }

  async function watch(signal: AbortSignal): Promise<number> {
    const ending = unlessAborted(probe(), signal).then((error) => ({ error }));
    // The seconds are counted one by one, so the time in which this process stands still counts as a single one.
    for (let wait = beginProbeWait(runtime.countDriveWrites()); ;) {
      if (isHanging(wait)) {
        record = probeHangs(record, clock.monotonicMs());
        judge();
      }
      const ended = await atMost(clock, SECOND_MS, ending);
      if (ended !== undefined) {
        record = probeEnded(record, { ...ended, wait }, clock.monotonicMs());
        judge();
        return SECOND_MS;
      }
      wait = afterOneSecond(wait, runtime.countDriveWrites());
    }
  }

  const watching = telemetry.tasks.repeat({ name: "drive_probe", clock, signal: stopped }, watch);
  return {
    get fault() {
      return fault;
    },
    followGuest(vmId, error) {
      if (error !== undefined) halted.set(vmId, error);
      else if (!halted.delete(vmId)) return;
      judge();
    },
    probe: (signal) => unlessAborted(probe(), signal),
    async awaitWorking(signal) {
      while ((await unlessAborted(probe(), signal))?.reason === "disk_error") await clock.delay(SECOND_MS, signal);
    },
    start: () => watching.start(),
  };
}
