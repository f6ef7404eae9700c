/** Timeline of a VM or node, for `blixard explain`. */
import type { TraceContext } from "#base/trace-context.ts";

export interface TimelineEntry {
  readonly timeMs: number;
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
  return entries.toSorted((left, right) => left.timeMs - right.timeMs);
}

/** Two loops write the loss of a node and the moves of its VMs, in any order. */
export const SAME_MOMENT_MS = 10_000;

/** Not every change has a caller. */
export function actorOf(caller = ""): string {
  return caller === "" ? "somebody" : caller;
}
