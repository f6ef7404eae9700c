/** TelemetryService: traces from this node's recorder, and spans from clients. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { GetTraceRequest, RecordSpansRequest, Span, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { spansFromRequest, spanToMessage } from "#wire/span-message.ts";
import type { TraceReader } from "../ports.ts";
import { createCardinalityHandler, type CardinalityHandlerOptions } from "./cardinality-handler.ts";
import { createDiagnoseTelemetry, type DiagnoseTelemetryOptions } from "./diagnose-telemetry.ts";
import { createLogLevelHandler, type LogLevelHandlerOptions } from "./log-level-handler.ts";
import { createTraceRulesHandler, type TraceRulesHandlerOptions } from "./trace-rules-handler.ts";

export interface NodeTelemetryHandlerOptions
  extends LogLevelHandlerOptions, DiagnoseTelemetryOptions, CardinalityHandlerOptions {
  readonly traces: TraceReader;
}

export interface TelemetryHandlerOptions extends NodeTelemetryHandlerOptions, TraceRulesHandlerOptions {
  readonly cache: Pick<WatchCache, "snapshot">;
  /** Parts of a trace on other nodes. */
  readonly collectTrace: (traceId: string, signal: AbortSignal) => Promise<CollectedSpans>;
}

export interface CollectedSpans {
  readonly spans: readonly Span[];
  readonly droppedSpans: number;
  /** IDs of nodes that did not respond. */
  readonly silentNodeIds: readonly string[];
}

const TRACE_ID = /^(?!0{32})[0-9a-f]{32}$/;
const MAXIMUM_SPANS = 256;
/** Spans from clients cannot claim to be from a node. */
const CLIENT_SERVICE_NAME = "blixard-cli";

/** Methods about the node that is called. */
export function createNodeTelemetryHandler(options: NodeTelemetryHandlerOptions) {
  return {
    ...createLogLevelHandler(options),
    ...createDiagnoseTelemetry(options),
    ...createCardinalityHandler(options),
    recordSpans(request: RecordSpansRequest) {
      const { spans } = request;
      if (spans.length > MAXIMUM_SPANS) {
        throw invalid("spans", `${spans.length} spans are too many`, `Send at most ${MAXIMUM_SPANS} at a time.`);
      }
      const source = { serviceName: CLIENT_SERVICE_NAME };
      return { accepted: options.traces.ingest(spansFromRequest(request), source).accepted };
    },
  };
}

export function createTelemetryHandler(options: TelemetryHandlerOptions): ServiceImpl<typeof TelemetryService> {
  const { traces, cache } = options;

  function traceIdOf({ subject, operation }: GetTraceRequest): string {
    switch (subject.case) {
      case "traceId":
        if (TRACE_ID.test(subject.value)) return subject.value;
        throw invalid("traceId", "this is not a trace id", "Use 32 lower-case hex digits.");
      case "vm":
        return traceIdOfVm(subject.value, operation);
      default:
        throw invalid("subject", "the request is empty", "Give a trace id or a VM.");
    }
  }

  function traceIdOfVm(reference: string, operation: string): string {
    const vm = findVm(cache.snapshot(), reference);
    const traceId =
      operation === "move" ? vm.placement?.move?.trace?.traceId : traceIdOfOperation(vm.intent, operation);
    if (traceId !== undefined) return traceId;
    throw new BlixardError("TRACE_NOT_FOUND", `VM ${vm.intent.name} has no trace of that operation`, {
      field: "operation",
      hint: 'Use "create", "latest", "move" after it was moved to another node, or the id of one of its last operations (`blixard vm get -o json`).',
    });
  }

  return {
    ...createTraceRulesHandler(options),
    ...createNodeTelemetryHandler(options),
    async getTrace(request, { signal }) {
      const traceId = traceIdOf(request);
      const own = traces.trace(traceId);
      const others = await options.collectTrace(traceId, signal);
      const spans = [...(own?.spans.map((span) => spanToMessage(span, own.exported)) ?? []), ...others.spans];
      if (spans.length === 0) throw unknownTrace(traceId, others.silentNodeIds);
      return {
        traceId,
        spans: spans.toSorted((left, right) => Number(left.startTimeUnixNano - right.startTimeUnixNano)),
        droppedSpans: BigInt((own?.droppedSpans ?? 0) + others.droppedSpans),
        silentNodes: [...others.silentNodeIds],
      };
    },
  };
}

function unknownTrace(traceId: string, silentNodeIds: readonly string[]): BlixardError {
  const silent = silentNodeIds.length === 0 ? "" : `, and ${silentNodeIds.join(", ")} did not answer`;
  return new BlixardError("TRACE_NOT_FOUND", `no node has spans of trace ${traceId}${silent}`, {
    hint: "The trace may have been removed to free memory, or it is older than the last start of the nodes. Nodes do not keep single calls of clients that send no trace.",
  });
}

/** Absent if the operation is unknown or was not traced. */
function traceIdOfOperation(intent: VmIntent, operation: string): string | undefined {
  if (operation === "" || operation === "create") return intent.origin?.traceId;
  if (operation === "latest") return intent.operations.at(0)?.trace?.traceId;
  return intent.operations.find((known) => known.operationId === operation)?.trace?.traceId;
}
