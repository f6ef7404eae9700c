/** Turns the frames of a log into entries that are safe to show, and decides which of them a filter selects. Pure. */
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { severityOfLine } from "./line-severity.ts";
import { contentOf, type LogFrame, MAXIMUM_CONTENT_BYTES } from "./log-frames.ts";
import { type LogEntry, type LogFilter, type LogRecord, logSeverities, NOTICE, type PresentVm } from "./log-query.ts";
import { withoutControls } from "./terminal-filter.ts";
import { MAIN_PROGRAM } from "../program-names.ts";

const hexId = z.string().check(z.regex(/^[\da-f]{0,32}$/));
const storedRecord = z.tuple([
  z.number(),
  z.enum(["", ...logSeverities]),
  z.string(),
  hexId,
  hexId,
  z.array(z.tuple([z.string(), z.string()])),
]);

/** systemd gives the output of services the same prefix, but adds `name[pid]:`. */
const KERNEL_LINE = /^\[ {0,8}\d{1,9}\.\d{6}\](?! (?!systemd)[\w.@-]{1,64}\[\d{1,9}\]: (?!segfault))/;
const KERNEL_PREFIX_BYTES = 128;
const BOOT_STATUS = /^(?:\[ {2}OK {2}\] | {9}(?:Starting|Stopping|Mounting|Unmounting|Expecting) )/;
/** These lines say why a program has ended. */
const KERNEL_ERROR = /Kernel panic|[Oo]ut of memory|segfault|traps: |BUG: |I\/O error|-fs error/;
const TRACE_ID = /trace[_.-]?id"?[=:] ?"?(?!0{32})([\da-f]{32})\b/i;

/** A guest with several programs begins each line like this: see `guest/agent/output.c`. Terminals do not show the mark. */
const PROGRAM_MARK = "\u001C";
const PROGRAM_PREFIX = new RegExp(`^${PROGRAM_MARK}([a-z0-9-]{1,32}) \\| `);

/** A page must have room for a line. */
export const LONGEST_LINE_BYTES = 256 * 1024;

/** Cuts the longest texts until the record fits into a frame. */
export function encodeRecord({ timeMs, severity, text, traceId, spanId, attributes }: LogRecord): string {
  for (let length = MAXIMUM_CONTENT_BYTES; ; length >>= 1) {
    const cut = (value: string): string => (value.length > length ? `${value.slice(0, length)}…` : value);
    const pairs = Object.entries(attributes).slice(0, length);
    const values = [Math.round(timeMs), severity, cut(text), traceId, spanId, pairs.map((pair) => pair.map(cut))];
    const encoded = JSON.stringify(values);
    if (Buffer.byteLength(encoded) <= MAXIMUM_CONTENT_BYTES) return encoded;
  }
}

/** Empty lines are left out. */
export function entriesOfFrame(frame: LogFrame, vm: PresentVm): readonly LogEntry[] {
  const content = contentOf(frame).toString();
  if (frame.kind === "record") return entriesOfRecord(content, vm);
  const entriesOf = (output: string): readonly LogEntry[] =>
    withoutControls(output)
      .split(/[\r\n]+/)
      .filter((line) => line.trim() !== "")
      .map((line) => entryOfLine(line, frame.timeMs, vm));
  if (!content.includes(PROGRAM_MARK)) return entriesOf(content);
  return content.split("\n").flatMap((line) => {
    const [prefix = "", program] = PROGRAM_PREFIX.exec(line) ?? [];
    return entriesOf(line.slice(prefix.length)).map((entry) => ({ ...entry, program }));
  });
}

/** Returns both frames as one if the later one continues a line that was long or slow. An empty frame ends a line. */
export function joinFrames(earlier: LogFrame, later: LogFrame): LogFrame | undefined {
  const isContinued =
    earlier.kind === "output" &&
    later.kind === "output" &&
    earlier.endOffset === later.offset &&
    later.endOffset - earlier.offset <= LONGEST_LINE_BYTES &&
    !endsLine(earlier.escaped.at(-1)) &&
    !endsLine(later.escaped[0]) &&
    // The kernel does not wait for the end of a prompt.
    !KERNEL_LINE.test(later.escaped.toString("latin1", 0, KERNEL_PREFIX_BYTES));
  return isContinued
    ? { ...later, offset: earlier.offset, escaped: Buffer.concat([earlier.escaped, later.escaped]) }
    : undefined;
}

function endsLine(byte: number | undefined): boolean {
  return byte === undefined || /[\r\n]/.test(String.fromCodePoint(byte));
}

export function noticeOfGap(bytes: number, timeMs: number, vm: PresentVm): LogEntry {
  const text = `${bytes} bytes of the log are no longer available`;
  return { ...entryOfLine(text, timeMs, vm), origin: NOTICE, severity: "warn" };
}

function entryOfLine(text: string, timeMs: number, { id, name, version }: PresentVm): LogEntry {
  const isKernel = KERNEL_LINE.test(text) || BOOT_STATUS.test(text);
  const origin = isKernel ? "kernel" : "output";
  const severity = !isKernel ? severityOfLine(text) : KERNEL_ERROR.test(text) ? "error" : "";
  const traceId = TRACE_ID.exec(text)?.[1]?.toLowerCase() ?? "";
  return { timeMs, vmId: id, vmName: name, version, origin, severity, text, traceId, spanId: "", attributes: {} };
}

function entriesOfRecord(content: string, { id, name, version }: PresentVm): readonly LogEntry[] {
  const record = matchJson(storedRecord, content);
  if (record === undefined) return [];
  const [timeMs, severity, body, traceId, spanId, pairs] = record;
  const clean = (text: string): string => withoutControls(text.toWellFormed()).replaceAll(/\r\n?/g, "\n").trimEnd();
  const attributes = Object.fromEntries(pairs.map(([key, value]) => [clean(key), clean(value)]));
  const text = clean(body);
  return [{ timeMs, vmId: id, vmName: name, version, origin: "otlp", severity, text, traceId, spanId, attributes }];
}

function programOf({ origin, program, attributes, vmName }: LogEntry): string | undefined {
  if (origin === "output") return program ?? MAIN_PROGRAM;
  const name = attributes["service.name"];
  return name === vmName ? MAIN_PROGRAM : name;
}

/** The search is for plain text, because a user's regular expression could take any time. */
export function matcherOf(filter: LogFilter): (entry: LogEntry) => boolean {
  const { sinceMs, untilMs, search, severity, traceId, origins, program } = filter;
  const wanted = search.toLowerCase();
  const isFoundIn = (text: string): boolean => wanted === "" || text.toLowerCase().includes(wanted);
  const rankOf = (word: string): number => logSeverities.findIndex((each) => each === word);
  const leastRank = rankOf(severity);
  return (entry) =>
    entry.timeMs >= sinceMs &&
    (untilMs === 0 || entry.timeMs <= untilMs) &&
    (origins.length > 0 ? origins.includes(entry.origin) : entry.origin !== "kernel" || entry.severity !== "") &&
    (program === undefined || program === programOf(entry)) &&
    rankOf(entry.severity || "info") >= leastRank &&
    (traceId === "" || entry.traceId === traceId || entry.text.includes(traceId)) &&
    (isFoundIn(entry.text) || Object.entries(entry.attributes).some((pair) => isFoundIn(pair.join("="))));
}
