/** Shows the spans that nodes have read from the traffic: who was called, with what, and what the call waited for. Pure. */
import { type Span, SpanKind } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { nameOfRequest } from "#model/telemetry/request-name.ts";
import { countText } from "./counts.ts";
import { textAttribute } from "./log/trace-logs.ts";
import type { Timed, WaterfallSpan } from "./span-tree.ts";
import { shortDuration } from "./time.ts";

/** A span with what it shows of a call. */
export interface ShownCall extends Pick<WaterfallSpan, "party" | "doubt" | "notes"> {
  readonly span: Span;
}

/** A client's span says nothing that its server's does not, unless this share of its time is outside that. */
const NOTABLE_SHARE = 0.25;
/** Nobody asks where a shorter time has gone. */
const NOTABLE_MS = 100;

/** Only such a trace is drawn by its services. */
export function hasCalls(spans: readonly Span[]): boolean {
  return spans.some((span) => isReadCall(span) || isAskedOfDatabase(span));
}

export function isReadCall({ attributes }: Span): boolean {
  return "blixard.call.caller" in attributes || "blixard.call.callee" in attributes;
}

/** @param keepsAll otherwise, a wait becomes a note of its call, and both spans of one request become one */
export function showCalls(spans: readonly Span[], keepsAll: boolean): readonly ShownCall[] {
  const byId = new Map(spans.map((span) => [span.spanId, span]));
  const children = Map.groupBy(spans, ({ parentSpanId }) => parentSpanId);
  const childrenOf = (span: Span): readonly Span[] => children.get(span.spanId) ?? [];
  const isFinding = (span: Span): boolean =>
    !keepsAll && !span.error && isAskedOfDatabase(span) && byId.has(span.parentSpanId) && childrenOf(span).length === 0;
  function isTwin(client: Span): boolean {
    const [server, other] = childrenOf(client);
    if (keepsAll || client.kind !== SpanKind.CLIENT || !isReadCall(client) || server === undefined || other)
      return false;
    const outsideMs = lengthMsOf(client) - lengthMsOf(server);
    const isNotable = outsideMs >= NOTABLE_MS && outsideMs >= NOTABLE_SHARE * lengthMsOf(client);
    return (
      server.kind === SpanKind.SERVER && server.error === client.error && !isNotable && byId.has(client.parentSpanId)
    );
  }

  return spans
    .filter((span) => !isFinding(span) && !isTwin(span))
    .map((span) => {
      const parent = byId.get(span.parentSpanId);
      const placed = parent !== undefined && isTwin(parent) ? parent : span;
      const own = [span, ...childrenOf(span).filter(isFinding)];
      const statement = own.map((each) => textAttribute(each, "db.query.text")).find(Boolean);
      const name = isReadCall(span) ? nameOfRequest(span.name, textAttribute(span, "url.path")) : span.name;
      const how = textAttribute(placed, "blixard.call.parent");
      return {
        span: { ...span, parentSpanId: placed.parentSpanId, name: statement ?? name },
        party: partyOf(span, parent !== undefined),
        doubt: how === "guessed" || how === "meanwhile" ? how : undefined,
        notes: [...new Set(own.flatMap(waitNotes)), ...requestNotes(span, childrenOf(span))],
      };
    });
}

/** The node has learned from the database what a call waited for, or which statement TLS has hidden. */
function isAskedOfDatabase(span: Span): boolean {
  return span.kind === SpanKind.INTERNAL && span.name === "db.activity";
}

/** The legend of the marks that these spans have. */
export function doubtNotes(spans: readonly WaterfallSpan[]): readonly string[] {
  const notes = {
    guessed: "A step with ? was put below its request by a guess, because the program passes on no trace context.",
    meanwhile:
      'A step with "meanwhile" ran at the same time, and may belong to another request: too many were open to tell.',
  };
  return Object.entries(notes).flatMap(([doubt, note]) => (spans.some((span) => span.doubt === doubt) ? note : []));
}

export function doubtMark({ doubt }: WaterfallSpan): string {
  return doubt === undefined ? "" : doubt === "guessed" ? "? " : "meanwhile ";
}

/** A call is shown under the name of the service that has worked on it. */
function partyOf(span: Span, hasParent: boolean): string {
  const own = span.guest ? span.stackService.slice(span.stackService.lastIndexOf("/") + 1) || span.service : "";
  if (span.kind === SpanKind.SERVER || span.callee === "" || span.callee === own) return own;
  return hasParent ? span.callee : `${own} to ${span.callee}`;
}

function waitNotes(span: Span): readonly string[] {
  const type = textAttribute(span, "blixard.db.wait.type");
  if (type === "") return [];
  const [wait, verb] = type === "busy" ? ["waited for the server", "kept busy"] : [`waited for a ${type}`, "held"];
  const statement = textAttribute(span, "blixard.db.lock.statement");
  const holder = span.lockHolder || (statement && "another session");
  return [`${wait}${holder && `, ${verb} by ${holder}`}${statement && `: ${statement}`}`];
}

/** Slow code leaves no span, so the time that no call explains is named. */
function requestNotes(span: Span, calls: readonly Span[]): readonly string[] {
  const omitted = Number(span.attributes["blixard.call.omitted"]?.value.value ?? 0);
  if (omitted > 0) return [`made ${countText(omitted, "further call")} that ${omitted === 1 ? "has" : "have"} no span`];
  if (span.kind !== SpanKind.SERVER || !isReadCall(span)) return [];
  let [ownMs, reached] = [0, span.startTimeUnixNano];
  const end = { startTimeUnixNano: span.endTimeUnixNano, endTimeUnixNano: span.endTimeUnixNano };
  for (const call of [...calls, end].toSorted((one, other) =>
    Number(one.startTimeUnixNano - other.startTimeUnixNano),
  )) {
    if (call.startTimeUnixNano > span.endTimeUnixNano) break;
    ownMs += Math.max(0, Number(call.startTimeUnixNano - reached) / 1e6);
    if (call.endTimeUnixNano > reached) reached = call.endTimeUnixNano;
  }
  const isNotable = ownMs >= NOTABLE_MS && ownMs >= lengthMsOf(span) / 2;
  return isNotable ? [`spent ${shortDuration(ownMs)} in its own code or VM, without waiting for a call`] : [];
}

function lengthMsOf({ startTimeUnixNano, endTimeUnixNano }: Timed): number {
  return Number(endTimeUnixNano - startTimeUnixNano) / 1e6;
}
