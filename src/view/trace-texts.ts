/** A trace as people read it, in the terminal and in the browser. */
import type { AttributeValue, GetTraceResponse, Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { waitReasons } from "#model/telemetry/vm-wait.ts";
import type { WaterfallSpan } from "./span-tree.ts";
import { shortDuration } from "./time.ts";

export function traceSentence({ traceId, spans }: GetTraceResponse): string {
  const starts = spans.map((span) => span.startTimeUnixNano);
  const first = starts.reduce((least, time) => (time < least ? time : least), starts[0] ?? 0n);
  const last = spans.reduce((most, span) => (span.endTimeUnixNano > most ? span.endTimeUnixNano : most), first);
  const failures = spans.filter((span) => span.error).length;
  const started = new Date(Number(first / 1_000_000n)).toISOString();
  const failed = failures === 0 ? "" : `, ${failures} failed`;
  return `trace ${traceId}: ${spans.length} spans${failed}, ${shortDuration(Number(last - first) / 1e6)}, from ${started}`;
}

/** If several nodes took part, their spans have the node in place of the service. The origin is named once. */
export function toWaterfallSpans(spans: readonly Span[], withAttributes: boolean): readonly WaterfallSpan[] {
  const hasSeveralNodes = new Set(spans.map(({ nodeId }) => nodeId).filter(Boolean)).size > 1;
  const mentioned = new Set<string>();
  return spans.map((span) => {
    const links = span.links.filter(({ relation, traceId }) => relation !== "origin" || !mentioned.has(traceId));
    for (const { traceId } of links) mentioned.add(traceId);
    const service = (hasSeveralNodes && span.nodeId) || span.service;
    return toWaterfallSpan({ ...span, links, service }, withAttributes);
  });
}

/** `name = value`, sorted. */
export function attributeLines({ attributes }: Span): readonly string[] {
  return Object.entries(attributes)
    .toSorted(([left], [right]) => (left < right ? -1 : 1))
    .map(([name, value]) => `${name} = ${attributeText(value)}`);
}

function toWaterfallSpan(span: Span, withAttributes: boolean): WaterfallSpan {
  const interruption = span.attributes["blixard.vm.interruption.summary"];
  const links = span.links.map(
    ({ relation, traceId }) => `linked to ${relation === "" ? "" : `${relation} `}trace ${traceId}`,
  );
  return {
    spanId: span.spanId,
    parentSpanId: span.parentSpanId,
    name: nameOf(span),
    service: span.service,
    startUnixNano: span.startTimeUnixNano,
    endUnixNano: span.endTimeUnixNano,
    error: span.error,
    statusMessage: span.statusMessage,
    notes: [
      ...(interruption === undefined ? [] : [attributeText(interruption)]),
      ...links,
      ...replacedBoot(span),
      ...(withAttributes ? attributeLines(span) : []),
    ],
  };
}

export interface Axis {
  readonly startUnixNano: bigint;
  readonly lengthNano: number;
}

export function timeAxis(spans: readonly WaterfallSpan[]): Axis {
  let start = spans[0]?.startUnixNano ?? 0n;
  let end = spans[0]?.endUnixNano ?? 0n;
  for (const span of spans) {
    if (span.startUnixNano < start) start = span.startUnixNano;
    if (span.endUnixNano > end) end = span.endUnixNano;
  }
  return { startUnixNano: start, lengthNano: Math.max(1, Number(end - start)) };
}

/** `blixard.v1.VmService/CreateVm` → `VmService/CreateVm` */
export function shortName(name: string): string {
  return name.replace(/^(?:[a-z][\w]*\.)+(?=[A-Z]\w*\/)/, "");
}

/** `vm.wait for the scheduler` */
function nameOf({ name, attributes }: Span): string {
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
