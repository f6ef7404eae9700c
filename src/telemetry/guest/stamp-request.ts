/**
 * Copies a guest's export request field by field, with the node's statement of who sent it. Nothing is decoded into
 * objects, which would cost ten times as much. Pure, apart from the series that it admits.
 *
 * The copy is valid whatever the guest sent, because a Collector joins the requests of many VMs, and a backend refuses
 * them together. Unknown fields are left out: one of them could hide a second identity. Appending a resource would be
 * simpler, but backends disagree about which one counts.
 */
import { isUtf8 } from "node:buffer";
import { hash } from "node:crypto";
import { ScalarType } from "@bufbuild/protobuf";
import type { Steps } from "#base/turns.ts";
import type { SpanAttributes } from "#model/telemetry/recorded-span.ts";
import { type GuestCause, type GuestSignal, MAXIMUM_GUEST_REQUEST_BYTES } from "../guest-port.ts";
import { writeAttribute, writeAttributes } from "../otlp/encode/encode-common.ts";
import { writeLink } from "../otlp/encode/encode-spans.ts";
import { type FieldRule, type MessageRule, requestRules } from "../otlp/encode/message-rules.ts";
import { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { MalformedError, varintEnd, WireReader, wireTypes } from "../otlp/encode/wire-reader.ts";
import {
  isReservedAttribute,
  isReservedMetric,
  looseName,
  MAXIMUM_KEY_BYTES,
  mayBeReserved,
} from "./reserved-names.ts";

export interface Stamp {
  /** Added to every resource. All keys must be reserved. */
  readonly attributes: SpanAttributes;
  /** `service.instance.id` begins with it, and ends with the guest's own value. */
  readonly instance: string;
  /** The node's statement of a service's name, given the guest's. */
  readonly serviceName: (claimed: string) => string;
  /** The host's Unix time in ms. */
  readonly nowMs: number;
  readonly causes: readonly GuestCause[];
  /** Returns whether the VM may have this series. `weight` is the number of series that a backend makes of it. */
  readonly admitSeries: (key: string, weight: number) => boolean;
}

export type DropReason = "future" | "past" | "series_limit" | "reserved_name" | "invalid_id";

export interface StampedRequest {
  readonly bytes: Buffer;
  readonly items: number;
  readonly dropped: ReadonlyMap<DropReason, number>;
  readonly removedAttributes: number;
  /** The period from the first start to the last end of its spans. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

/** Too many items or resources, or too large with their stamps. */
export class TooLargeError extends Error {}

export const MAXIMUM_DEPTH = 32;
/** A few milliseconds of work at most. */
export const VALUES_PER_STEP = 2_048;
const MAXIMUM_ITEMS = 32_768;
/** Plain attributes do not count as messages. Each costs far more than its few bytes. */
const MAXIMUM_MESSAGES = 131_072;
/** Its series is found in one step. More than 20,000 buckets need. */
const MAXIMUM_POINT_BYTES = 512 * 1024;
const MAXIMUM_RESOURCES = 4_096;
const MAXIMUM_OUTPUT_BYTES = 2 * MAXIMUM_GUEST_REQUEST_BYTES;
const MAXIMUM_NAME_LENGTH = 255;
const MAXIMUM_LINKS = 4;
/**
 * Prometheus refuses a whole request for one point that is 11 minutes ahead or 65 behind. A point that is less far ahead
 * blocks its series once the clock is corrected.
 */
const POINT_FUTURE_MS = 60_000;
const POINT_PAST_MS = 50 * 60_000;
/** Spans and log records block nothing, so a guest with a wrong time zone keeps them. */
const FUTURE_MS = 24 * 3_600_000;

/** Its buffer grows only once. Undefined while a request uses it. */
let spareWriter: ProtobufWriter | undefined;

/** @throws MalformedError, TooLargeError */
export function* stampRequest(signal: GuestSignal, bytes: Buffer, stamp: Stamp): Steps<StampedRequest> {
  const writer = spareWriter ?? new ProtobufWriter();
  spareWriter = undefined;
  const copy = new RequestCopy(writer, stamp, signal === "metrics");
  yield* copy.walk({ rule: requestRules[signal], reader: new WireReader(bytes), depth: 0, seenBits: 0 });
  const { items, dropped, removedAttributes, startTimeMs, endTimeMs } = copy;
  spareWriter = writer;
  return { bytes: writer.take(), items, dropped, removedAttributes, startTimeMs, endTimeMs };
}

/** Tracks how far the fields of one message have been copied. */
interface Walk {
  readonly rule: MessageRule;
  readonly reader: WireReader;
  readonly depth: number;
  /** Has a bit for each field that was seen and may occur only once. */
  seenBits: number;
}

interface OpenMessage extends Walk {
  /** The reader of its parent, which stays at this message. */
  readonly at: WireReader;
  readonly mark: number;
  readonly lengthBefore: number;
  readonly itemsBefore: number;
}

class RequestCopy {
  items = 0;
  readonly dropped = new Map<DropReason, number>();
  removedAttributes = 0;
  startTimeMs = Infinity;
  endTimeMs = -Infinity;
  readonly #writer: ProtobufWriter;
  readonly #stamp: Stamp;
  readonly #isMetrics: boolean;
  #seenItems = 0;
  #resources = 0;
  #messages = 0;
  #values = 0;
  /** The series of the current point shares these parts with other series. */
  readonly #series = { resource: "", scope: "", metric: "", isReserved: false };

  constructor(writer: ProtobufWriter, stamp: Stamp, isMetrics: boolean) {
    this.#writer = writer;
    this.#stamp = stamp;
    this.#isMetrics = isMetrics;
  }

  /** Copies all fields of a message. It has a stack of its own, because a generator for each message is slow. */
  *walk(first: Walk): Steps<void> {
    const open: OpenMessage[] = [];
    for (;;) {
      const current = open.at(-1) ?? first;
      const next = this.#copyPlainFields(current);
      if (next === "pause") yield;
      else if (next === "end") {
        const ended = open.pop();
        if (ended === undefined) return;
        this.#close(ended);
      } else {
        const opened = this.#open(next, current.reader, current.depth + 1);
        if (opened === undefined) continue;
        if (next.role === "resourceGroup") yield* this.#resource(next, current.reader.message(), opened.depth);
        open.push(opened);
      }
    }
  }

  /** Goes on to the next message that must be opened. */
  #copyPlainFields(walk: Walk): MessageRule | "pause" | "end" {
    const { rule, reader } = walk;
    // Fields that stay as they are, one after the other, are copied together.
    let keptStart = reader.end;
    while (++this.#values % VALUES_PER_STEP !== 0 && reader.next()) {
      const field = rule.fields[reader.field];
      const isSkipped = field === undefined || field.message?.role === "resource";
      if (!isSkipped) {
        // Protobuf allows this, but no encoder does it, and decoders keep different ones.
        if ((walk.seenBits & field.bit) !== 0) throw new MalformedError(`${field.name} is there twice`);
        walk.seenBits |= field.bit;
        checkValue(field, reader);
        if (field.message === undefined || (field.message.role === "attribute" && isPlainAttribute(reader))) continue;
      }
      this.#writer.copy(reader.bytes, keptStart, reader.tagStart);
      keptStart = reader.end;
      if (!isSkipped && field.message !== undefined) return field.message;
    }
    this.#writer.copy(reader.bytes, keptStart, reader.end);
    return this.#values % VALUES_PER_STEP === 0 ? "pause" : "end";
  }

  /** Undefined: the message is left out. */
  #open(rule: MessageRule, at: WireReader, depth: number): OpenMessage | undefined {
    if (depth > MAXIMUM_DEPTH) throw new MalformedError("its values are nested too deeply");
    this.#countMessage();
    if (rule.role === "point" && at.end - at.start > MAXIMUM_POINT_BYTES)
      throw new TooLargeError("a point has over 512 KiB");
    if (rule.role === "attribute" && isReservedAttribute(at.message(), this.#isMetrics)) {
      this.removedAttributes++;
      return undefined;
    }
    if (this.#isMetrics && (rule.role === "scopeGroup" || rule.role === "metric")) this.#beginSeries(rule, at);
    const lengthBefore = this.#writer.length;
    const mark = this.#writer.begin(at.field);
    return { rule, reader: at.message(), depth, seenBits: 0, at, mark, lengthBefore, itemsBefore: this.items };
  }

  #close({ rule, at, mark, lengthBefore, itemsBefore }: OpenMessage): void {
    if (rule.isItem) this.#endItem(rule, at.message());
    if ((rule.isGroup || rule.isItem) && this.items === itemsBefore) this.#writer.truncate(lengthBefore);
    else this.#writer.end(mark);
  }

  #countMessage(): void {
    if (++this.#messages > MAXIMUM_MESSAGES) throw new TooLargeError("it has too many values");
  }

  /** @param rule of a scope or a metric */
  #beginSeries(rule: MessageRule, at: WireReader): void {
    const first = at.message();
    const isThere = first.find(1);
    if (rule.role === "scopeGroup") {
      this.#series.scope = digestOf(this.#series.resource + (isThere ? first.text("latin1") : ""));
    } else {
      const name = isThere ? first.text() : "";
      this.#series.metric = digestOf(this.#series.scope + name);
      this.#series.isReserved = isReservedMetric(name);
    }
  }

  /** Writes one resource, also if the group has none or several. */
  *#resource(rule: MessageRule, group: WireReader, depth: number): Steps<void> {
    const writer = this.#writer;
    if (++this.#resources > MAXIMUM_RESOURCES) throw new TooLargeError(`it has over ${MAXIMUM_RESOURCES} resources`);
    const resourceField = rule.fields[1];
    const attributeField = resourceField?.message?.fields[1];
    if (resourceField === undefined || attributeField?.message === undefined) throw new Error("OTLP has resources");
    const mark = writer.begin(1);
    let service = "";
    let instance = "";
    let content = "";
    while (group.find(1)) {
      checkValue(resourceField, group);
      this.#countMessage();
      if (this.#isMetrics) content += group.text("latin1");
      for (const attribute = group.message(); attribute.find(1);) {
        if (++this.#values % VALUES_PER_STEP === 0) yield;
        checkValue(attributeField, attribute);
        this.#countMessage();
        const [key, value] = textsOf(attribute);
        if (key === "service.name") service ||= value;
        else if (key === "service.instance.id") instance ||= value;
        // Many SDKs detect these, so it is not worth counting that they are replaced.
        else if (key === "host.name" || key === "host.id") continue;
        else if (key.length > MAXIMUM_KEY_BYTES || looseName(key) === "service_name") this.removedAttributes++;
        else {
          const opened = this.#open(attributeField.message, attribute, depth + 2);
          if (opened === undefined) continue;
          yield* this.walk(opened);
          this.#close(opened);
        }
      }
    }
    const stamp = this.#stamp;
    writeAttribute(writer, 1, "service.name", stamp.serviceName(service));
    writeAttribute(
      writer,
      1,
      "service.instance.id",
      instance === "" ? stamp.instance : `${stamp.instance}/${instance}`,
    );
    writeAttributes(writer, 1, stamp.attributes);
    writer.end(mark);
    if (this.#isMetrics) this.#series.resource = digestOf(stamp.instance + content);
  }

  /** The item has been copied, so it is valid. */
  #endItem(rule: MessageRule, item: WireReader): void {
    if (++this.#seenItems > MAXIMUM_ITEMS) throw new TooLargeError(`it has over ${MAXIMUM_ITEMS} items`);
    if (this.#writer.length > MAXIMUM_OUTPUT_BYTES) throw new TooLargeError("it is too large with the VM's attributes");
    const reason =
      rule.role === "span"
        ? this.#endSpan(item)
        : rule.role === "log"
          ? this.#endLog(item)
          : this.#endPoint(rule, item);
    if (reason === undefined) this.items++;
    else this.dropped.set(reason, (this.dropped.get(reason) ?? 0) + 1);
  }

  #endSpan(span: WireReader): DropReason | undefined {
    let ids = 0;
    let isRoot = true;
    let startTimeMs = 0;
    let endTimeMs = 0;
    while (span.next()) {
      if (span.field === 1 || span.field === 2) ids += isId(span, span.field === 1 ? 16 : 8) ? 1 : 0;
      else if (span.field === 7) startTimeMs = span.timeMs();
      else if (span.field === 8) endTimeMs = span.timeMs();
      else if (span.field === 4) {
        if (!fitsId(span, 8)) return "invalid_id";
        isRoot = !isId(span, 8);
      } else if (span.field === 13 && !hasFittingIds(span.message(), 1, 2)) return "invalid_id";
    }
    if (ids !== 2) return "invalid_id";
    if (Math.max(startTimeMs, endTimeMs) > this.#stamp.nowMs + FUTURE_MS) return "future";
    this.startTimeMs = Math.min(this.startTimeMs, startTimeMs);
    this.endTimeMs = Math.max(this.endTimeMs, endTimeMs);
    if (isRoot) this.#link(startTimeMs);
    return undefined;
  }

  /** No SDK reads TRACEPARENT by itself. Of many commands, the latest ones are the most likely causes. */
  #link(timeMs: number): void {
    const causes = this.#stamp.causes.filter(
      ({ startTimeMs, endTimeMs }) => startTimeMs <= timeMs && timeMs <= endTimeMs,
    );
    for (const { relation, context } of causes.slice(-MAXIMUM_LINKS)) {
      writeLink(this.#writer, 13, { ...context, attributes: { "blixard.link.relation": relation } });
    }
  }

  #endLog(record: WireReader): DropReason | undefined {
    while (record.next()) {
      const isTime = record.field === 1 || record.field === 11;
      if (isTime && record.timeMs() > this.#stamp.nowMs + FUTURE_MS) return "future";
      if ((record.field === 9 && !fitsId(record, 16)) || (record.field === 10 && !fitsId(record, 8)))
        return "invalid_id";
    }
    return undefined;
  }

  #endPoint(rule: MessageRule, point: WireReader): DropReason | undefined {
    if (this.#series.isReserved) return "reserved_name";
    let timeMs = 0;
    let key = this.#series.metric;
    let weight = 1;
    while (point.next()) {
      switch (rule.fields[point.field]?.name) {
        case "time_unix_nano":
          timeMs = point.timeMs();
          break;
        case "attributes":
          key += point.text("latin1");
          break;
        // Each bound and each quantile is the value of a label.
        case "explicit_bounds":
          key += point.text("latin1");
          weight += (point.end - point.start) / 8;
          break;
        case "quantile_values": {
          const quantile = point.message();
          if (quantile.find(1)) key += quantile.text("latin1");
          weight++;
          break;
        }
        case "exemplars":
          if (!hasFittingIds(point.message(), 5, 4)) return "invalid_id";
          break;
        default:
      }
    }
    if (timeMs > this.#stamp.nowMs + POINT_FUTURE_MS) return "future";
    if (timeMs < this.#stamp.nowMs - POINT_PAST_MS) return "past";
    return this.#stamp.admitSeries(digestOf(key), weight) ? undefined : "series_limit";
  }
}

/** @throws MalformedError if a decoder would refuse the current value */
function checkValue(field: FieldRule, reader: WireReader): void {
  const { bytes, start, end, wireType } = reader;
  if (wireType === field.wireType) {
    if (field.scalar !== ScalarType.STRING || isAscii(bytes, start, end) || isUtf8(reader.value())) return;
    throw new MalformedError(`${field.name} is not UTF-8`);
  }
  const isPacked = field.isRepeated && wireType === wireTypes.delimited;
  if (isPacked && field.wireType === wireTypes.fixed64 && (end - start) % 8 === 0) return;
  if (!isPacked || field.wireType !== wireTypes.varint) throw new MalformedError(`${field.name} has the wrong type`);
  for (let at = start; at < end;) at = varintEnd(bytes, at, end);
}

/**
 * Most of a request is attributes with a short key and a short text or integer. This recognizes them without a walk:
 *
 *   0a length key · 12 length · (0a length text │ 18 integer)
 */
function isPlainAttribute({ bytes, start, end }: WireReader): boolean {
  const value = start + 2 + (bytes[start + 1] ?? 0);
  if (end - start >= 0x80 || value + 4 > end || bytes[start] !== 0x0a || mayBeReserved(bytes, start + 2)) return false;
  if (bytes[value] !== 0x12 || bytes[value + 1] !== end - value - 2) return false;
  if (bytes[value + 2] === 0x0a) return bytes[value + 3] === end - value - 4 && isAscii(bytes, start, end);
  return bytes[value + 2] === 0x18 && isAscii(bytes, start, value) && varintEnd(bytes, value + 3, end) === end;
}

/** For short texts, this is faster than a call of `isUtf8`. */
function isAscii(bytes: Buffer, start: number, end: number): boolean {
  let bits = 0;
  for (let at = start; at < end; at++) bits |= bytes[at] ?? 0;
  return bits < 0x80;
}

/** The key of the current `KeyValue`, and the beginning of its value if that is a text. */
export function textsOf(attribute: WireReader): readonly [key: string, value: string] {
  const key = attribute.message();
  const value = attribute.message();
  const text = value.find(2) ? value.message() : undefined;
  return [key.find(1) ? key.text() : "", text?.find(1) === true ? text.text().slice(0, MAXIMUM_NAME_LENGTH) : ""];
}

/** An ID may be empty. With any other length, the Collector refuses the whole request. */
function fitsId({ start, end }: WireReader, length: number): boolean {
  return end === start || end - start === length;
}

function isId({ bytes, start, end }: WireReader, length: number): boolean {
  if (end - start !== length) return false;
  for (let at = start; at < end; at++) if (bytes[at] !== 0) return true;
  return false;
}

function hasFittingIds(reader: WireReader, traceField: number, spanField: number): boolean {
  while (reader.next()) {
    if (reader.field === traceField && !fitsId(reader, 16)) return false;
    if (reader.field === spanField && !fitsId(reader, 8)) return false;
  }
  return true;
}

/** With a simpler hash, a guest could choose many series that count as one. */
function digestOf(text: string): string {
  return hash("sha256", text, "base64");
}
