/** Finds the trace of the program that uses the client. */
import { formatTraceparent, parseTraceparent } from "#trace/w3c-trace-context.ts";

/** `@opentelemetry/api` 1.x shares its state under these symbols, so that all copies of it in a program work together. */
const API = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

interface OpenTelemetryApi {
  readonly context?: { active(): { getValue(key: symbol): { spanContext(): SpanContext } | undefined } };
}

interface SpanContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
  readonly traceState?: { serialize(): string };
}

/** The headers of a call. A context that is not valid is ignored. */
export function traceHeaders(
  given: string | undefined,
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string> {
  const context =
    parseTraceparent(given ?? "") ??
    readActiveSpan() ??
    parseTraceparent(environment["TRACEPARENT"] ?? "", environment["TRACESTATE"]);
  if (context === undefined) return {};
  return { traceparent: formatTraceparent(context), ...(context.traceState && { tracestate: context.traceState }) };
}

function readActiveSpan(): ReturnType<typeof parseTraceparent> {
  const api = Reflect.get(globalThis, API) as OpenTelemetryApi | undefined;
  const span = api?.context?.active().getValue(ACTIVE_SPAN)?.spanContext();
  return (
    span && parseTraceparent(`00-${span.traceId}-${span.spanId}-0${span.traceFlags & 1}`, span.traceState?.serialize())
  );
}
