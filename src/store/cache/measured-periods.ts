/**
 * Says when the leader will end a period (`control/loop/expiry.ts`), by what it has saved last. Users see these times,
 * because the date of a beginning may come from a wrong clock, and time without a leader does not count. Pure.
 */
import { hash } from "node:crypto";
import { CLOCK_TOLERANCE_MS } from "#base/clock.ts";
import type { Period } from "#model/measured-time.ts";
import type { Vm } from "#model/vm/vm.ts";
import { lifetimeLeftMs } from "#model/vm/vm-lifetime.ts";
import type { StoreView } from "./store-view.ts";

export type MeasuredView = Pick<StoreView, "measuredTime">;

const KEY_LENGTH = 12;

export function keyOfPeriod({ subject, startTimeMs }: Period): string {
  return hash("sha256", `${subject} ${startTimeMs}`, "base64url").slice(0, KEY_LENGTH);
}

/** Returns a Unix time in ms. */
export function endOfPeriod({ measuredTime }: MeasuredView, period: Period): number {
  const { startTimeMs, durationMs } = period;
  if (measuredTime === undefined) return startTimeMs + durationMs;
  const { seconds, timeMs } = measuredTime;
  const measured = seconds[keyOfPeriod(period)];
  // A period that the leader has not saved yet has begun since the last save.
  const beginMs = measured === undefined ? Math.max(startTimeMs, timeMs) : timeMs - measured * 1000;
  // A date that is about right is kept, so that the end does not change with each save.
  return (Math.abs(beginMs - startTimeMs) <= CLOCK_TOLERANCE_MS ? startTimeMs : beginMs) + durationMs;
}

/** Returns a Unix time in ms. Undefined: the VM has no lifetime, is protected, or is being deleted. */
export function endOfLifetime(view: MeasuredView, vm: Vm): number | undefined {
  const { timeMs: nowMs = vm.intent.createTimeMs, jumps = [] } = view.measuredTime ?? {};
  const leftMs = lifetimeLeftMs(vm, (period) => endOfPeriod(view, period) - nowMs, { nowMs, jumps });
  return leftMs === Infinity ? undefined : nowMs + leftMs;
}
