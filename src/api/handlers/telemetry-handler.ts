/** TelemetryService: traces from the memory of the nodes, and spans from clients. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import { durationMs } from "@bufbuild/protobuf/wkt";
import {
  GetCardinalityResponseSchema,
  type GetTraceRequest,
  type RecordSpansRequest,
  type SearchTracesRequest,
  type TelemetryService,
  TraceRuleSchema,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import { invalid } from "#model/names.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { newest } from "#kinds/backup-view.ts";
import { findVm } from "#store/cache/find.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { spansFromRequest, traceSummaryMapping } from "#wire/span-message.ts";
import type { TraceRules } from "#control/trace-rules.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { joinSummaries, type TraceQuery, traceSearchLimits } from "#model/telemetry/trace-search.ts";
import type { OtherTraces } from "#peer/other-traces.ts";
import { hasRole, ownProjects, type Principal, selectProjects } from "#model/access/principal.ts";
import { mapModel } from "#wire/mapping.ts";
import { callerOf, principalOf, requestOf } from "../call/call.ts";
import type { CardinalityReader, TraceReader } from "../ports.ts";
import { createDiagnoseTelemetry, type DiagnoseTelemetryOptions } from "./diagnose-telemetry.ts";
import { createLogLevelHandler, type LogLevelHandlerOptions } from "./log-level-handler.ts";
import { readTrace } from "./machine-handler.ts";
import { visibleSpans, withoutCommands } from "./visible-spans.ts";

export interface NodeTelemetryHandlerOptions
  extends LogLevelHandlerOptions, DiagnoseTelemetryOptions, CardinalityHandlerOptions {
  readonly traces: TraceReader;
}

export interface TelemetryHandlerOptions extends NodeTelemetryHandlerOptions, TraceRulesHandlerOptions {
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly otherTraces: OtherTraces;
  readonly nodeId: string;
}

const TRACE_ID = /^(?!0{32})[0-9a-f]{32}$/;
const MAXIMUM_SPANS = 256;
const MAXIMUM_GUEST_SPANS = 4_000;

/** Methods about the node that is called. */
export function createNodeTelemetryHandler(options: NodeTelemetryHandlerOptions) {
  return {
    ...createLogLevelHandler(options),
    ...createDiagnoseTelemetry(options),
    ...createCardinalityHandler(options),
    recordSpans(request: RecordSpansRequest, { values }: HandlerContext) {
      const { spans } = request;
      if (spans.length > MAXIMUM_SPANS) {
        throw invalid("spans", `${spans.length} spans are too many`, `Send at most ${MAXIMUM_SPANS} at a time.`);
      }
      const source = { serviceName: CLIENT_SERVICE_NAME, caller: callerOf(values) };
      return { accepted: options.traces.ingest(spansFromRequest(request), source).accepted };
    },
  };
}

export function createTelemetryHandler(options: TelemetryHandlerOptions): ServiceImpl<typeof TelemetryService> {
  const { traces, cache } = options;

  /** A guest can choose the ID of any trace, so only its own project sees it in the trace of a VM. */
  function subjectOf({ subject, operation, project }: GetTraceRequest, principal: Principal) {
    switch (subject.case) {
      case "traceId":
        if (TRACE_ID.test(subject.value)) return { traceId: subject.value, guests: visibleProjects(principal) };
        throw invalid("traceId", "this is not a trace id", "Use 32 lower-case hex digits.");
      case "vm": {
        const vm = findVm(cache.snapshot(), subject.value, project);
        return { traceId: traceIdOfVm(vm, operation), guests: [vm.intent.project] };
      }
      default:
        throw invalid("subject", "the request is empty", "Give a trace id or a VM.");
    }
  }

  function queryOf(request: SearchTracesRequest, principal: Principal): TraceQuery {
    const { vm, project, text, onlyFailed, withoutGuests, withoutNodes, minimumDuration, limit } = request;
    const { textLength, maximumResults, defaultResults } = traceSearchLimits;
    if (text.length > textLength)
      throw invalid("text", "the text is too long", `Use at most ${textLength} characters.`);
    if (limit > maximumResults)
      throw invalid("limit", `${limit} traces are too many`, `Use at most ${maximumResults}.`);
    return {
      projects: request.allProjects ? visibleProjects(principal) : [project],
      vmId: vm === "" ? "" : findVm(cache.snapshot(), vm, project).intent.id,
      text,
      onlyFailed,
      withoutGuests,
      withoutNodes,
      minimumDurationMs: minimumDuration === undefined ? 0 : durationMs(minimumDuration),
      limit: limit || defaultResults,
    };
  }

  function traceIdOfVm(vm: Vm, operation: string): string {
    const backups = operation === "backup" ? cache.snapshot().backups.jobsOfVm(vm.intent) : [];
    const backup = newest(
      backups.filter(({ kind }) => kind === "backup"),
      ({ created }) => created?.time,
    );
    const traceId =
      backup?.created?.trace?.traceId ??
      (operation === "move" ? vm.placement?.move?.trace?.traceId : traceIdOfOperation(vm.intent, operation));
    if (traceId !== undefined) return traceId;
    throw new BlixardError("TRACE_NOT_FOUND", `VM ${vm.intent.name} has no trace of that operation`, {
      field: "operation",
      hint: 'Use "create", "latest", "backup" after a backup, "move" after it was moved to another node, or the id of one of its last operations (`blixard vm get -o json`).',
    });
  }

  return {
    ...createTraceRulesHandler(options),
    ...createNodeTelemetryHandler(options),
    async getTrace(request, { signal, values }) {
      const principal = principalOf(values);
      const { traceId, guests } = subjectOf(request, principal);
      const own = await readTrace(options, traceId, guests);
      const others = await options.otherTraces.read(traceId, guests, signal);
      const parts = [own, ...others.parts];
      const projectOfVm = (vmId: string) => cache.snapshot().intents.get(vmId)?.value.project;
      // Spans of guests have no say in what else the caller sees.
      const spans = [
        ...visibleSpans(
          parts.flatMap((part) => part.spans),
          principal,
          projectOfVm,
        ),
        ...parts.flatMap((part) => part.guestSpans).slice(0, MAXIMUM_GUEST_SPANS),
      ];
      if (spans.length === 0) throw unknownTrace(traceId, others.silentNodeIds);
      const excess = parts.reduce((sum, part) => sum + part.guestSpans.length, -MAXIMUM_GUEST_SPANS);
      return {
        traceId,
        spans: spans
          .map((span) => withoutCommands(span, principal))
          .toSorted((left, right) => Number(left.startTimeUnixNano - right.startTimeUnixNano)),
        droppedSpans: BigInt(parts.reduce((sum, part) => sum + part.droppedSpans, Math.max(0, excess))),
        silentNodes: [...others.silentNodeIds],
      };
    },
    async searchTraces(request, { signal, values }) {
      const query = queryOf(request, principalOf(values));
      const [own, others] = await Promise.all([traces.search(query), options.otherTraces.search(query, signal)]);
      const found = joinSummaries([own, ...others.parts].flat(), query.limit);
      return { traces: found.map(traceSummaryMapping.toWire), silentNodes: [...others.silentNodeIds] };
    },
  };
}

function visibleProjects(principal: Principal): TraceQuery["projects"] {
  return hasRole(principal, "viewer") ? undefined : ownProjects(principal);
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

// --- TelemetryService: number of series per metric, and a forecast.

interface CardinalityHandlerOptions {
  readonly cardinality: CardinalityReader;
}

const DEFAULT_ADDITIONAL_VMS = 1_000;
const DEFAULT_ADDITIONAL_ATTRIBUTE_VALUES = 10;

function createCardinalityHandler({
  cardinality,
}: CardinalityHandlerOptions): Pick<ServiceImpl<typeof TelemetryService>, "getCardinality"> {
  return {
    getCardinality(request) {
      const report = cardinality.read({
        additionalVms: request.additionalVms || DEFAULT_ADDITIONAL_VMS,
        additionalAttributeValues: request.additionalAttributeValues || DEFAULT_ADDITIONAL_ATTRIBUTE_VALUES,
      });
      return cardinalityToMessage(report);
    },
  };
}

const cardinalityToMessage = mapModel<ReturnType<CardinalityReader["read"]>>().oneWayTo(GetCardinalityResponseSchema);

// --- TelemetryService: trace rules. `control/` makes all decisions.

interface TraceRulesHandlerOptions {
  readonly traceRules: TraceRules;
}

type TraceRulesHandler = Pick<
  ServiceImpl<typeof TelemetryService>,
  "createTraceRule" | "listTraceRules" | "deleteTraceRule"
>;

function createTraceRulesHandler({ traceRules }: TraceRulesHandlerOptions): TraceRulesHandler {
  return {
    async createTraceRule({ vm, duration, ...request }, context) {
      if (duration === undefined) throw invalid("duration", "the duration is missing", "Use 1 s to 24 h.");
      const rule = await traceRules.create({ vm, durationMs: durationMs(duration) }, requestOf(request, context));
      return { rule: ruleToMessage(rule) };
    },
    listTraceRules(request, { values }) {
      const isSelected = selectProjects(principalOf(values), request);
      return {
        rules: traceRules
          .list()
          .filter(({ project }) => isSelected(project))
          .map(ruleToMessage),
      };
    },
    async deleteTraceRule({ ruleId, ...request }, context) {
      await traceRules.delete(ruleId, requestOf(request, context));
      return {};
    },
  };
}

const ruleToMessage = mapModel<TraceRule>().oneWayTo(TraceRuleSchema, { ruleId: { property: "id" } });
