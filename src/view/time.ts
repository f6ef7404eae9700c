/** Formats times for humans. */
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { isInFuture } from "#base/clock.ts";

/** A timestamp and a duration have the same fields. */
type Time = Pick<Timestamp, "seconds" | "nanos">;

/** A short duration in seconds or larger: `340ms`, `2.31s`, `4m10s`, `3h5m`, `12d`. */
export function shortDuration(durationMs: number): string {
  if (!(durationMs > 0)) return "0ms";
  if (durationMs < 1) return `${Math.max(1, Math.round(durationMs * 1000))}µs`;
  if (durationMs < 999.5) return `${durationMs < 10 ? Number(durationMs.toFixed(1)) : Math.round(durationMs)}ms`;
  const seconds = durationMs / 1000;
  if (seconds < 59.95) return `${seconds < 9.995 ? seconds.toFixed(2) : seconds.toFixed(1)}s`;
  const wholeSeconds = Math.round(seconds);
  const days = Math.floor(wholeSeconds / 86_400);
  const hours = Math.floor(wholeSeconds / 3600) % 24;
  const minutes = Math.floor(wholeSeconds / 60) % 60;
  if (days > 9) return `${days}d`;
  if (days > 0) return `${days}d${hours > 0 ? `${hours}h` : ""}`;
  if (hours > 0) return `${hours}h${minutes > 0 ? `${minutes}m` : ""}`;
  return `${minutes}m${wholeSeconds % 60 > 0 ? `${wholeSeconds % 60}s` : ""}`;
}

/** `2026-11-22T20:53:01.123Z`. Empty if there is no time. */
export function timestampText(timestamp: Time | undefined): string {
  const timeMs = timestampMs(timestamp);
  if (timeMs === undefined || Math.abs(timeMs) > 8.64e15) return "";
  return new Date(timeMs).toISOString();
}

/** `2026-11-22T20:53:01Z`. Empty if there is no time. */
export function secondText(timestamp: Time | undefined): string {
  return timestampText(timestamp).replace(/\.\d+Z$/, "Z");
}

export function timestampMs(timestamp: Time | undefined): number | undefined {
  return timestamp === undefined ? undefined : Number(timestamp.seconds) * 1000 + timestamp.nanos / 1e6;
}

/** Time since then, for a table. Empty if there is no time, and `future` if a clock is or was wrong. */
export function ageText(timestamp: Time | undefined, nowMs: number): string {
  const timeMs = timestampMs(timestamp);
  if (timeMs === undefined) return "";
  if (isInFuture(timeMs, nowMs)) return "future";
  const ageMs = Math.max(0, nowMs - timeMs);
  return ageMs < 60_000 ? `${Math.floor(ageMs / 1000)}s` : shortDuration(ageMs);
}

/** When, and by whom. */
export function changeText(change: Change | undefined): string {
  if (change === undefined) return "";
  return change.caller === "" ? timestampText(change.time) : `${timestampText(change.time)} by ${change.caller}`;
}

/** @param leaseTime a lease that began then ends it. So its whole duration is the most that is left, whatever a clock said */
export function remainingText(expireTime: Timestamp | undefined, nowMs: number, leaseTime?: Timestamp): string {
  const fromMs = Math.max(nowMs, timestampMs(leaseTime) ?? nowMs);
  const timeMs = timestampMs(expireTime);
  return timeMs === undefined ? "" : shortDuration(Math.max(0, timeMs - fromMs));
}
