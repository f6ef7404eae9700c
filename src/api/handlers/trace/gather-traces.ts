/**
 * Puts traces and their lists together from the parts that the nodes have. Each takes up to three rounds:
 *
 *   what was asked for ─► the other halves of requests that were not sampled ─► the parts that are still missing
 */
import type { CallOptions, Client } from "@connectrpc/connect";
import type { MachineService, ReadTraceResponse } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { type Span, SpanKind } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import { findMissingAncestors } from "#model/telemetry/choose-spans.ts";
import { pairHalves, type RequestHalf, type RequestPair } from "#model/telemetry/request-halves.ts";
import type { TraceChoice } from "#model/telemetry/trace-history.ts";
import {
  ANY_ATTRIBUTE,
  isInProjects,
  isListed,
  joinSummaries,
  limitOfNode,
  rankOf,
  type TraceQuery,
  type TraceScope,
  type TraceSummary,
} from "#model/telemetry/trace-search.ts";
import { hasFailed } from "#view/fold-spans.ts";
import { projectsToMessage, traceSummaryMapping } from "#wire/span-message.ts";
import type { ServerPorts } from "../../ports.ts";
import { askNodes, machineServiceOf } from "../ask-nodes.ts";
import { createProjectAges } from "../earlier-projects.ts";
import { halfMapping, queryToMessage } from "./node-traces.ts";

export interface GatheredTrace {
  readonly ofNodes: readonly Span[];
  readonly ofApplications: readonly Span[];
  /** Defined if the trace was joined from two. */
  readonly pair: RequestPair | undefined;
  readonly droppedSpans: number;
  readonly exported: boolean;
  readonly silentNodes: string[];
}

export interface GatheredList {
  readonly traces: readonly TraceSummary[];
  readonly isPartial: boolean;
  readonly silentNodes: string[];
}

type Ask = (client: Client<typeof MachineService>, options: CallOptions, nodeId: string) => Promise<void>;
type Rounds = ReturnType<typeof createRounds>;

const MAXIMUM_MOMENTS = 400;
/** The ancestors of a failed span are followed through so many further VMs or nodes whose parts are cut. */
const ANCESTOR_ROUNDS = 8;
const MAXIMUM_WANTED_SPANS = 1_000;

/** @param nodeIds default: all that are alive */
export async function gatherTrace(
  ports: ServerPorts,
  traceId: string,
  { guests, withCopies, nodeIds }: TraceChoice & { readonly nodeIds?: readonly string[] | undefined },
  signal: AbortSignal,
): Promise<GatheredTrace> {
  const rounds = createRounds(ports, signal, nodeIds);
  const read = (id: string, projects: TraceScope["projects"]): Promise<ReadTraceResponse[]> =>
    readWithAncestors(async (wantedSpanIds) => {
      const parts: ReadTraceResponse[] = [];
      const request = { traceId: id, guests: projectsToMessage(projects), withCopies, wantedSpanIds };
      await rounds.ask(async (client, options) => void parts.push(await client.readTrace(request, options)));
      return parts;
    });

  const own = await read(traceId, guests);
  const pairs = await findPairs(
    rounds,
    own.flatMap(({ halves }) => halves.map(halfMapping.fromWire)),
    guests,
  );
  const pair = pairs.find(({ edge, application }) => edge.traceId === traceId || application.traceId === traceId);
  const otherId = pair && (pair.edge.traceId === traceId ? pair.application : pair.edge).traceId;
  const parts = [...own, ...(pair && otherId ? await read(otherId, [pair.edge.project]) : [])];
  return {
    // The guest has chosen the ID of its half, so what nodes have under that ID does not belong here.
    ofNodes: distinct(own.flatMap(({ spans }) => spans)),
    ofApplications: distinct(parts.flatMap(({ guestSpans }) => guestSpans)),
    pair,
    droppedSpans: parts.reduce((sum, part) => sum + part.droppedSpans, 0),
    exported: own.some(({ exported }) => exported),
    silentNodes: rounds.silentNodes,
  };
}

/** A node that cuts its part cannot know which of its spans have led to a failure elsewhere, so it is asked again. */
async function readWithAncestors(
  read: (wantedSpanIds: string[]) => Promise<ReadTraceResponse[]>,
): Promise<ReadTraceResponse[]> {
  let wanted = new Set<string>();
  for (let round = 0; ; round++) {
    const parts = await read([...wanted].slice(0, MAXIMUM_WANTED_SPANS));
    if (round === ANCESTOR_ROUNDS || parts.every(({ droppedSpans }) => droppedSpans === 0)) return parts;
    const missing = findMissingAncestors(
      parts.flatMap(({ spans, guestSpans }) => [...spans, ...guestSpans]),
      hasFailed,
    );
    if (missing.isSubsetOf(wanted)) return parts;
    wanted = wanted.union(missing);
  }
}

/** Makes the request of the application a child of the edge's span. */
export function joinHalves({ ofApplications, pair }: GatheredTrace): readonly Span[] {
  const isRootOf = (half: RequestHalf | undefined, span: Span): boolean =>
    span.traceId === half?.traceId && span.parentSpanId === "" && span.kind === SpanKind.SERVER;
  const edge = ofApplications.find((span) => !span.guest && isRootOf(pair?.edge, span));
  if (edge === undefined) return ofApplications;
  return ofApplications.map((span) =>
    isRootOf(pair?.application, span) ? { ...span, parentSpanId: edge.spanId } : span,
  );
}

/** Names have an index, and the values of attributes have none. So those are searched only if no name has the text. */
export async function searchList(ports: ServerPorts, query: TraceQuery, signal: AbortSignal): Promise<GatheredList> {
  const byName = await gatherList(ports, query, signal);
  if (query.text === "" || byName.traces.length > 0) return byName;
  const attributes = { ...query.attributes, [ANY_ATTRIBUTE]: query.text };
  const byValue = await gatherList(ports, { ...query, text: "", attributes }, signal);
  return { ...byValue, isPartial: byName.isPartial || byValue.isPartial };
}

async function gatherList(ports: ServerPorts, asked: TraceQuery, signal: AbortSignal): Promise<GatheredList> {
  const ages = createProjectAges(ports.cache.snapshot(), ports.clock.now());
  const query = ages.narrow(asked);
  const rounds = createRounds(ports, signal);
  const limit = limitOfNode(query);
  const request = queryToMessage({ ...query, limit });
  const found = { traces: [] as TraceSummary[], copies: [] as TraceSummary[], halves: [] as RequestHalf[] };
  /** A node's answer has all that it has of these traces. */
  const answered = new Map<string, ReadonlySet<string>>();
  let isPartial = false;

  /** @param idsOf undefined: the node searches */
  const ask = (idsOf?: (nodeId: string) => string[]): Promise<void> =>
    rounds.ask(async (client, options, nodeId) => {
      const traceIds = idsOf?.(nodeId);
      if (traceIds?.length === 0) return;
      if (traceIds === undefined && !canSearch(ports, nodeId, query)) return void rounds.silentNodes.push(nodeId);
      const answer = await client.findTraces({ ...request, traceIds: traceIds ?? [] }, options);
      const isWanted = (trace: TraceSummary): boolean =>
        isInProjects(query.projects, trace.project) && ages.hasTrace(trace);
      found.traces.push(...answer.traces.map(traceSummaryMapping.fromWire).filter(isWanted));
      found.copies.push(...answer.copies.map(traceSummaryMapping.fromWire).filter(isWanted));
      found.halves.push(...answer.halves.map(halfMapping.fromWire));
      answered.set(nodeId, new Set([...answer.traces, ...answer.copies].map(({ traceId }) => traceId)));
      isPartial ||= answer.isPartial;
    });
  const best = (traces: TraceSummary[], count: number): TraceSummary[] =>
    traces.sort((one, other) => rankOf(query.order, other) - rankOf(query.order, one)).slice(0, count);

  await ask();
  // A node knows only its part of a trace, so the whole one may not match.
  const matching = joinSummaries(found.traces, found.copies).filter((trace) => isListed(query, trace));
  const wanted = new Set(best(matching, limit).map(({ traceId }) => traceId));
  const allPairs = await findPairs(
    rounds,
    found.halves.filter(({ traceId }) => wanted.has(traceId)),
    query.projects,
  );
  const pairs = allPairs.filter(({ edge, application }) => wanted.has(edge.traceId) || wanted.has(application.traceId));
  for (const { edge, application } of pairs) wanted.add(edge.traceId).add(application.traceId);
  await ask((nodeId) => [...wanted.difference(answered.get(nodeId) ?? new Set())]);

  // The log of the application has the ID of its half.
  const joinedIds = new Map(pairs.map(({ edge, application }) => [edge.traceId, application.traceId]));
  const halvesAndWholes = joinSummaries(found.traces, found.copies)
    .filter(({ traceId }) => wanted.has(traceId))
    .map((trace) => ({ ...trace, traceId: joinedIds.get(trace.traceId) ?? trace.traceId }));
  const traces = joinSummaries(halvesAndWholes).filter((trace) => isListed(query, trace));
  return { traces: best(traces, query.limit), isPartial, silentNodes: rounds.silentNodes };
}

function canSearch({ nodeId: ownId, cache }: ServerPorts, nodeId: string, { attributes }: TraceQuery): boolean {
  if (nodeId === ownId || Object.keys(attributes).length === 0) return true;
  return hasFeature(cache.snapshot().node(nodeId) ?? {}, "attributeSearch");
}

/** It also returns pairs of neighbours, which it has to look at so as not to take their halves. */
async function findPairs(
  rounds: Rounds,
  known: readonly RequestHalf[],
  projects: TraceScope["projects"],
): Promise<RequestPair[]> {
  if (known.length === 0) return [];
  const near = known.slice(0, MAXIMUM_MOMENTS).map(({ vmId, startTimeMs }) => ({ vmId, startTimeMs }));
  const halves = [...known];
  await rounds.ask(async (client, options) => {
    const answer = await client.findTraces({ projects: projectsToMessage(projects), near }, options);
    for (const half of answer.halves) halves.push(halfMapping.fromWire(half));
  });
  return pairHalves(halves.filter(({ project }) => isInProjects(projects, project)));
}

/** A node that is silent in one round is not asked again, because each time would cost its timeout. */
function createRounds(ports: ServerPorts, signal: AbortSignal, only?: readonly string[]) {
  const alive = new Set([ports.nodeId, ...ports.cache.snapshot().heartbeats.keys()]);
  const nodeIds = new Set(only ?? alive).intersection(alive);
  const silentNodes: string[] = [];
  return {
    silentNodes,
    async ask(ask: Ask): Promise<void> {
      const asked = [...nodeIds.difference(new Set(silentNodes))];
      const askOne = async (nodeId: string, options: CallOptions) =>
        ask(machineServiceOf(ports, nodeId), options, nodeId);
      silentNodes.push(...(await askNodes(ports, asked, signal, askOne)));
    },
  };
}

/** Servers have copies of some spans. */
function distinct(spans: readonly Span[]): Span[] {
  const keyOf = ({ traceId, spanId, service, attributes }: Span): string =>
    [traceId, spanId, service, attributes["blixard.vm.id"]?.value.value].join();
  return [...new Map(spans.map((span) => [keyOf(span), span])).values()];
}
