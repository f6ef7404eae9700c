/**
 * Copies a guest's export request field by field, with the node's statement of who sent it. Nothing is decoded into
 * objects, which would cost ten times as much. Pure, apart from the series that it admits.
 *
 * The copy is valid whatever the guest sent, because a Collector joins the requests of many VMs, and a backend refuses
 * them together. Unknown fields are left out: one of them could hide a second identity. Appending a resource would be
 * simpler, but backends disagree about which one counts.
 *
 * SDKs do not repeat a request that was refused. So text is repaired, and any other fault costs only the part that has it.
 */
import { ScalarType } from "@bufbuild/protobuf";
import type { Steps } from "#base/turns.ts";
import type { SpanAttributes } from "#model/telemetry/recorded-span.ts";
import { type GuestSignal, MAXIMUM_GUEST_REQUEST_BYTES } from "../guest-port.ts";
import { writeAttribute, writeAttributes } from "../otlp/encode/encode-common.ts";
import { type MessageRule, requestRules } from "../otlp/encode/message-rules.ts";
import { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { MalformedError, WireReader, wireTypes } from "../otlp/encode/wire-reader.ts";
import { ItemChecks, type ItemContext, type ItemFault } from "./item-checks.ts";
import { forwardedKey, labelOf, mayBeReserved } from "./reserved-names.ts";
import { checkType, isPlainAttribute, isValidText, shortDigestOf, textsOf, withDigest } from "./wire-values.ts";

export interface Stamp extends ItemContext {
  /** Added to every resource. All keys must be reserved. */
  readonly attributes: SpanAttributes;
  /** `service.instance.id` begins with it, and ends with the guest's own value or a digest of its resource. */
  readonly instance: string;
  /** The node's statement of a service's name, given the guest's. */
  readonly serviceName: (claimed: string) => string;
  /** A resource that names no version gets this one. */
  readonly serviceVersion?: string | undefined;
}

export type DropReason = ItemFault | "malformed" | "too_large";

export interface StampedRequest {
  readonly bytes: Buffer;
  readonly items: number;
  readonly dropped: ReadonlyMap<DropReason, number>;
  /** These attributes of resources, scopes and metrics were malformed or too large. */
  readonly removedAttributes: number;
  /** Describes the first part that was malformed or too large. */
  readonly firstFault: string | undefined;
  readonly hasDeltas: boolean;
  /** The period from the first start to the last end of its spans. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

/** Too many items or resources, or too large with their stamps. */
export class TooLargeError extends Error {}

/** Only one part of the request is beyond a limit. */
class PartTooLargeError extends Error {}

export const MAXIMUM_DEPTH = 32;
/** A few milliseconds of work at most. */
export const VALUES_PER_STEP = 2_048;
const MAXIMUM_ITEMS = 32_768;
/** Plain attributes do not count as messages. Each costs far more than its few bytes. */
const MAXIMUM_MESSAGES = 131_072;
const MAXIMUM_ITEM_MESSAGES = MAXIMUM_MESSAGES / 2;
/** This limits the lists whose attributes are compared in one step. SDKs allow 128 by default. */
const MAXIMUM_ATTRIBUTES = 1_024;
/** Its series is found in one step. More than 20,000 buckets need. */
const MAXIMUM_POINT_BYTES = 512 * 1024;
const MAXIMUM_RESOURCES = 4_096;
const MAXIMUM_OUTPUT_BYTES = 2 * MAXIMUM_GUEST_REQUEST_BYTES;
const MAP_FIELD = 6;

/** Its buffer grows only once. Undefined while a request uses it. */
let spareWriter: ProtobufWriter | undefined;

/** @throws MalformedError, TooLargeError */
export function* stampRequest(signal: GuestSignal, bytes: Buffer, stamp: Stamp): Steps<StampedRequest> {
  const writer = spareWriter ?? new ProtobufWriter();
  spareWriter = undefined;
  const copy = new RequestCopy(writer, stamp, signal === "metrics");
  const at = new WireReader(bytes);
  at.end = bytes.length;
  yield* copy.walk({ rule: requestRules[signal], at, reader: at.message(), depth: 0, seenBits: 0 });
  const { items, dropped, removedAttributes, firstFault } = copy;
  const { startTimeMs, endTimeMs, hasDeltas } = copy.checks;
  spareWriter = writer;
  return { bytes: writer.take(), items, dropped, removedAttributes, firstFault, hasDeltas, startTimeMs, endTimeMs };
}

/** Tracks how far the fields of one message have been copied. */
interface Walk {
  readonly rule: MessageRule;
  /** The reader of its parent, which stays at this message. */
  readonly at: WireReader;
  reader: WireReader;
  readonly depth: number;
  /** Has a bit for each field that was seen and may occur only once. */
  seenBits: number;
  /** It is an attribute whose new key has been written. */
  isRenamed?: boolean;
  /** The keys of its attributes. They are read when one of them is reserved. */
  labels?: Set<string>;
}

interface OpenMessage extends Walk {
  readonly mark: number;
  readonly lengthBefore: number;
  readonly itemsBefore: number;
  readonly seenItemsBefore: number;
  readonly messagesBefore: number;
}

class RequestCopy {
  items = 0;
  readonly dropped = new Map<DropReason, number>();
  removedAttributes = 0;
  firstFault: string | undefined;
  readonly checks: ItemChecks;
  readonly #writer: ProtobufWriter;
  readonly #stamp: Stamp;
  readonly #isMetrics: boolean;
  #seenItems = 0;
  #resources = 0;
  #messages = 0;
  #values = 0;
  /** The item that is being copied. */
  #item: OpenMessage | undefined;

  constructor(writer: ProtobufWriter, stamp: Stamp, isMetrics: boolean) {
    this.checks = new ItemChecks(writer, stamp);
    this.#writer = writer;
    this.#stamp = stamp;
    this.#isMetrics = isMetrics;
  }

  /** Copies all fields of a message. It has a stack of its own, because a generator for each message is slow. */
  *walk(first: Walk): Steps<void> {
    const open: OpenMessage[] = [];
    for (;;) {
      const last = open.at(-1);
      const current = last ?? first;
      try {
        const next = this.#copyPlainFields(current);
        if (next === "pause") yield;
        else if (next === "end") {
          if (last === undefined) return;
          this.#close(last);
          open.pop();
        } else {
          const opened = this.#open(next, current);
          open.push(opened);
          this.#begin(opened, current);
          if (next.role === "resourceGroup") yield* this.#resource(opened);
        }
      } catch (error) {
        this.#leaveOutPart(open, error);
        yield;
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
      const isWritten = reader.field === 1 && (rule.role === "resourceGroup" || walk.isRenamed === true);
      const isSkipped = field === undefined || isWritten;
      if (!isSkipped) {
        // Protobuf allows this, but no encoder does it, and decoders keep different ones.
        if ((walk.seenBits & field.bit) !== 0) throw new MalformedError(`${field.name} is there twice`);
        walk.seenBits |= field.bit;
        checkType(field, reader);
        if (field.message === undefined && (field.scalar !== ScalarType.STRING || isValidText(reader))) continue;
        if (field.message?.role === "attribute" && isPlainAttribute(reader)) continue;
      }
      this.#writer.copy(reader.bytes, keptStart, reader.tagStart);
      keptStart = reader.end;
      if (isSkipped) continue;
      if (field.message !== undefined) return field.message;
      this.#writer.string(field.number, this.#repairedText(reader));
    }
    this.#writer.copy(reader.bytes, keptStart, reader.end);
    return this.#values % VALUES_PER_STEP === 0 ? "pause" : "end";
  }

  /** Bytes that are not UTF-8 become U+FFFD. In metrics, that alone could make one series of two. */
  #repairedText(reader: WireReader): string {
    return this.#isMetrics && !isValidText(reader) ? withDigest(reader.text(), reader.value()) : reader.text();
  }

  #open(rule: MessageRule, { reader: at, depth }: Walk): OpenMessage {
    return {
      rule,
      at,
      reader: at.message(),
      depth: depth + 1,
      seenBits: 0,
      isRenamed: false,
      lengthBefore: this.#writer.length,
      mark: this.#writer.begin(at.field),
      itemsBefore: this.items,
      seenItemsBefore: this.#seenItems,
      messagesBefore: this.#messages,
    };
  }

  #begin(message: OpenMessage, parent: Walk): void {
    const { rule, at, depth } = message;
    if (rule.isItem) this.#item = message;
    this.#countMessage();
    if (depth > MAXIMUM_DEPTH) throw new PartTooLargeError("values are nested too deeply");
    if (rule.role === "point" && at.end - at.start > MAXIMUM_POINT_BYTES)
      throw new PartTooLargeError("a point has over 512 KiB");
    if (rule.role === "attribute") this.#renameIfReserved(message, parent);
    if (this.#isMetrics && (rule.role === "scopeGroup" || rule.role === "metric")) this.checks.beginSeries(rule, at);
  }

  #close({ rule, at, mark, lengthBefore, itemsBefore }: OpenMessage): void {
    if (rule.isItem) {
      const { length } = this.#writer;
      if (length - lengthBefore > MAXIMUM_GUEST_REQUEST_BYTES)
        throw new PartTooLargeError("an item has over 4 MiB after its repair");
      if (length > MAXIMUM_OUTPUT_BYTES) throw new TooLargeError("it is too large with the VM's attributes");
      this.#countItems(1, this.checks.endItem(rule, at));
      this.#item = undefined;
    }
    if ((rule.isGroup || rule.isItem) && this.items === itemsBefore) this.#writer.truncate(lengthBefore);
    else this.#writer.end(mark);
  }

  /**
   * Takes back the item that has a fault. Outside of items, it takes back the attribute, or else the innermost group.
   * @throws the error, if it is about the whole request
   */
  #leaveOutPart(open: OpenMessage[], error: unknown): void {
    const part =
      this.#item ?? open.find(({ rule }) => rule.role === "attribute") ?? open.findLast(({ rule }) => rule.isGroup);
    if (part === undefined || !(error instanceof MalformedError || error instanceof PartTooLargeError)) throw error;
    open.length = open.indexOf(part);
    this.#writer.truncate(part.lengthBefore);
    this.#item = undefined;
    this.firstFault ??= error.message;
    if (part.rule.role === "attribute") return void this.removedAttributes++;
    if (part.rule.isItem) this.#messages = part.messagesBefore;
    this.#seenItems -= this.items - part.itemsBefore;
    this.items = part.itemsBefore;
    const droppedBefore = this.#seenItems - part.seenItemsBefore;
    const count = Math.max(1, this.#itemsIn(part.rule, part.at) - droppedBefore);
    this.#countItems(count, error instanceof MalformedError ? "malformed" : "too_large");
  }

  /** @throws MalformedError if the items cannot be told apart */
  #itemsIn(rule: MessageRule | undefined, at: WireReader): number {
    if (rule?.isItem === true) return 1;
    if (rule?.isGroup !== true || at.wireType !== wireTypes.delimited) return 0;
    this.#countMessage();
    let count = 0;
    for (const child = at.message(); child.next();) count += this.#itemsIn(rule.fields[child.field]?.message, child);
    return count;
  }

  /** @param reason undefined: they are kept */
  #countItems(count: number, reason: DropReason | undefined): void {
    this.#seenItems += count;
    if (this.#seenItems > MAXIMUM_ITEMS) throw new TooLargeError(`it has over ${MAXIMUM_ITEMS} items`);
    if (reason === undefined) this.items += count;
    else this.dropped.set(reason, (this.dropped.get(reason) ?? 0) + count);
  }

  #countMessage(): void {
    if (++this.#messages > MAXIMUM_MESSAGES) throw new TooLargeError("it has too many values");
    if (this.#item !== undefined && this.#messages - this.#item.messagesBefore > MAXIMUM_ITEM_MESSAGES)
      throw new PartTooLargeError("an item has too many values");
  }

  #renameIfReserved(attribute: OpenMessage, parent: Walk): void {
    const key = this.#keyIfSuspect(attribute.at);
    if (key === undefined) return;
    const value = attribute.at.message();
    const forwarded = forwardedKey(key, {
      message: parent.rule.schema.name,
      isOfMetric: this.#isMetrics,
      hasMapValue: () => value.find(2) && value.message().find(MAP_FIELD),
      labels: () => this.#labelsOf(parent),
    });
    attribute.isRenamed = forwarded !== key;
    if (attribute.isRenamed) this.#writer.string(1, forwarded);
  }

  /** Undefined: the key of this attribute is certainly not reserved. */
  #keyIfSuspect(attribute: WireReader): string | undefined {
    const key = attribute.message();
    if (!key.find(1) || key.start === key.end) return "";
    const isSuspect = key.wireType === wireTypes.delimited && mayBeReserved(key.bytes, key.start);
    return isSuspect ? this.#repairedText(key) : undefined;
  }

  /** Reads a list only once, also if that fails. */
  #labelsOf(parent: Walk): ReadonlySet<string> {
    if (parent.labels !== undefined) return parent.labels;
    parent.labels = new Set();
    for (let list = parent.at.message(), count = 1; list.find(parent.reader.field); count++) {
      if (count > MAXIMUM_ATTRIBUTES) throw tooManyAttributes();
      const key = this.#keyIfSuspect(list);
      if (key !== undefined) parent.labels.add(labelOf(key));
    }
    return parent.labels;
  }

  /** Writes one resource, also if the group has none or several. */
  *#resource(group: OpenMessage): Steps<void> {
    const [writer, stamp] = [this.#writer, this.#stamp];
    if (++this.#resources > MAXIMUM_RESOURCES) throw new TooLargeError(`it has over ${MAXIMUM_RESOURCES} resources`);
    const field = group.rule.fields[1];
    const attributeField = field?.message?.fields[1];
    if (field?.message === undefined || attributeField === undefined) throw new Error("OTLP has resources");
    const mark = writer.begin(1);
    let service = "";
    let instance = "";
    let version = stamp.serviceVersion;
    const others: string[] = [];
    for (const at = group.at.message(); at.find(1);) {
      checkType(field, at);
      this.#countMessage();
      const resource: Walk = { rule: field.message, at, reader: at, depth: group.depth + 1, seenBits: 0 };
      for (const attribute = at.message(); attribute.find(1);) {
        if (++this.#values % VALUES_PER_STEP === 0) yield;
        checkType(attributeField, attribute);
        this.#countMessage();
        const [key, value] = textsOf(attribute);
        if (key === "service.version") version = undefined;
        if (key === "service.name" && service === "" && value !== "") service = value;
        else if (key === "service.instance.id" && instance === "" && value !== "") instance = value;
        // Many SDKs detect the host's name.
        else if (stamp.attributes[key] !== value) {
          if (others.push(attribute.text("latin1")) > MAXIMUM_ATTRIBUTES) throw tooManyAttributes();
          resource.reader = new WireReader(attribute.bytes, attribute.tagStart, attribute.end);
          yield* this.walk(resource);
        }
      }
    }
    // Prometheus tells resources apart only by service and instance. Two processes often differ only in `process.pid`.
    const content = others.toSorted().join("");
    if (instance === "" && content !== "") instance = shortDigestOf(content);
    instance = instance === "" ? stamp.instance : `${stamp.instance}/${instance}`;
    writeAttribute(writer, 1, "service.name", stamp.serviceName(service));
    writeAttribute(writer, 1, "service.instance.id", instance);
    if (version !== undefined) writeAttribute(writer, 1, "service.version", version);
    writeAttributes(writer, 1, stamp.attributes);
    writer.end(mark);
    if (this.#isMetrics) this.checks.beginResource(JSON.stringify([service, instance]) + content);
  }
}

function tooManyAttributes(): Error {
  return new PartTooLargeError(`a list has over ${MAXIMUM_ATTRIBUTES} attributes`);
}
