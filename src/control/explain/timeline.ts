/** Timeline of a VM or node, for `blixard explain`. */
import { isInFuture } from "#base/clock.ts";
import type { TraceContext } from "#base/trace-context.ts";

export interface TimelineEntry {
  readonly timeMs: number;
  /** If set, it is sorted by this time, because its own is later than that of an entry that is known to follow it. */
  readonly sortTimeMs?: number;
  /** The kind is for programs to read. */
  readonly kind: string;
  /** Source of the entry. */
  readonly actor: string;
  readonly message: string;
  readonly reasons: readonly string[];
  readonly trace: TraceContext | undefined;
}

export interface Explanation {
  readonly summary: string;
  /** The oldest entry comes first. */
  readonly entries: readonly TimelineEntry[];
}

/** For entries with the same time, pass causes before their effects. */
export function inOrder(entries: readonly TimelineEntry[]): readonly TimelineEntry[] {
  return entries.toSorted((left, right) => (left.sortTimeMs ?? left.timeMs) - (right.sortTimeMs ?? right.timeMs));
}

/** Returns the entries of a stored history, oldest first. `inOrder` keeps them in this order, whatever their times say. */
export function fromHistory(newestFirst: readonly TimelineEntry[]): readonly TimelineEntry[] {
  let sortTimeMs = Infinity;
  const entries = newestFirst.map((entry) => {
    sortTimeMs = Math.min(sortTimeMs, entry.timeMs);
    return sortTimeMs < entry.timeMs ? { ...entry, sortTimeMs } : entry;
  });
  return entries.toReversed();
}

export function markIfInFuture(entry: TimelineEntry, nowMs: number): TimelineEntry {
  if (!isInFuture(entry.timeMs, nowMs)) return entry;
  return { ...entry, reasons: [...entry.reasons, "this time is in the future: a clock is or was wrong"] };
}

/** Two loops write the loss of a node and the moves of its VMs, in any order. */
export const SAME_MOMENT_MS = 10_000;

/** Not every change has a caller. */
export function actorOf(caller = ""): string {
  return caller === "" ? "somebody" : caller;
}
