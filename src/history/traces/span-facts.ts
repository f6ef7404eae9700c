/** Reads what the history must know about a span from its encoded form, without decoding the rest. Pure. */
import { harmless } from "#telemetry/guest/read-spans.ts";
import { fieldOf, smallIntegerOf } from "#telemetry/guest/group/served-request.ts";
import { WireReader } from "#telemetry/otlp/encode/wire-reader.ts";

export interface SpanFacts {
  /** Empty if the span is stored, because its block has the ID only once. */
  traceId: string;
  spanId: string;
  /** Empty for a root. */
  parentSpanId: string;
  name: string;
  isServer: boolean;
  startTimeMs: number;
  endTimeMs: number;
  isFailed: boolean;
  /** The traces of the boots and commands during which it began. */
  causes: string[];
  /** The span begins with its trace ID, and this is the length of that field. Otherwise, it is 0. */
  traceIdBytes: number;
}

/** Source: opentelemetry/proto/trace/v1. */
export const spanFields = {
  traceId: 1,
  spanId: 2,
  parentSpanId: 4,
  name: 5,
  kind: 6,
  start: 7,
  end: 8,
  attributes: 9,
  links: 13,
  status: 15,
} as const;
const LINK = { traceId: 1, attributes: 4 } as const;
const STATUS = { code: 3, error: 2 } as const;
const SERVER_KIND = 2;
const NAME_LENGTH = 256;
export const MAXIMUM_CAUSES = 4;
const RELATION = "blixard.link.relation";
const relationKeys = new Set([RELATION] as const);

/** Returns a reader whose current message is this span. */
export function readerAt(span: Uint8Array): WireReader {
  const reader = new WireReader(Buffer.from(span.buffer, span.byteOffset, span.length));
  reader.end = span.length;
  return reader;
}

export function readSpanFacts(at: WireReader): SpanFacts {
  const facts: SpanFacts = {
    traceId: "",
    spanId: "",
    parentSpanId: "",
    name: "",
    isServer: false,
    startTimeMs: 0,
    endTimeMs: 0,
    isFailed: false,
    causes: [],
    traceIdBytes: 0,
  };
  for (const span = at.message(); span.next();) {
    const { field } = span;
    if (field === spanFields.attributes) continue;
    if (field === spanFields.traceId) {
      facts.traceId = span.text("hex");
      if (span.tagStart === at.start) facts.traceIdBytes = span.end - at.start;
    } else if (field === spanFields.spanId) facts.spanId = span.text("hex");
    else if (field === spanFields.parentSpanId) facts.parentSpanId = span.text("hex").replace(/^0+$/, "");
    else if (field === spanFields.name) facts.name = harmless(span.text().slice(0, NAME_LENGTH));
    else if (field === spanFields.kind) facts.isServer = span.bytes[span.start] === SERVER_KIND;
    else if (field === spanFields.start) facts.startTimeMs = span.timeMs();
    else if (field === spanFields.end) facts.endTimeMs = span.timeMs();
    else if (field === spanFields.status) facts.isFailed = smallIntegerOf(fieldOf(span, STATUS.code)) === STATUS.error;
    else if (field === spanFields.links) facts.causes = withCause(facts.causes, span);
  }
  facts.endTimeMs = Math.max(facts.startTimeMs, facts.endTimeMs);
  return facts;
}

/** The node's own links are the last ones. */
function withCause(causes: string[], link: WireReader): string[] {
  const relation = readTexts(link, LINK.attributes, relationKeys)[RELATION];
  const traceId = fieldOf(link, LINK.traceId)?.text("hex") ?? "";
  const isCause = (relation === "boot" || relation === "command") && traceId !== "";
  return isCause ? [...causes, traceId].slice(-MAXIMUM_CAUSES) : causes;
}

/** Returns the attributes that have one of these keys and a text. @param field the number of the list in its message */
export function readTexts<Key extends string>(
  at: WireReader,
  field: number,
  keys: ReadonlySet<Key>,
): Partial<Record<Key, string>> {
  const texts: Partial<Record<Key, string>> = {};
  for (const attribute = at.message(); attribute.find(field);) {
    const key = fieldOf(attribute, 1)?.text("latin1") as Key;
    const value = keys.has(key) ? fieldOf(attribute, 2) : undefined;
    const text = value && fieldOf(value, 1)?.text();
    if (text !== undefined) texts[key] = harmless(text.slice(0, NAME_LENGTH));
  }
  return texts;
}
