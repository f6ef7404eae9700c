/** Counts the calls of one VM between two reports. Pure. */
import type { MemoryBudget } from "#calls/memory-budget.ts";
import { bucketOfCall } from "#model/calls/call-counts.ts";
import type { ReadRow } from "../messages.ts";
import { factsOf, type GuestCall, type Link, type Row, serverNameOf } from "./connections.ts";

/** A row costs about this much, beside its text. */
const ROW_BYTES = 768;
/** This keeps a report below `MAXIMUM_REPORT_BYTES`. */
const MAXIMUM_BYTES_OF_VM = 1024 * 1024;

export class Tally {
  readonly #budget: MemoryBudget;
  readonly #onOverflow: () => void;
  #links: Link[] = [];
  #takenBytes = 0;

  /** @param onOverflow is called for each call that is counted without its shape */
  constructor(budget: MemoryBudget, onOverflow: () => void) {
    this.#budget = budget;
    this.#onOverflow = onOverflow;
  }

  add(call: GuestCall): void {
    const { link } = call.connection.owner;
    let row = link.rows.get(call.shape);
    while (row !== undefined && !hasSameResult(row.example, call)) row = row.next;
    row ??= this.#addRow(link, call);
    row.calls++;
    if (call.isBlocking) return;
    const durationMs = Math.max(0, call.endMs - call.startMs);
    const bucket = bucketOfCall(durationMs);
    while (row.durations.length <= bucket) row.durations.push(0);
    row.durations[bucket] = (row.durations[bucket] ?? 0) + 1;
    row.durationSumMs += durationMs;
    if (durationMs > row.longestMs) row.longestMs = durationMs;
  }

  /** Returns the counts, and begins again. */
  take(): ReadRow[] {
    const taken: ReadRow[] = [];
    for (const { rows } of this.#links) {
      for (const [shape, first] of rows) {
        for (let row: Row | undefined = first; row !== undefined; row = row.next) {
          const { calls, durationSumMs, longestMs, durations } = row;
          const facts = shape === undefined ? withoutShape(row.example) : factsOf(row.example);
          taken.push({ ...facts, calls, durationSumMs, longestMs, durations });
        }
      }
      rows.clear();
    }
    this.#budget.release(this.#takenBytes);
    this.#takenBytes = 0;
    this.#links = [];
    return taken;
  }

  #addRow(link: Link, call: GuestCall): Row {
    if (link.rows.size === 0) this.#links.push(link);
    const bytes = ROW_BYTES + 2 * call.shape.text.length;
    if (this.#takenBytes + bytes <= MAXIMUM_BYTES_OF_VM && this.#budget.take(bytes)) {
      this.#takenBytes += bytes;
      return prepend(link, call.shape, call);
    }
    // The totals stay right. A link has few of these rows, because they differ only in their protocol and outcome.
    this.#onOverflow();
    let row = link.rows.get(undefined);
    const isAlike = ({ shape, outcome }: GuestCall) =>
      shape.protocol === call.shape.protocol && outcome === call.outcome;
    while (row !== undefined && !isAlike(row.example)) row = row.next;
    return row ?? prepend(link, undefined, call);
  }
}

function prepend({ rows }: Link, key: GuestCall["shape"] | undefined, example: GuestCall): Row {
  const row = { example, next: rows.get(key), durations: [], calls: 0, durationSumMs: 0, longestMs: 0 };
  rows.set(key, row);
  return row;
}

function hasSameResult(one: GuestCall, other: GuestCall): boolean {
  const isSame = one.outcome === other.outcome && one.status === other.status && one.errorType === other.errorType;
  return isSame && (one.connection === other.connection || serverNameOf(one) === serverNameOf(other));
}

function withoutShape(call: GuestCall) {
  const { side, peer, port, protocol, system, outcome } = factsOf(call);
  return { side, peer, port, protocol, system, outcome, operation: "", text: "", summary: "" };
}
