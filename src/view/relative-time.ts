/** Times in steps that do not change all the time. */

/** Formats how long ago something happened: `just now`, `40 s ago`, `3 h ago`. */
export function timeAgo(timeMs: number, nowMs: number): string {
  const seconds = Math.round((nowMs - timeMs) / 1000);
  // Clocks differ a little.
  if (seconds < -60) return `in ${amountOfTime(-seconds)}`;
  return seconds < 10 ? "just now" : `${amountOfTime(seconds)} ago`;
}

/** Formats how long something has lasted: `for 3 h`. */
export function timeFor(timeMs: number, nowMs: number): string {
  return `for ${amountOfTime(Math.max(0, Math.round((nowMs - timeMs) / 1000)))}`;
}

function amountOfTime(seconds: number): string {
  if (seconds < 10) return "a few seconds";
  if (seconds < 60) return `${Math.floor(seconds / 10) * 10} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86_400)} days`;
}
