/**
 * Decides from a node's probes and the errors of its guests whether its drive is well. Pure. All times are monotonic.
 *
 *   well ──an error, a hang, slow probes──► not well ──no new fault during the probation──► well
 *
 * A drive that fails now and then would get disks again and again, and each failure costs a boot. So the probation
 * doubles each time. A full drive needs none, because it is well as soon as it has room.
 */
import { backoffMs } from "#base/waiting.ts";
import { type DriveFault, HANG_SECONDS, isHanging, type ProbeWait } from "#model/cluster/drive-fault.ts";
import type { DriveError } from "#runtime/runtime.ts";

const SLOW = { seconds: 2, probes: 3 };
const PROBATION = { initialMs: 60_000, maximumMs: 240_000 };
/** A drive that has had no fault for this long gets the shortest probation again. */
const FORGIVEN_MS = 3_600_000;

export interface DriveRecord {
  /** The last probe has found this. */
  readonly probed?: DriveFault | undefined;
  /** So many probes in a row were slow. */
  readonly slowProbes: number;
  /** The drive is on probation for this fault. */
  readonly last?: { readonly fault: DriveFault; readonly atMs: number; readonly relapses: number } | undefined;
}

export const wellDrive: DriveRecord = { slowProbes: 0 };

export function probeEnded(
  record: DriveRecord,
  { error, wait }: { readonly error: DriveError | undefined; readonly wait: ProbeWait },
  nowMs: number,
): DriveRecord {
  const slowProbes = wait.stalledSeconds >= SLOW.seconds ? record.slowProbes + 1 : 0;
  const next = { ...record, slowProbes };
  if (error?.reason === "disk_full") return { ...next, probed: { kind: "full", message: error.message } };
  if (error !== undefined) return withProbed(next, { kind: "failing", message: error.message }, nowMs);
  // The verdict stays if the next probe is likely to hang too.
  if (isHanging(wait)) return probeHangs(next, nowMs);
  if (slowProbes < SLOW.probes) return { ...next, probed: undefined };
  return withProbed(next, { kind: "slow", message: `each write takes more than ${SLOW.seconds} s` }, nowMs);
}

export function probeHangs(record: DriveRecord, nowMs: number): DriveRecord {
  return withProbed(record, { kind: "hanging", message: `a write has taken more than ${HANG_SECONDS} s` }, nowMs);
}

export function guestFailed(record: DriveRecord, { reason, message }: DriveError, nowMs: number): DriveRecord {
  return reason === "disk_full" ? record : onProbation(record, { kind: "suspect", message }, nowMs);
}

/** @param ofGuest a guest is halted by this error */
export function faultOf(record: DriveRecord, ofGuest: DriveError | undefined, nowMs: number): DriveFault | undefined {
  if (record.probed !== undefined) return record.probed;
  if (ofGuest !== undefined) return { kind: "suspect", message: ofGuest.message };
  const { fault } = record.last ?? {};
  if (fault === undefined || !isOnProbation(record, nowMs)) return undefined;
  return fault.kind === "slow" ? fault : { ...fault, kind: "suspect" };
}

function withProbed(record: DriveRecord, fault: DriveFault, nowMs: number): DriveRecord {
  return { ...onProbation(record, fault, nowMs), probed: fault };
}

function onProbation(record: DriveRecord, fault: DriveFault, nowMs: number): DriveRecord {
  const { last } = record;
  const isFirst = last === undefined || nowMs - last.atMs >= FORGIVEN_MS;
  const relapses = isFirst ? 0 : last.relapses + Number(!isOnProbation(record, nowMs));
  return { ...record, last: { fault, atMs: nowMs, relapses } };
}

function isOnProbation({ last }: DriveRecord, nowMs: number): boolean {
  return last !== undefined && nowMs - last.atMs < backoffMs(last.relapses, PROBATION);
}
