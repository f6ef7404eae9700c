/** A trace as people read it, in the terminal and in the browser. */
import {
  type AttributeValue,
  type GetTraceResponse,
  type Span,
  type SpanEvent,
  SpanKind,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { nameOfRequest, nameOfServedRequest } from "#model/telemetry/request-name.ts";
import { CUT_MARK } from "#model/telemetry/recorded-span.ts";
import { waitReasons } from "#model/telemetry/vm-wait.ts";
import { hasCalls, type ShownCall, showCalls } from "./call-spans.ts";
import { countText } from "./counts.ts";
import type { Timed, WaterfallSpan } from "./span-tree.ts";
import { shortDuration } from "./time.ts";

export function traceSentence({ traceId, spans }: GetTraceResponse): string {
  const { startTimeUnixNano, lengthNano } = timeAxis(spans);
  const failures = spans.filter((span) => span.error).length;
  const started = new Date(Number(startTimeUnixNano / 1_000_000n)).toISOString();
  const failed = failures === 0 ? "" : `, ${failures} failed`;
  return `trace ${traceId}: ${countText(spans.length, "span")}${failed}, ${shortDuration(lengthNano / 1e6)}, from ${started}`;
}

/**
 * If several nodes took part, their spans have the node in place of the service. If several VMs did, each branch names
 * its VM. The origin is named once.
 */
export function toWaterfallSpans(spans: readonly Span[], withAttributes: boolean): readonly WaterfallSpan[] {
  const hasSeveralNodes = new Set(spans.map(({ nodeId }) => nodeId).filter(Boolean)).size > 1;
  const vms = new Map(spans.map((span) => [span.spanId, textOf(span, "blixard.vm.name")]));
  const hasSeveralVms = new Set(vms.values().filter(Boolean)).size > 1;
  const mentioned = new Set<string>();
  const isOfCalls = hasCalls(spans);
  const shown = isOfCalls ? showCalls(spans, withAttributes) : spans.map((span): ShownCall => ({ span, notes: [] }));
  return shown.map(({ span, notes, ...call }) => {
    const links = span.links.filter(({ relation, traceId }) => relation !== "origin" || !mentioned.has(traceId));
    for (const { traceId } of links) mentioned.add(traceId);
    const service = (hasSeveralNodes && span.nodeId) || span.stackService || span.service;
    const vm = vms.get(span.spanId);
    const namesVm = !isOfCalls && hasSeveralVms && vm && vm !== vms.get(span.parentSpanId);
    const name = namesVm ? `${nameOf(span)} (${vm})` : nameOf(span);
    const plain = toWaterfallSpan({ ...span, name, links, service }, withAttributes);
    return { ...plain, ...call, notes: [...notes, ...plain.notes] };
  });
}

/** `name = value`, sorted. */
export function attributeLines({ attributes }: Pick<Span, "attributes">): readonly string[] {
  return Object.entries(attributes)
    .toSorted(([left], [right]) => (left < right ? -1 : 1))
    .map(([name, value]) => `${name} = ${attributeText(value)}`);
}

function toWaterfallSpan(span: Span, withAttributes: boolean): WaterfallSpan {
  const interruption = span.attributes["blixard.vm.interruption.summary"];
  const links = span.links.map(
    ({ relation, traceId }) => `linked to ${relation === "" ? "" : `${relation} `}trace ${traceId}`,
  );
  const notes = [
    ...(interruption === undefined ? [] : [attributeText(interruption)]),
    ...links,
    ...replacedBoot(span),
    ...(withAttributes ? attributeLines(span) : cutValues(span)),
    ...span.events.flatMap((event) => eventLines(event, withAttributes)),
  ];
  return { ...span, statusMessage: span.statusMessage || failureOf(span), notes };
}

function cutValues(span: Span): readonly string[] {
  const names = Object.keys(span.attributes).filter((name) => textOf(span, name).endsWith(CUT_MARK));
  return names.length === 0 ? [] : [`too long, and cut: ${names.toSorted().join(", ")}`];
}

/** An exception usually has the cause of a failure, so it is always shown. */
function eventLines(event: SpanEvent, withAttributes: boolean): readonly string[] {
  const details = attributeLines(event).flatMap((text) => text.trimEnd().split("\n"));
  if (withAttributes) return [`event ${event.name}`, ...details.map((line) => `  ${line}`)];
  const exception = [textOf(event, "exception.type"), textOf(event, "exception.message")].filter(Boolean).join(": ");
  return exception.split("\n", 1).filter(Boolean);
}

/** OpenTelemetry gives a failed span no message if its attributes have the reason. */
function failureOf(span: Span): string {
  const [status, vm] = [textOf(span, "http.response.status_code"), textOf(span, "blixard.vm.name")];
  const reason = Number(status) >= 400 ? `HTTP status ${status}` : textOf(span, "error.type");
  return span.error && reason !== "" ? `${reason}${vm && ` (VM ${vm})`}` : "";
}

function textOf({ attributes }: Pick<Span, "attributes">, name: string): string {
  return String(attributes[name]?.value.value ?? "");
}

export interface Axis {
  readonly startTimeUnixNano: bigint;
  readonly lengthNano: number;
}

export function durationText({ startTimeUnixNano, endTimeUnixNano }: Timed): string {
  return shortDuration(Number(endTimeUnixNano - startTimeUnixNano) / 1e6);
}

export function timeAxis(spans: readonly Timed[]): Axis {
  let start = spans[0]?.startTimeUnixNano ?? 0n;
  let end = spans[0]?.endTimeUnixNano ?? 0n;
  for (const span of spans) {
    if (span.startTimeUnixNano < start) start = span.startTimeUnixNano;
    if (span.endTimeUnixNano > end) end = span.endTimeUnixNano;
  }
  return { startTimeUnixNano: start, lengthNano: Math.max(1, Number(end - start)) };
}

/** `blixard.v1.VmService/CreateVm` → `VmService/CreateVm` */
export function shortName(name: string): string {
  return name.replace(/^(?:[a-z][\w]*\.)+(?=[A-Z]\w*\/)/, "");
}

/** `vm.wait for the scheduler`, or `GET /customers` */
export function nameOf(span: Span): string {
  const { name, attributes } = span;
  if (!span.guest && "blixard.edge.request.result" in attributes) return nameOfRequest(name, textOf(span, "url.path"));
  if (span.guest && span.kind === SpanKind.SERVER)
    return nameOfServedRequest(name, textOf(span, "url.path") || textOf(span, "http.target"));
  const given = attributes["blixard.vm.wait_reason"]?.value.value;
  const text = Object.entries(waitReasons).find(([reason]) => reason === given)?.[1];
  return text === undefined ? name : `${name} ${text}`;
}

function replacedBoot({ attributes }: Span): readonly string[] {
  const value = attributes["blixard.guest.replaced_boot"]?.value;
  return value === undefined
    ? []
    : [`continues from a saved state, instead of a boot of ${shortDuration(Number(value.value) * 1000)}`];
}

function attributeText({ value }: AttributeValue): string {
  return value.case === undefined ? "" : String(value.value);
}
