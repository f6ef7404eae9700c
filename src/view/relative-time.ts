/** Times in steps that do not change all the time. */
import { isInFuture } from "#base/clock.ts";

/** Formats how long ago something happened: `just now`, `40 s ago`, `3 h ago`. */
export function timeAgo(timeMs: number, nowMs: number): string {
  const seconds = Math.round((nowMs - timeMs) / 1000);
  if (isInFuture(timeMs, nowMs)) return `in ${amountOfTime(-seconds)}`;
  return seconds < 10 ? "just now" : `${amountOfTime(seconds)} ago`;
}

/** Formats how long something has lasted: `for 3 h`. */
export function timeFor(timeMs: number, nowMs: number): string {
  if (isInFuture(timeMs, nowMs)) return "since a time in the future";
  return `for ${amountOfTime(Math.max(0, Math.round((nowMs - timeMs) / 1000)))}`;
}

function amountOfTime(seconds: number): string {
  if (seconds < 10) return "a few seconds";
  if (seconds < 60) return `${Math.floor(seconds / 10) * 10} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86_400)} days`;
}
