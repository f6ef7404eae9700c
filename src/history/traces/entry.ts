/**
 * An entry has the spans of one trace that are about one VM and belong to one holder. Its head says all that a list
 * shows or filters, so a search decodes no spans. Pure.
 */
import { LEAST_SLOW_MS } from "#model/group/request-counts.ts";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import { nameOfRequest, nameOfServedRequest, pathOf } from "#model/telemetry/request-name.ts";
import type { RequestHalf } from "#model/telemetry/request-halves.ts";
import { joinParts, microsecondsOf, type TraceSummary } from "#model/telemetry/trace-search.ts";
import { hasFailed, isCheckAmong, readServedRequest } from "#telemetry/guest/group/served-request.ts";
import { harmless, resourceOf } from "#telemetry/guest/read-spans.ts";
import { WireReader } from "#telemetry/otlp/encode/wire-reader.ts";
import { EDGE_SERVICE_NAME, type SpansOfVm, type TracePart } from "#telemetry/span-keeper.ts";
import { shortenSpan } from "./shorten-span.ts";
import { MAXIMUM_CAUSES, readSpanFacts, readTexts, type SpanFacts, spanFields } from "./span-facts.ts";

/** These spans have arrived together. */
export interface SpanBatch extends TracePart, Omit<SpansOfVm, "vm"> {
  /** Undefined: they are spans of a node or a client. */
  readonly vm?: SpansOfVm["vm"] | undefined;
  readonly copiedFrom?: string | undefined;
  /** Unix time in ms. */
  readonly arrivalMs: number;
}

/** The spans of one resource in a batch share it. The rest of their resource is not kept, because nothing shows it. */
export interface SpanOrigin extends Pick<SpanBatch, "vm" | "isExported" | "copiedFrom"> {
  readonly service: string;
  /** A program in the guest sent it. */
  readonly isGuest: boolean;
}

export interface StoredSpan {
  readonly origin: SpanOrigin;
  /** An OTLP span, usually without its trace ID. */
  readonly bytes: Buffer;
}

/** Its project is empty if its spans name none. */
export interface Head extends TraceSummary {
  readonly isCopy: boolean;
  readonly isExample: boolean;
  /** A search finds the trace by these, which are in lower case. */
  readonly texts: readonly string[];
  readonly causes: readonly string[];
  /** The trace has only one side of a request. The times are those of the head. */
  readonly half?: Pick<RequestHalf, "isOfEdge" | "method" | "status"> | undefined;
}

export interface Entry {
  readonly holder: string;
  head: Head;
  readonly spans: StoredSpan[];
}

const MAXIMUM_TEXTS = 64;
/** A larger span is shortened, because reading one span must not block the node. */
const MAXIMUM_SPAN_BYTES = 256 * 1024;
/** A wrong time of a guest must not put its trace before the year 1970, or beyond exact numbers. */
const EARLIEST_MS = 0;

const subjectKeys = new Set([
  "blixard.project.name",
  "blixard.vm.id",
  "blixard.vm.name",
  "blixard.group.name",
] as const);
const edgeKeys = new Set(["blixard.route.name", "blixard.edge.request.result", "client.address", "url.path"] as const);

/** Yields an entry for each span. */
export function* entriesOf(batch: SpanBatch): Generator<Entry> {
  const { bytes } = batch.request;
  const { holder, vm, isExported, copiedFrom } = batch;
  for (const groups = new WireReader(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)); groups.find(1);) {
    const { attributes } = resourceOf(groups.message());
    const isGuest = vm !== undefined && "blixard.vm.id" in attributes;
    const origin: SpanOrigin = { vm, isExported, copiedFrom, service: attributes["service.name"], isGuest };
    for (const scopes = groups.message(); scopes.find(2);) {
      for (const sent = scopes.message(); sent.find(2);) {
        const span = sent.end - sent.start > MAXIMUM_SPAN_BYTES ? shortenSpan(sent) : sent;
        const facts = readSpanFacts(span);
        const stored = { origin, bytes: span.bytes.subarray(span.start + facts.traceIdBytes, span.end) };
        yield { holder, head: headOf(span, facts, origin, batch), spans: [stored] };
      }
    }
  }
}

function headOf(span: WireReader, facts: SpanFacts, { vm, service, isGuest }: SpanOrigin, batch: SpanBatch): Head {
  const { traceId } = facts;
  // Clients can name any project in their spans.
  const named = vm || service === CLIENT_SERVICE_NAME ? {} : readTexts(span, spanFields.attributes, subjectKeys);
  const vmName = vm?.vmName ?? named["blixard.vm.name"] ?? "";
  const request = vm && facts.isServer ? readRequest(span, facts, service, batch) : undefined;
  const name = request?.name ?? facts.name;
  const { startTimeMs, endTimeMs } = timesOf(facts, batch);
  return {
    traceId,
    startTimeMs,
    endTimeMs,
    spans: 1,
    project: vm?.project ?? named["blixard.project.name"] ?? "",
    vmId: vm?.vmId ?? named["blixard.vm.id"] ?? "",
    vmName,
    group: vm?.owner?.kind === "group" ? vm.owner.name : (named["blixard.group.name"] ?? ""),
    route: request?.route ?? "",
    name,
    service,
    isFailed: facts.isFailed || request?.isFailed === true,
    isOfApplication: vm !== undefined,
    isCheck: request?.isCheck ?? false,
    hasRoot: facts.parentSpanId === "",
    beginsInGuest: isGuest,
    isCopy: batch.copiedFrom !== undefined,
    isExample: batch.exampleIds?.includes(traceId) ?? false,
    texts: [name.toLowerCase(), service.toLowerCase(), vmName, ...(request?.texts ?? [])],
    causes: vm ? facts.causes : [],
    half: request?.half,
  };
}

/** A span has ended before it arrives. One that claims a later time would stay the newest of every list. */
function timesOf({ startTimeMs, endTimeMs }: SpanFacts, { clockOffsetMs = 0, arrivalMs }: SpanBatch) {
  const aheadMs = Math.max(clockOffsetMs, endTimeMs - (arrivalMs + 1));
  const byNode = (timeMs: number): number => microsecondsOf(Math.max(EARLIEST_MS, timeMs - aheadMs)) / 1000;
  return { startTimeMs: byNode(startTimeMs), endTimeMs: byNode(endTimeMs) };
}

function readRequest(span: WireReader, facts: SpanFacts, service: string, { checkPaths = [] }: SpanBatch) {
  const served = readServedRequest(span, spanFields.attributes);
  const method = /^[A-Z]{1,16}$/.test(served.method ?? "") ? (served.method ?? "") : "";
  const status = /^\d{3}$/.test(served.status ?? "") ? (served.status ?? "") : "";
  if (service === EDGE_SERVICE_NAME) {
    const texts = readTexts(span, spanFields.attributes, edgeKeys);
    const result = texts["blixard.edge.request.result"];
    // The proxy records the client only if it samples the request.
    const isHalf = texts["client.address"] === undefined && result !== "unserved" && result !== "unreachable";
    const half = { isOfEdge: true, method, status: result === "failed" || result === "answered" ? status : "" };
    const { "blixard.route.name": route, "url.path": path } = texts;
    return {
      route,
      name: nameOfRequest(facts.name, path),
      texts: [],
      isFailed: false,
      isCheck: false,
      half: isHalf ? half : undefined,
    };
  }
  const isFailed = hasFailed(served) ?? facts.isFailed;
  const isCheck = isCheckAmong(served, checkPaths);
  // The edge makes a span without sampling only for a request that has failed or was slow.
  const isNotable = isFailed || facts.endTimeMs - facts.startTimeMs >= LEAST_SLOW_MS;
  // The nodes have already joined a request that was read from the traffic with the edge's span, if there is one.
  const isHalf = facts.parentSpanId === "" && isNotable && !isCheck && served.caller === undefined;
  const path = harmless(pathOf(served.path));
  const name = nameOfServedRequest(facts.name, path);
  return {
    route: "",
    name,
    texts: name.includes(path) ? [] : [path.toLowerCase()],
    isFailed,
    isCheck,
    half: isHalf ? { isOfEdge: false, method, status } : undefined,
  };
}

/** Joins the entries that belong together. It changes the first one of each. */
export function mergeEntries(entries: Iterable<Entry>): Entry[] {
  const merged: Entry[] = [];
  const byTrace = new Map<string, Entry[]>();
  for (const entry of entries) {
    const ofTrace = byTrace.getOrInsertComputed(entry.head.traceId, () => []);
    const known = ofTrace.findLast((each) => belongTogether(each, entry));
    if (known === undefined) {
      ofTrace.push(entry);
      merged.push(entry);
      continue;
    }
    known.head = joinHeads(known.head, entry.head);
    for (const span of entry.spans) known.spans.push(span);
  }
  return merged;
}

function belongTogether({ holder, head }: Entry, other: Entry): boolean {
  return (
    head.vmId === other.head.vmId &&
    head.group === other.head.group &&
    head.project === other.head.project &&
    head.isOfApplication === other.head.isOfApplication &&
    head.isCopy === other.head.isCopy &&
    holder === other.holder
  );
}

function joinHeads(one: Head, other: Head): Head {
  return Object.assign(joinParts(one, other), {
    vmName: one.vmName || other.vmName,
    isExample: one.isExample || other.isExample,
    texts: unionOf(one.texts, other.texts, MAXIMUM_TEXTS),
    causes: unionOf(one.causes, other.causes, MAXIMUM_CAUSES),
    half: one.half ?? other.half,
  });
}

function unionOf(one: readonly string[], other: readonly string[], maximum: number): readonly string[] {
  const added = other.filter((text) => !one.includes(text));
  return added.length === 0 ? one : [...one, ...added].slice(0, maximum);
}

export function halfOf({ half, traceId, project, vmId, startTimeMs, endTimeMs }: Head): RequestHalf[] {
  return half === undefined || vmId === "" ? [] : [{ ...half, traceId, project, vmId, startTimeMs, endTimeMs }];
}

export function bytesOf({ spans }: Entry): number {
  return spans.reduce((sum, { bytes }) => sum + bytes.length, 0);
}
