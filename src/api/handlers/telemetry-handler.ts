/** TelemetryService: traces from this node's recorder, and spans from clients. */
import type { ServiceImpl } from "@connectrpc/connect";
import { create } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import {
  type GetTraceRequest,
  type RecordSpansRequest,
  type Span,
  type TelemetryService,
  type TraceRule as TraceRuleMessage,
  TraceRuleSchema,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { newest } from "#kinds/backup-view.ts";
import { findVm } from "#store/cache/find.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { spansFromRequest, spanToMessage } from "#wire/span-message.ts";
import type { TraceRules } from "#control/trace-rules.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { selectProjects } from "#model/access/principal.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { principalOf, requestOf } from "../call/call.ts";
import type { CardinalityForecast, CardinalityReader, TraceReader } from "../ports.ts";
import { createDiagnoseTelemetry, type DiagnoseTelemetryOptions } from "./diagnose-telemetry.ts";
import { createLogLevelHandler, type LogLevelHandlerOptions } from "./log-level-handler.ts";
import { CLIENT_SERVICE_NAME, visibleSpans } from "./visible-spans.ts";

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

  function traceIdOf({ subject, operation, project }: GetTraceRequest): string {
    switch (subject.case) {
      case "traceId":
        if (TRACE_ID.test(subject.value)) return subject.value;
        throw invalid("traceId", "this is not a trace id", "Use 32 lower-case hex digits.");
      case "vm":
        return traceIdOfVm(findVm(cache.snapshot(), subject.value, project), operation);
      default:
        throw invalid("subject", "the request is empty", "Give a trace id or a VM.");
    }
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
      const traceId = traceIdOf(request);
      const own = traces.trace(traceId);
      const others = await options.collectTrace(traceId, signal);
      const all = [...(own?.spans.map((span) => spanToMessage(span, own.exported)) ?? []), ...others.spans];
      const spans = visibleSpans(all, principalOf(values), (vmId) => cache.snapshot().intents.get(vmId)?.value.project);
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
      const { metrics, series, samples, vms, forecast } = cardinality.read({
        additionalVms: request.additionalVms || DEFAULT_ADDITIONAL_VMS,
        additionalAttributeValues: request.additionalAttributeValues || DEFAULT_ADDITIONAL_ATTRIBUTE_VALUES,
      });
      return {
        metrics: metrics.map((metric) => ({
          ...metric,
          overflows: BigInt(metric.overflows),
          attributes: [...metric.attributes],
          forecast: forecastToMessage(metric.forecast),
        })),
        series: BigInt(series),
        samples: BigInt(samples),
        vms,
        forecast: forecastToMessage(forecast),
      };
    },
  };
}

function forecastToMessage(forecast: CardinalityForecast) {
  const { seriesWithAdditionalVms, seriesWithAdditionalAttribute, vmsUntilLimit } = forecast;
  return {
    seriesWithAdditionalVms: BigInt(seriesWithAdditionalVms),
    seriesWithAdditionalAttribute: BigInt(seriesWithAdditionalAttribute),
    ...(vmsUntilLimit === undefined ? {} : { vmsUntilLimit: BigInt(vmsUntilLimit) }),
  };
}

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

function ruleToMessage(rule: TraceRule): TraceRuleMessage {
  return create(TraceRuleSchema, {
    ruleId: rule.id,
    vmId: rule.vmId,
    project: rule.project,
    vmName: rule.vmName,
    createTime: timeToMessage(rule.createTimeMs),
    expireTime: timeToMessage(rule.expireTimeMs),
    traceId: rule.traceId ?? "",
  });
}
