/**
 * AWS X-Ray's `X-Amzn-Trace-Id`. It contains the same trace ID with the first eight digits separated. In IDs created by
 * X-Ray they are a time; since 2023, X-Ray accepts any. Source: AWS X-Ray developer guide, "Tracing header".
 */
import type { TraceContext } from "#base/trace-context.ts";
import { withoutDecision } from "./w3c-trace-context.ts";
import { paddedId, type TraceFormat } from "./headers.ts";

const HEADER = "x-amzn-trace-id";
const MAXIMUM_LENGTH = 1_024;
const ROOT = /^1-([0-9a-fA-F]{8})-([0-9a-fA-F]{24})$/;
const PARENT = /^[0-9a-fA-F]{16}$/;

export const xray: TraceFormat = {
  extract(headers) {
    const text = headers.get(HEADER) ?? "";
    if (text.length > MAXIMUM_LENGTH) return undefined;
    const fields = new Map(text.split(";").map(fieldOf));
    const [, time = "", rest = ""] = ROOT.exec(fields.get("root") ?? "") ?? [];
    const parent = fields.get("parent") ?? "";
    const traceId = paddedId(time + rest, 32);
    const spanId = PARENT.test(parent) ? paddedId(parent, 16) : undefined;
    if (traceId === undefined || spanId === undefined) return undefined;
    const context: TraceContext = { traceId, spanId, sampled: false };
    const sampled = fields.get("sampled");
    if (sampled === "1") return { ...context, sampled: true };
    // `?` requests a decision, and so does a missing value.
    return sampled === "0" ? context : withoutDecision(context);
  },
  inject({ traceId, spanId, sampled }, headers) {
    const root = `1-${traceId.slice(0, 8)}-${traceId.slice(8)}`;
    headers[HEADER] = `Root=${root};Parent=${spanId};Sampled=${sampled ? "1" : "0"}`;
  },
};

function fieldOf(text: string): readonly [string, string] {
  const equals = text.indexOf("=");
  return [text.slice(0, Math.max(0, equals)).trim().toLowerCase(), text.slice(equals + 1).trim()];
}
