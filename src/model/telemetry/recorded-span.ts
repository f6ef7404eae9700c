/**
 * A finished span as a plain value. The recorder stores it, the API returns it, the CLI renders it, and the OTLP client
 * sends it.
 */

/** Spans from clients cannot claim to be from a node. */
export const CLIENT_SERVICE_NAME = "blixard-cli";

export const spanKinds = ["internal", "server", "client", "producer", "consumer"] as const;
export type SpanKind = (typeof spanKinds)[number];

export type SpanAttributeValue = string | number | boolean | readonly string[] | readonly number[] | readonly boolean[];
export type SpanAttributes = Readonly<Record<string, SpanAttributeValue>>;

export interface SpanStatus {
  readonly code: "unset" | "ok" | "error";
  /** Only the status `error` has a message. */
  readonly message?: string;
}

export interface RecordedSpanLink {
  /** 32 and 16 lower-case hex digits. */
  readonly traceId: string;
  readonly spanId: string;
  readonly attributes: SpanAttributes;
}

export interface RecordedSpanEvent {
  readonly name: string;
  readonly timeUnixNano: bigint;
  readonly attributes: SpanAttributes;
}

/** Source of a span: this node, a CLI, or a guest. */
export interface SpanResource {
  /** OpenTelemetry resource attributes. Always includes `service.name`. */
  readonly attributes: SpanAttributes & { readonly "service.name": string };
  /** Schema URL of the semantic conventions. */
  readonly schemaUrl?: string;
}

/** Instrumentation library of a span. */
export interface SpanScope {
  readonly name: string;
  readonly version?: string;
  readonly schemaUrl?: string;
}

export interface RecordedSpan {
  /** 32 lower-case hex digits, not all zero. */
  readonly traceId: string;
  /** 16 lower-case hex digits, not all zero. */
  readonly spanId: string;
  /** Absent for root spans. */
  readonly parentSpanId?: string;
  /** The parent belongs to another process. */
  readonly parentIsRemote?: boolean;
  readonly traceState?: string;
  readonly name: string;
  readonly kind: SpanKind;
  readonly startUnixNano: bigint;
  /** The end is never before `startUnixNano`. */
  readonly endUnixNano: bigint;
  readonly status: SpanStatus;
  readonly attributes: SpanAttributes;
  readonly links: readonly RecordedSpanLink[];
  readonly events: readonly RecordedSpanEvent[];
  readonly resource: SpanResource;
  readonly scope: SpanScope;
}

/** A value that was too long ends with this. */
export const CUT_MARK = "… (cut)";
