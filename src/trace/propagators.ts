/**
 * Reads and writes trace contexts and baggage in headers, in the configured formats (OTEL_PROPAGATORS). The first
 * format with a context is used for reading; all formats are written. W3C's format is added if missing, for calls
 * between Blixard's own processes. Pure; malformed headers are ignored.
 */
import { parseBaggage } from "./baggage.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { formatTraceparent, parseTraceparent } from "./w3c-trace-context.ts";
import { b3Multiple, b3Single } from "./b3.ts";
import type { HeaderReader, Headers, TraceFormat } from "./headers.ts";
import { extractJaegerBaggage, injectJaegerBaggage, jaeger } from "./jaeger.ts";
import { xray } from "./xray.ts";

/** The formats by their names in OTEL_PROPAGATORS, in the order of reading. */
export type PropagatorName = "tracecontext" | "baggage" | "b3" | "b3multi" | "jaeger" | "xray";

export const defaultPropagators: readonly PropagatorName[] = ["tracecontext", "baggage"];

const w3c: TraceFormat = {
  extract(headers) {
    const traceparent = headers.get("traceparent");
    return traceparent === undefined ? undefined : parseTraceparent(traceparent, headers.get("tracestate"));
  },
  inject(context, headers) {
    headers["traceparent"] = formatTraceparent(context);
    if (context.traceState !== undefined) headers["tracestate"] = context.traceState;
  },
};

const formats: Readonly<Record<Exclude<PropagatorName, "baggage">, TraceFormat>> = {
  tracecontext: w3c,
  b3: b3Single,
  b3multi: b3Multiple,
  jaeger,
  xray,
};

export interface Propagation {
  /** `baggage` is a W3C header, received or converted from Jaeger's. It is not validated yet. */
  extract(headers: HeaderReader): {
    readonly context: TraceContext | undefined;
    readonly baggage: string | undefined;
  };
  /** Also writes `context.baggage`. */
  inject(context: TraceContext): Headers;
  /**
   * Returns the headers for calls to Blixard's own processes. Always includes W3C's format, unless propagation is
   * disabled.
   */
  injectWithin(context: TraceContext): Headers;
}

export function createPropagation(names: readonly PropagatorName[] = defaultPropagators): Propagation {
  const chosen = names.filter((name) => name !== "baggage").map((name) => formats[name]);
  const withW3c = names.length === 0 || names.includes("tracecontext") ? chosen : [...chosen, w3c];
  const withBaggage = names.includes("baggage");
  const withJaeger = names.includes("jaeger");

  function extractBaggage(headers: HeaderReader): string | undefined {
    const parts = [
      withJaeger ? extractJaegerBaggage(headers) : undefined,
      withBaggage ? headers.get("baggage") : undefined,
    ].filter((part) => part !== undefined && part !== "");
    return parts.length === 0 ? undefined : parts.join(",");
  }

  function write(context: TraceContext, written: readonly TraceFormat[]): Headers {
    const headers: Headers = {};
    for (const format of written) format.inject(context, headers);
    if (context.baggage === undefined) return headers;
    if (withBaggage) headers["baggage"] = context.baggage;
    if (withJaeger) injectJaegerBaggage(parseBaggage(context.baggage).members, headers);
    return headers;
  }

  return {
    extract(headers) {
      let context: TraceContext | undefined;
      for (const format of withW3c) context ??= format.extract(headers);
      return { context, baggage: extractBaggage(headers) };
    },
    inject: (context) => write(context, chosen),
    injectWithin: (context) => write(context, withW3c),
  };
}
