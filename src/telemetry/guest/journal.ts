/**
 * Turns the output of `journalctl -o export` into export requests. Pure. Source: systemd, "Journal Export Formats".
 *
 * A field is `NAME=value` on a line, or its name on a line, a 64-bit length, its bytes and a line break. An empty line
 * ends an entry. `-o json` would be simpler to read, but it leaves out long messages.
 */
import type { SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import { writeAnyValue, writeAttributes } from "../otlp/encode/encode-common.ts";
import type { EncodedRequest } from "../otlp/encode/encoded-request.ts";
import type { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { RequestQueue } from "../otlp/request-queue.ts";

export type JournalEntry = ReadonlyMap<string, string>;

/** The rest of a value, such as a core dump, is skipped. */
const MAXIMUM_VALUE_BYTES = 64 * 1024;
const NEWLINE = 0x0a;
const LENGTH_BYTES = 8;

const attributeOfField = {
  _PID: "process.pid",
  _COMM: "process.executable.name",
  _SYSTEMD_UNIT: "systemd.unit.name",
  CODE_FILE: "code.file.path",
  CODE_LINE: "code.line.number",
  CODE_FUNC: "code.function.name",
} as const;
const NUMBERS = new Set(["_PID", "CODE_LINE"]);
const FIELDS = new Set([
  ...["__CURSOR", "__REALTIME_TIMESTAMP", "MESSAGE", "PRIORITY", "SYSLOG_IDENTIFIER", "TRACE_ID", "SPAN_ID"],
  ...Object.keys(attributeOfField),
]);

/**
 * The severities by syslog's priority. Source: OpenTelemetry's logs data model, "Appendix B: SeverityNumber example
 * mappings".
 */
const severities = [
  [21, "EMERGENCY"],
  [19, "ALERT"],
  [18, "CRITICAL"],
  [17, "ERROR"],
  [13, "WARN"],
  [10, "NOTICE"],
  [9, "INFO"],
  [5, "DEBUG"],
] as const;

/** Returns a function that takes the next bytes, and returns the entries that they complete. */
export function createJournalParser(): (data: Uint8Array) => JournalEntry[] {
  let entry = new Map<string, string>();
  let parts: Buffer[] = [];
  let keptBytes = 0;
  /** The name of a field with a length. */
  let name = "";
  let expected: "line" | "length" | "value" = "line";
  let missingBytes = 0;

  function keep(bytes: Buffer): void {
    const part = bytes.subarray(0, MAXIMUM_VALUE_BYTES - keptBytes);
    if (part.length > 0) parts.push(Buffer.from(part));
    keptBytes += part.length;
  }

  function take(): Buffer {
    const bytes = Buffer.concat(parts);
    parts = [];
    keptBytes = 0;
    return bytes;
  }

  function set(field: string, value: string): void {
    if (FIELDS.has(field)) entry.getOrInsert(field, value);
  }

  function endLine(line: string, entries: JournalEntry[]): void {
    const equals = line.indexOf("=");
    if (equals !== -1) return set(line.slice(0, equals), line.slice(equals + 1));
    if (line !== "") {
      name = line;
      expected = "length";
      missingBytes = LENGTH_BYTES;
    } else if (entry.size > 0) {
      entries.push(entry);
      entry = new Map();
    }
  }

  function endBytes(bytes: Buffer): void {
    if (expected === "length") {
      // The value comes with its line break.
      expected = "value";
      missingBytes = Number(bytes.readBigUInt64LE()) + 1;
    } else {
      set(name, bytes.toString("utf8", 0, bytes.length - 1));
      expected = "line";
    }
  }

  return (data) => {
    const bytes = Buffer.from(data.buffer, data.byteOffset, data.length);
    const entries: JournalEntry[] = [];
    for (let at = 0; at < bytes.length;) {
      if (expected === "line") {
        const end = bytes.indexOf(NEWLINE, at);
        keep(bytes.subarray(at, end === -1 ? undefined : end));
        if (end === -1) break;
        at = end + 1;
        endLine(take().toString(), entries);
      } else {
        const part = bytes.subarray(at, Math.min(bytes.length, at + missingBytes));
        keep(part);
        at += part.length;
        missingBytes -= part.length;
        if (missingBytes === 0) endBytes(take());
      }
    }
    return entries;
  };
}

/**
 * Returns the entries before the first missing one. journald numbers its entries across all files, and a cursor has that
 * number. systemd does not promise the form of a cursor, so one without a number shows no gap.
 * @param last the entry before these
 */
export function untilGap(entries: readonly JournalEntry[], last: JournalEntry | undefined): readonly JournalEntry[] {
  const numberOf = (entry: JournalEntry | undefined): number =>
    Number.parseInt(/;i=(\w+)/.exec(entry?.get("__CURSOR") ?? "")?.[1] ?? "", 16);
  const gap = entries.findIndex((entry, index) => numberOf(entry) > numberOf(entries[index - 1] ?? last) + 1);
  return gap === -1 ? entries : entries.slice(0, gap);
}

/** Each program is a service. The requests are not stamped yet. */
export function encodeJournal(entries: readonly JournalEntry[], scope: SpanScope, nowMs: number): EncodedRequest[] {
  const resources = new Map<string, SpanResource>();
  const queue = new RequestQueue<JournalEntry>({
    originOf: (entry) => ({
      scope,
      resource: resources.getOrInsertComputed(serviceOf(entry), (name) => ({ attributes: { "service.name": name } })),
    }),
    write: (writer, field, entry) => writeEntry(writer, field, entry, nowMs),
  });
  for (const own of Map.groupBy(entries, serviceOf).values()) for (const entry of own) queue.add(entry);
  const requests: EncodedRequest[] = [];
  for (let request = queue.take(); request !== undefined; request = queue.take()) requests.push(request);
  return requests;
}

function serviceOf(entry: JournalEntry): string {
  return entry.get("SYSLOG_IDENTIFIER") ?? entry.get("_COMM") ?? "journal";
}

/** Field numbers: opentelemetry/proto/logs/v1. */
function writeEntry(writer: ProtobufWriter, field: number, entry: JournalEntry, nowMs: number): void {
  const matching = (name: string, pattern: RegExp): string | undefined => pattern.exec(entry.get(name) ?? "")?.[0];
  const mark = writer.begin(field);
  const microseconds = matching("__REALTIME_TIMESTAMP", /^\d{1,16}$/);
  if (microseconds !== undefined) writer.fixed64(1, BigInt(microseconds) * 1000n);
  const severity = severities[Number(entry.get("PRIORITY"))];
  if (severity !== undefined) {
    writer.uint(2, severity[0]);
    writer.string(3, severity[1]);
  }
  writeAnyValue(writer, 5, entry.get("MESSAGE") ?? "");
  for (const [name, key] of Object.entries(attributeOfField)) {
    const value = NUMBERS.has(name) ? matching(name, /^\d{1,10}$/) : entry.get(name);
    if (value !== undefined) writeAttributes(writer, 6, { [key]: NUMBERS.has(name) ? Number(value) : value });
  }
  const traceId = matching("TRACE_ID", /^[0-9a-f]{32}$/);
  const spanId = matching("SPAN_ID", /^[0-9a-f]{16}$/);
  if (traceId !== undefined) writer.hex(9, traceId);
  if (traceId !== undefined && spanId !== undefined) writer.hex(10, spanId);
  writer.integer64(11, nowMs * 1e6);
  writer.end(mark);
}
