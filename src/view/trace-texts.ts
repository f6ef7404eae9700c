/** A trace as people read it, in the terminal and in the browser. */
import type { AttributeValue, GetTraceResponse, Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { waitReasons } from "#model/telemetry/vm-wait.ts";
import type { Timed, WaterfallSpan } from "./span-tree.ts";
import { shortDuration } from "./time.ts";

export function traceSentence({ traceId, spans }: GetTraceResponse): string {
  const { startTimeUnixNano, lengthNano } = timeAxis(spans);
  const failures = spans.filter((span) => span.error).length;
  const started = new Date(Number(startTimeUnixNano / 1_000_000n)).toISOString();
  const failed = failures === 0 ? "" : `, ${failures} failed`;
  return `trace ${traceId}: ${spans.length} spans${failed}, ${shortDuration(lengthNano / 1e6)}, from ${started}`;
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
  const notes = [
    ...(interruption === undefined ? [] : [attributeText(interruption)]),
    ...links,
    ...replacedBoot(span),
    ...(withAttributes ? attributeLines(span) : []),
  ];
  return { ...span, name: nameOf(span), notes };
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
