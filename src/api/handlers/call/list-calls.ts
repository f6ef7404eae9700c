/** `UsageService.ListCalls` */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import {
  CallOrder,
  type CallPeriod,
  type ListCallsRequest,
  type ListCallsResponseSchema,
} from "#gen/api/blixard/v1/call_pb.ts";
import type { CallParty } from "#model/calls/call-counts.ts";
import { callQueryLimits, chartStepMsOf, DEFAULT_PERIOD_MS, isAmong, type Period } from "#model/calls/call-query.ts";
import { invalid } from "#model/names.ts";
import { durationToMessage, timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import type { ServerPorts } from "../../ports.ts";
import { createProjectAges } from "../earlier-projects.ts";
import { createEndNames, findSubjects, type NamedSubjects } from "./call-names.ts";
import { type CallSide, describePoints, describeRows } from "./describe-calls.ts";
import { gatherCalls } from "./gather-calls.ts";

type Scope = Period & { readonly version: number };

const orderCodec = createEnumCodec(CallOrder);

export async function listCalls(
  ports: ServerPorts,
  request: ListCallsRequest,
  signal: AbortSignal,
): Promise<MessageInitShape<typeof ListCallsResponseSchema>> {
  const { project, text } = request;
  const [view, nowMs] = [ports.cache.snapshot(), ports.clock.now()];
  const choice = parseChoice(request);
  const named = findSubjects(view, project, request.name);
  const { subjects } = named;
  const scope = parseScope("period", request.period, named, nowMs);
  const hasOwnTimes = (request.baseline?.startTime ?? request.baseline?.endTime) !== undefined;
  const baselineScope = request.baseline && {
    ...parseScope("baseline", request.baseline, named, nowMs),
    ...(!hasOwnTimes && timesOf(scope)),
  };
  const earliestMs = createProjectAges(view, nowMs).createTimeOf(project);

  async function gather(own: Scope, stepMs: number) {
    const query = { ...own, project, earliestMs, subjects, text, order: choice.order ?? "time", stepMs };
    const found = await gatherCalls(ports, query, signal);
    return { ...found, version: own.version, endMs: Math.max(found.startMs, Math.min(found.endMs, nowMs)) };
  }

  const [present, baseline] = await Promise.all([
    gather(scope, request.withPoints ? chartStepMsOf(scope) : 0),
    baselineScope && gather(baselineScope, 0),
  ]);
  const both = [present, baseline ?? present];
  const isMeant = (party: CallParty): boolean => subjects.length === 0 || isAmong(subjects, party);
  const linksOf = ({ links }: CallSide) =>
    links
      .filter(({ link }) => isMeant(link.caller) || isMeant(link.callee))
      .map((each) => ({ ...each, operation: "" }));
  if (!named.exists && both.flatMap(linksOf).length === 0) throw unknownSubject(named, project);

  const sides = { subjects, present, baseline, nameEnd: createEndNames(view, project) };
  const { rows, count } = describeRows(sides, (side) => side.rows, choice);
  const parties = groupOf(named) === "" ? [] : present.links.flatMap(({ link }) => [link.caller, link.callee]);
  const versions = new Set(
    parties.filter((party) => party.version !== 0 && isMeant(party)).map((party) => party.version),
  );
  return {
    subject: named.description,
    period: scopeToMessage(present),
    ...(baseline && { baseline: scopeToMessage(baseline) }),
    rows,
    rowCount: count,
    links: describeRows(sides, linksOf, { order: "time", limit: callQueryLimits.maximumRows }).rows,
    points: describePoints(present, nowMs),
    ...(request.withPoints && { step: durationToMessage(present.stepMs) }),
    versions: [...versions].toSorted((one, other) => other - one),
    group: versions.size === 0 ? "" : groupOf(named),
    silentNodeIds: [...new Set(both.flatMap(({ silentNodeIds }) => silentNodeIds))],
    lossyNodeIds: [...new Set(both.flatMap(({ lossyNodeIds }) => lossyNodeIds))],
    partial: both.some(({ isPartial }) => isPartial),
  };
}

function parseChoice({ text, limit, order }: ListCallsRequest) {
  const { textLength, maximumRows, defaultRows } = callQueryLimits;
  if (text.length > textLength) throw invalid("text", "the text is too long", `Use at most ${textLength} characters.`);
  if (limit > maximumRows) throw invalid("limit", `${limit} rows are too many`, `Use at most ${maximumRows}.`);
  const known = orderCodec.fromWire(order);
  if (known === undefined && order !== CallOrder.UNSPECIFIED)
    throw invalid("order", "the order is unknown", "Use one that `CallOrder` lists.");
  return { order: known, limit: limit || defaultRows };
}

function parseScope(field: string, period: CallPeriod | undefined, named: NamedSubjects, nowMs: number): Scope {
  const { startTime, endTime, version = 0 } = period ?? {};
  // A call that has ended in this very millisecond counts too.
  const endMs = Math.min(endTime === undefined ? Infinity : timeFromMessage(endTime), nowMs + 1);
  const startMs = startTime === undefined ? endMs - DEFAULT_PERIOD_MS : timeFromMessage(startTime);
  if (startMs > nowMs) throw invalid(field, `the ${field} begins in the future`, "Check the date, and the time zone.");
  if (!(startMs < endMs)) throw invalid(field, `the ${field} ends before it begins`, "Give the earlier time first.");
  if (endMs - startMs > callQueryLimits.periodMs)
    throw invalid(field, "nodes do not keep counts for this long", "Ask for at most a year.");
  if (version !== 0 && groupOf(named) === "")
    throw invalid(field, `${named.description} has no versions`, "Name one service or group, or compare two periods.");
  return { startMs, endMs, version };
}

/** Empty: the name cannot mean exactly one group. */
function groupOf({ subjects }: NamedSubjects): string {
  const [first, second] = subjects.filter(({ kind }) => kind === "group");
  return second === undefined ? (first?.name ?? "") : "";
}

function timesOf({ startMs, endMs }: Period): Period {
  return { startMs, endMs };
}

function scopeToMessage({ startMs, endMs, version }: Scope) {
  return { startTime: timeToMessage(startMs), endTime: timeToMessage(endMs), version };
}

function unknownSubject({ description }: NamedSubjects, project: string): BlixardError {
  const subject = description.includes(" ") ? description : `service, stack, group, job or VM ${description}`;
  return new BlixardError(
    "OBJECT_NOT_FOUND",
    `project ${project} has no ${subject}, and no calls of one in this period`,
    {
      field: "name",
      hint: "Check the name and the project. Without a name, `blixard calls` lists all calls of the project.",
    },
  );
}
