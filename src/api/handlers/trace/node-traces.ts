/** Both ends of the calls by which a server reads the traces of a node. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import {
  type FindTracesRequest,
  type FindTracesResponseSchema,
  type ReadTraceRequest,
  type ReadTraceResponseSchema,
  RequestHalfSchema,
} from "#gen/api/blixard/node/v1/machine_pb.ts";
import { TraceOrder } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import type { RequestHalf } from "#model/telemetry/request-halves.ts";
import type { KeptSpan, TraceHistory } from "#model/telemetry/trace-history.ts";
import type { FoundTraces, TraceQuery } from "#model/telemetry/trace-search.ts";
import { mapModel } from "#wire/mapping.ts";
import { projectsFromMessage, projectsToMessage, spanToMessage, traceSummaryMapping } from "#wire/span-message.ts";
import type { MachinePorts } from "../../ports.ts";

export const halfMapping = mapModel<RequestHalf>().to(RequestHalfSchema);

export function queryToMessage({ projects, order, ...query }: TraceQuery) {
  const sorted = order === "slowest" ? TraceOrder.SLOWEST : TraceOrder.NEWEST;
  return { ...query, projects: projectsToMessage(projects), order: sorted };
}

/** Returns this node's part of a trace. */
export async function readNodeTrace(
  { traces, nodeId }: MachinePorts,
  { traceId, guests, withCopies, wantedSpanIds }: ReadTraceRequest,
): Promise<MessageInitShape<typeof ReadTraceResponseSchema>> {
  const choice = { guests: projectsFromMessage(guests), withCopies, wantedSpanIds };
  const { spans, halves, ...trace } = await traces.read(traceId, choice);
  const ofNode = ({ span, copiedFrom = nodeId }: KeptSpan) => {
    const message = spanToMessage(span, trace.exported);
    return message.service === CLIENT_SERVICE_NAME ? message : { ...message, nodeId: copiedFrom };
  };
  return {
    ...trace,
    spans: spans.filter(({ isOfApplication }) => !isOfApplication).map(ofNode),
    guestSpans: spans.filter(({ isOfApplication }) => isOfApplication).map(({ span }) => spanToMessage(span, true)),
    halves: halves.map(halfMapping.toWire),
  };
}

export async function findNodeTraces(
  { traces }: MachinePorts,
  request: FindTracesRequest,
): Promise<MessageInitShape<typeof FindTracesResponseSchema>> {
  const found = await find(traces, request);
  return {
    traces: found.traces.map(traceSummaryMapping.toWire),
    copies: found.copies.map(traceSummaryMapping.toWire),
    halves: found.halves.map(halfMapping.toWire),
    isPartial: found.isPartial,
  };
}

async function find(traces: TraceHistory, { traceIds, near, ...request }: FindTracesRequest): Promise<FoundTraces> {
  const projects = projectsFromMessage(request.projects);
  const query: TraceQuery = {
    ...request,
    projects,
    order: request.order === TraceOrder.SLOWEST ? "slowest" : "newest",
  };
  if (traceIds.length > 0) return traces.summarize(traceIds, query);
  if (near.length === 0) return traces.search(query);
  return { traces: [], copies: [], halves: await traces.findHalves(near, projects), isPartial: false };
}
