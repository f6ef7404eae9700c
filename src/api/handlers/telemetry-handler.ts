/** TelemetryService: traces from the history of the nodes, and spans from clients. */
import type { ServiceImpl } from "@connectrpc/connect";
import { durationMs, type Timestamp } from "@bufbuild/protobuf/wkt";
import {
  type GetTraceRequest,
  type SearchTracesRequest,
  type Span,
  type TelemetryService,
  TraceOrder,
  TraceRuleSchema,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { newest } from "#kinds/declared/backup/backup-records.ts";
import { mostNeededFirst } from "#model/telemetry/choose-spans.ts";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import { invalid, parseObjectName } from "#model/names.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import { spansFromRequest, traceSummaryMapping } from "#wire/span-message.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { type TraceQuery, traceSearchLimits } from "#model/telemetry/trace-search.ts";
import { hasRole, ownProjects, type Principal, selectProjects } from "#model/access/principal.ts";
import { hasFailed } from "#view/fold-spans.ts";
import { mapModel } from "#wire/mapping.ts";
import { callerOf, principalOf, requestOf } from "../call/call.ts";
import type { NodePorts, ServerPorts } from "../ports.ts";
import { createLogLevelHandler } from "./log-level-handler.ts";
import { createProjectAges } from "./earlier-projects.ts";
import { gatherTrace, joinHalves, searchList } from "./trace/gather-traces.ts";
import { createStackNames } from "./trace/stack-names.ts";
import { visibleSpans } from "./trace/visible-spans.ts";

const TRACE_ID = /^(?!0{32})[0-9a-f]{32}$/;
const MAXIMUM_SPANS = 256;
const MAXIMUM_GUEST_SPANS = 4_000;
const DEFAULT_DIAGNOSIS_MS = 30_000;
const MINIMUM_DIAGNOSIS_MS = 1_000;
const MAXIMUM_DIAGNOSIS_MS = 5 * 60_000;
const DEFAULT_ADDITIONAL_VMS = 1_000;
const DEFAULT_ADDITIONAL_ATTRIBUTE_VALUES = 10;

type TelemetryMethods = Partial<ServiceImpl<typeof TelemetryService>>;

/** Methods about the node that is called. */
export function createNodeTelemetryHandler(ports: NodePorts) {
  return {
    ...createLogLevelHandler(ports),
    async *diagnoseTelemetry({ timeout }, { signal }) {
      const timeoutMs = timeout === undefined ? DEFAULT_DIAGNOSIS_MS : durationMs(timeout);
      if (!(timeoutMs >= MINIMUM_DIAGNOSIS_MS && timeoutMs <= MAXIMUM_DIAGNOSIS_MS)) {
        throw invalid("timeout", "the timeout is out of range", "Use 1 s to 5 minutes.");
      }
      yield* ports.diagnoseTelemetry(timeoutMs, signal);
    },
    getCardinality: (request) =>
      ports.readCardinality({
        additionalVms: request.additionalVms || DEFAULT_ADDITIONAL_VMS,
        additionalAttributeValues: request.additionalAttributeValues || DEFAULT_ADDITIONAL_ATTRIBUTE_VALUES,
      }),
    recordSpans(request, { values }) {
      const { spans } = request;
      if (spans.length > MAXIMUM_SPANS) {
        throw invalid("spans", `${spans.length} spans are too many`, `Send at most ${MAXIMUM_SPANS} at a time.`);
      }
      const source = { serviceName: CLIENT_SERVICE_NAME, caller: callerOf(values) };
      return { accepted: ports.traces.ingest(spansFromRequest(request), source).accepted };
    },
  } satisfies TelemetryMethods;
}

export function createTelemetryHandler(ports: ServerPorts): ServiceImpl<typeof TelemetryService> {
  const { cache, clock } = ports;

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
    const {
      vm,
      group,
      route,
      project,
      text,
      onlyFailed,
      withChecks,
      order,
      withoutGuests,
      withoutNodes,
      minimumDuration,
      limit,
    } = request;
    const { textLength, attributeLength, maximumResults, defaultResults } = traceSearchLimits;
    if (text.length > textLength)
      throw invalid("text", "the text is too long", `Use at most ${textLength} characters.`);
    if (limit > maximumResults)
      throw invalid("limit", `${limit} traces are too many`, `Use at most ${maximumResults}.`);
    const attributes = Object.entries(request.attributes);
    if (attributes.length > traceSearchLimits.attributes)
      throw invalid("attributes", "there are too many attributes", `Use at most ${traceSearchLimits.attributes}.`);
    if (attributes.some(([key, value]) => key === "" || key.length + value.length > attributeLength))
      throw invalid(
        "attributes",
        "an attribute is not valid",
        `Give it a name, and at most ${attributeLength} characters.`,
      );
    if (!Object.values(TraceOrder).some((known) => known === order))
      throw invalid("order", "the order is unknown", "Use one that `TraceOrder` lists.");
    return {
      group: group && parseObjectName("group", group, "group"),
      route: route && parseObjectName("route", route, "route"),
      startTimeMs: exactMsOf(request.startTime),
      endTimeMs: exactMsOf(request.endTime),
      order: order === TraceOrder.SLOWEST ? "slowest" : "newest",
      withChecks,
      projects: request.allProjects ? visibleProjects(principal) : [project],
      vmId: vm === "" ? "" : findVm(cache.snapshot(), vm, project).intent.id,
      text,
      attributes: request.attributes,
      onlyFailed,
      withoutGuests,
      withoutNodes,
      minimumDurationMs: minimumDuration === undefined ? 0 : durationMs(minimumDuration),
      limit: limit || defaultResults,
    };
  }

  /** They were not asked, but they have a history too. */
  function withNodesThatAreDown(silentNodes: readonly string[]): string[] {
    const { registrations, heartbeats } = cache.snapshot();
    const isDown = (id: string): boolean =>
      id !== ports.nodeId && !heartbeats.has(id) && cache.snapshot().node(id)?.removed !== true;
    return [...new Set([...silentNodes, ...registrations.keys().filter(isDown)])].toSorted();
  }

  function traceIdOfVm(vm: Vm, operation: string): string {
    const backups = operation === "backup" ? cache.snapshot().backups.jobsOfVm(vm.intent) : [];
    const backup = newest(backups.filter(({ kind }) => kind === "backup"));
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
    ...createTraceRulesHandler(ports),
    ...createNodeTelemetryHandler(ports),
    async getTrace(request, { signal, values }) {
      const principal = principalOf(values);
      const { traceId, guests } = subjectOf(request, principal);
      const trace = await gatherTrace(ports, traceId, { guests, withCopies: true }, signal);
      const silentNodes = withNodesThatAreDown(trace.silentNodes);
      const { hasSpan } = createProjectAges(cache.snapshot(), clock.now());
      const isShown = (span: Span): boolean => hasRole(principal, "viewer") || hasSpan(span);
      const ofNodes = trace.ofNodes.filter(isShown);
      const projectOfVm = (vmId: string) => cache.snapshot().intents.get(vmId)?.value.project;
      const ofGuests = joinHalves(trace).filter(isShown);
      const fitting = new Set(mostNeededFirst(ofGuests, hasFailed).slice(0, MAXIMUM_GUEST_SPANS));
      // Spans of guests have no say in what else the caller sees.
      const spans = [...visibleSpans(ofNodes, principal, projectOfVm), ...ofGuests.filter((span) => fitting.has(span))];
      if (spans.length === 0) throw unknownTrace(traceId, silentNodes);
      const { ofSpan, partiesOf } = createStackNames(cache.snapshot());
      const excess = ofGuests.length - MAXIMUM_GUEST_SPANS;
      return {
        traceId,
        logTraceId: trace.pair?.application.traceId ?? traceId,
        spans: spans
          .map((span) => ({ ...span, stackService: ofSpan(span), ...partiesOf(span) }))
          .toSorted((left, right) => Number(left.startTimeUnixNano - right.startTimeUnixNano)),
        droppedSpans: BigInt(trace.droppedSpans + Math.max(0, excess)),
        silentNodes,
      };
    },
    async searchTraces(request, { signal, values }) {
      const { traces, silentNodes, isPartial } = await searchList(ports, queryOf(request, principalOf(values)), signal);
      const { ofTrace } = createStackNames(cache.snapshot());
      return {
        traces: traces.map((trace) =>
          traceSummaryMapping.toWire({ ...trace, stackService: ofTrace(trace) || undefined }),
        ),
        silentNodes: withNodesThatAreDown(silentNodes),
        partial: isPartial,
      };
    },
  };
}

/** The start of a trace has fractions of a millisecond, and the next page begins there. */
function exactMsOf(time: Timestamp | undefined): number | undefined {
  return time && Number(time.seconds) * 1000 + time.nanos / 1e6;
}

function visibleProjects(principal: Principal): TraceQuery["projects"] {
  return hasRole(principal, "viewer") ? undefined : ownProjects(principal);
}

function unknownTrace(traceId: string, silentNodeIds: readonly string[]): BlixardError {
  const silent = silentNodeIds.length === 0 ? "" : `, and ${silentNodeIds.join(", ")} did not answer`;
  return new BlixardError("TRACE_NOT_FOUND", `no node has spans of trace ${traceId}${silent}`, {
    hint: "Nodes keep traces for a week by default, and less if they reach `history.limit`. The node that has this one may be down.",
  });
}

/** Absent if the operation is unknown or was not traced. */
function traceIdOfOperation(intent: VmIntent, operation: string): string | undefined {
  if (operation === "" || operation === "create") return intent.origin?.traceId;
  if (operation === "latest") return intent.operations.at(0)?.trace?.traceId;
  return intent.operations.find((known) => known.operationId === operation)?.trace?.traceId;
}

function createTraceRulesHandler({ traceRules }: ServerPorts) {
  return {
    async createTraceRule({ vm, duration, ...request }, context) {
      if (duration === undefined) throw invalid("duration", "the duration is missing", "Use 1 s to 24 h.");
      const rule = await traceRules.create({ vm, durationMs: durationMs(duration) }, requestOf(request, context));
      return { rule: ruleToMessage(rule) };
    },
    listTraceRules(request, { values }) {
      const isSelected = selectProjects(principalOf(values), request);
      const rules = traceRules.list().filter(({ project }) => isSelected(project));
      return { rules: rules.map(ruleToMessage) };
    },
    async deleteTraceRule({ ruleId, ...request }, context) {
      await traceRules.delete(ruleId, requestOf(request, context));
      return {};
    },
  } satisfies TelemetryMethods;
}

const ruleToMessage = mapModel<TraceRule>().oneWayTo(TraceRuleSchema, { ruleId: { property: "id" } });
