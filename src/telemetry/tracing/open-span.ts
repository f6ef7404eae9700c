/** A span that has not ended yet. It collects what belongs to the finished span, within the limits. */
import { BlixardError } from "#base/errors.ts";
import type {
  RecordedSpan,
  RecordedSpanEvent,
  RecordedSpanLink,
  SpanAttributes,
  SpanAttributeValue,
  SpanResource,
  SpanScope,
  SpanStatus,
} from "#model/telemetry/recorded-span.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { plainValue } from "../plain-value.ts";
import type { Attributes, ManualSpan, SpanDescriptor, SpanLink } from "../port.ts";
import type { SpanLimits } from "../telemetry-options.ts";
import { EXCEPTION_EVENT, type Exceptions } from "./exceptions.ts";
import { errorMessageOf, errorTypeOf } from "../error-attributes.ts";

export interface OpenSpanOptions {
  readonly descriptor: SpanDescriptor;
  readonly name: string;
  readonly attributes: Attributes;
  readonly context: OwnContext;
  readonly parent: SpanParent | undefined;
  readonly startTimeMs: number;
  readonly resource: SpanResource;
  readonly scope: SpanScope;
}

export interface SpanParent {
  readonly context: TraceContext;
  /** It belongs to another process. */
  readonly isRemote: boolean;
}

/** All spans of a tracer share this environment. */
export interface SpanEnvironment {
  readonly limits: Required<SpanLimits>;
  /** Unix time in ms with fractions. */
  readonly now: () => number;
  readonly isPromoted: (traceId: string) => boolean;
  readonly applyRules: (traceId: string, attributes: Attributes) => void;
  /** Receives the errors that end spans. */
  readonly exceptions: Pick<Exceptions, "record"> | undefined;
  /** @param sampled when the span began */
  readonly onEnd: (span: RecordedSpan, sampled: boolean, caller: string | undefined) => void;
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

const OWN_SPAN = Symbol("span of this process");

/** The context of a span of this process. Copies of it are recognized, too. */
export interface OwnContext extends TraceContext {
  readonly [OWN_SPAN]: { isOpen: boolean; readonly caller: string | undefined };
}

export function createOwnContext(options: {
  readonly traceId: string;
  readonly spanId: string;
  readonly sampled: boolean;
  readonly traceState: string | undefined;
  readonly baggage: string | undefined;
  readonly caller: string | undefined;
}): OwnContext {
  const { traceId, spanId, sampled, traceState, baggage, caller } = options;
  const context: Writable<OwnContext> = { traceId, spanId, sampled, [OWN_SPAN]: { isOpen: true, caller } };
  if (traceState !== undefined) context.traceState = traceState;
  if (baggage !== undefined) context.baggage = baggage;
  return context;
}

/** Returns whether the context belongs to a span of this process that has not ended. */
export function isOpen(context: TraceContext): boolean {
  return OWN_SPAN in context && (context as OwnContext)[OWN_SPAN].isOpen;
}

/** See `SpanOptions.caller`. Undefined for the context of another process. */
export function callerOf(context: TraceContext | undefined): string | undefined {
  return (context as Partial<OwnContext> | undefined)?.[OWN_SPAN]?.caller;
}

const none: readonly never[] = Object.freeze([]);
const unset: SpanStatus = Object.freeze({ code: "unset" });

export class OpenSpan implements ManualSpan {
  readonly #options: OpenSpanOptions;
  readonly #environment: SpanEnvironment;
  readonly #attributes: AttributeList;
  #links: readonly RecordedSpanLink[] = none;
  #events: readonly RecordedSpanEvent[] = none;
  #status = unset;

  constructor(options: OpenSpanOptions, environment: SpanEnvironment) {
    this.#options = options;
    this.#environment = environment;
    this.#attributes = new AttributeList(environment.limits.attributeCount, environment.limits.attributeValueLength);
    this.#attributes.set(options.attributes);
  }

  get #hasEnded(): boolean {
    return !isOpen(this.#options.context);
  }

  get context(): TraceContext {
    return withPromotion(this.#options.context, this.#environment.isPromoted);
  }

  setAttributes(attributes: Attributes): void {
    if (this.#hasEnded) return;
    this.#attributes.set(attributes);
    this.#environment.applyRules(this.#options.context.traceId, attributes);
  }

  addLink({ context: { traceId, spanId }, relation }: SpanLink): void {
    const { linkCount, attributesPerLink } = this.#environment.limits;
    if (this.#hasEnded || this.#links.length >= linkCount) return;
    const attributes = this.#limited({ "blixard.link.relation": relation }, attributesPerLink);
    this.#links = [...this.#links, { traceId, spanId, attributes }];
  }

  setError(error: unknown): void {
    if (this.#hasEnded) return;
    const { limits, now, exceptions } = this.#environment;
    const { descriptor, name } = this.#options;
    this.#attributes.set({ "error.type": errorTypeOf(error) });
    if (error instanceof BlixardError) this.#attributes.set({ "blixard.error.code": error.code });
    this.#status = { code: "error", message: errorMessageOf(error) };
    const event = exceptions?.record(error, { descriptor, name, context: this.context });
    if (event === undefined || this.#events.length >= limits.eventCount) return;
    const attributes = this.#limited(event, limits.attributesPerEvent);
    this.#events = [...this.#events, { name: EXCEPTION_EVENT, timeUnixNano: toUnixNano(now()), attributes }];
  }

  end(endTimeMs: number = this.#environment.now()): void {
    if (this.#hasEnded) return;
    this.#options.context[OWN_SPAN].isOpen = false;
    const { descriptor, name, context, parent, resource, scope } = this.#options;
    const startTimeMs = this.#valid(this.#options.startTimeMs);
    const span: Writable<RecordedSpan> = {
      traceId: context.traceId,
      spanId: context.spanId,
      name,
      kind: descriptor.kind,
      startUnixNano: toUnixNano(startTimeMs),
      endUnixNano: toUnixNano(Math.max(startTimeMs, this.#valid(endTimeMs))),
      status: this.#status,
      attributes: this.#attributes.values,
      links: this.#links,
      events: this.#events,
      resource,
      scope,
    };
    if (parent !== undefined) {
      span.parentSpanId = parent.context.spanId;
      span.parentIsRemote = parent.isRemote;
    }
    if (context.traceState !== undefined) span.traceState = context.traceState;
    this.#environment.onEnd(span, context.sampled, callerOf(context));
  }

  /** Times from files and guests may not be numbers. */
  #valid(timeMs: number): number {
    return Number.isFinite(timeMs) ? timeMs : this.#environment.now();
  }

  #limited(attributes: Attributes, maximumCount: number): SpanAttributes {
    const list = new AttributeList(maximumCount, this.#environment.limits.attributeValueLength);
    list.set(attributes);
    return list.values;
  }
}

/** After a promotion, all later contexts are marked as sampled, here and on other nodes. */
export function withPromotion(context: TraceContext, isPromoted: SpanEnvironment["isPromoted"]): TraceContext {
  return context.sampled || !isPromoted(context.traceId) ? context : { ...context, sampled: true };
}

class AttributeList {
  readonly values: Record<string, SpanAttributeValue> = {};
  readonly #maximumCount: number;
  readonly #maximumLength: number;
  #count = 0;

  constructor(maximumCount: number, maximumLength: number) {
    this.#maximumCount = maximumCount;
    this.#maximumLength = maximumLength;
  }

  set(attributes: Attributes): void {
    for (const key in attributes) {
      const value: unknown = attributes[key];
      if (value === undefined || value === null) continue;
      if (this.values[key] === undefined && ++this.#count > this.#maximumCount) continue;
      const plain = plainValue(value);
      const isLong = typeof plain === "string" && plain.length > this.#maximumLength;
      this.values[key] = isLong ? plain.slice(0, this.#maximumLength).toWellFormed() : plain;
    }
  }
}

function toUnixNano(unixMs: number): bigint {
  const wholeMs = Math.floor(unixMs);
  return BigInt(wholeMs) * 1_000_000n + BigInt(Math.round((unixMs - wholeMs) * 1e6));
}
