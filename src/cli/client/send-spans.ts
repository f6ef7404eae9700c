/** Sends a command's finished spans to the node, so that its trace begins with the command. */
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { basename } from "node:path";
import { create } from "@bufbuild/protobuf";
import { AttributeValueSchema, SpanKind, SpanSchema, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { succeeds } from "#base/waiting.ts";
import { InterruptedError } from "../failure.ts";
import type { CommandTrace, FinishedSpan } from "../trace/command-trace.ts";
import { version } from "../version.ts";
import { NEVER_INTERRUPTED, type NodeConnection } from "./node-connection.ts";

/** A busy node needs this time. It drops a call whose caller has left, and the trace would have no root. */
const TIMEOUT_MS = 3000;
/** This timeout applies if the node has not answered, or if the user has pressed Ctrl-C. */
const SHORT_TIMEOUT_MS = 200;
const SILENCE_CODES: ReadonlySet<string> = new Set(["NODE_UNREACHABLE", "DEADLINE_EXCEEDED"]);
const SERVICE_NAME = "blixard-cli";

/** Finishes the trace. It never fails, and takes at most three seconds. Resolves with the number of spans that are lost. */
export async function sendSpans(
  node: NodeConnection,
  trace: CommandTrace,
  { failure, ...outcome }: { readonly exitCode: number; readonly processId: number; readonly failure?: unknown },
): Promise<number> {
  const error = failure instanceof BlixardError ? failure : undefined;
  const isHurried = failure instanceof InterruptedError || SILENCE_CODES.has(error?.code ?? "");
  const spans = trace.finish({ ...outcome, error }).map((span) => toWire(span, trace.context));
  const resource = toWireAttributes(resourceOfThisProcess());
  const call = { signal: NEVER_INTERRUPTED, timeoutMs: isHurried ? SHORT_TIMEOUT_MS : TIMEOUT_MS };
  return (await succeeds(node.client(TelemetryService).recordSpans({ spans, resource }, call))) ? 0 : spans.length;
}

function toWire(span: FinishedSpan, { traceId, sampled }: TraceContext) {
  return create(SpanSchema, {
    traceId,
    spanId: span.spanId,
    parentSpanId: span.parentSpanId,
    name: span.name,
    kind: span.isStep ? SpanKind.INTERNAL : SpanKind.CLIENT,
    startTimeUnixNano: nanoseconds(span.startTimeMs),
    endTimeUnixNano: nanoseconds(Math.max(span.startTimeMs, span.endTimeMs)),
    attributes: toWireAttributes(span.attributes),
    error: span.errorMessage !== undefined,
    statusMessage: span.errorMessage ?? "",
    service: SERVICE_NAME,
    sampled,
  });
}

/** Attributes that identify the client and are cheap to read. */
function resourceOfThisProcess(): Record<string, string | number> {
  return {
    "service.version": version,
    "service.instance.id": randomUUID(),
    "host.name": hostname(),
    "os.type": "linux",
    "process.pid": process.pid,
    "process.creation.time": new Date(performance.timeOrigin).toISOString(),
    "process.executable.name": basename(process.execPath),
    "process.runtime.name": "nodejs",
    "process.runtime.version": process.versions.node,
    "telemetry.sdk.name": "blixard",
    "telemetry.sdk.language": "nodejs",
    "telemetry.sdk.version": version,
  };
}

function toWireAttributes(attributes: Readonly<Record<string, string | number>>) {
  return Object.fromEntries(Object.entries(attributes).map(([name, value]) => [name, attributeValue(value)]));
}

function attributeValue(value: string | number) {
  return create(AttributeValueSchema, {
    value: typeof value === "string" ? { case: "stringValue", value } : { case: "intValue", value: BigInt(value) },
  });
}

function nanoseconds(timeMs: number): bigint {
  return BigInt(Math.round(timeMs * 1000)) * 1000n;
}
