/** Everything that has happened in a run, as lines of text. Two runs of one seed have the same digest. */
import { createHash } from "node:crypto";
import type { Scheduler } from "./scheduler.ts";

/** `detail`: what guests write, and what daemons log. */
export type EventKind = "call" | "fault" | "state" | "detail" | "violation";

export interface Violation {
  readonly message: string;
  /** The lines of the history that contain one of these names explain it. */
  readonly subjects: readonly string[];
}

export interface History {
  readonly violations: readonly Violation[];
  /** Resolves at the first violation. */
  readonly violated: Promise<void>;
  record(kind: EventKind, text: string): void;
  /** The system has broken a promise. */
  violate(message: string, ...subjects: readonly string[]): void;
  digest(): string;
  /** The faults and the events of its subjects that led to the first violation. */
  explain(): readonly string[];
}

const SHORT_HISTORY_LINES = 40;
const UUID_TAIL = /(?<=\b[0-9a-f]{8})-[0-9a-f-]{27}\b/g;

/** @param onLine gets each line at once */
export function createHistory(scheduler: Scheduler, onLine?: (line: string) => void): History {
  const events: { readonly timeMs: number; readonly kind: EventKind; readonly text: string }[] = [];
  const violations: Violation[] = [];
  const violated = Promise.withResolvers<void>();
  const format = ({ timeMs, kind, text }: (typeof events)[number]): string =>
    `${(timeMs / 1000).toFixed(3).padStart(9)} ${kind.padEnd(6)} ${text.replaceAll(UUID_TAIL, "")}`;

  function record(kind: EventKind, text: string): void {
    const event = { timeMs: scheduler.nowMs, kind, text };
    events.push(event);
    onLine?.(format(event));
  }

  return {
    violations,
    violated: violated.promise,
    record,
    violate(message, ...subjects) {
      violations.push({ message: message.replaceAll(UUID_TAIL, ""), subjects });
      record("violation", message);
      violated.resolve();
    },
    digest() {
      const hash = createHash("sha256");
      for (const { timeMs, text } of events) hash.update(`${timeMs} ${text}\n`);
      return hash.digest("hex").slice(0, 16);
    },
    explain() {
      const subjects = violations[0]?.subjects ?? [];
      const isRelevant = ({ kind, text }: (typeof events)[number]): boolean =>
        kind === "fault" || (kind !== "detail" && subjects.some((subject) => text.includes(subject)));
      const end = events.findIndex(({ kind }) => kind === "violation");
      return [
        ...events.slice(0, end).filter(isRelevant).slice(-SHORT_HISTORY_LINES),
        ...events.slice(end, end + 1),
      ].map(format);
    },
  };
}
