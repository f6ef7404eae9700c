/** Turns what a user has chosen into the requests for calls and their traces, for the terminal and the browser. */
import { create } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import {
  CallOrder,
  type CallRow,
  type ListCallsRequest,
  ListCallsRequestSchema,
  type ListCallsResponse,
} from "#gen/api/blixard/v1/call_pb.ts";
import {
  type CallOrder as OrderWord,
  DEFAULT_PERIOD_MS,
  type Period,
  SHORTEST_STEP_MS,
} from "#model/calls/call-query.ts";
import { optionalTimeToMessage, timeToMessage } from "#wire/common-codec.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import { timestampMs } from "./time.ts";
import { type OpenPeriod, parseAgeMs, parseTypedTime, periodText } from "./typed-time.ts";

export type Comparison =
  /** Version 0 is the one before. */
  | { readonly kind: "version"; readonly version: number }
  | { readonly kind: "period"; readonly startMsOf: (present: Period, nowMs: number) => number };

export interface CallChoice extends OpenPeriod {
  readonly name: string;
  readonly version: number;
  readonly comparison: Comparison | undefined;
  readonly text: string;
  readonly order: OrderWord | undefined;
  readonly limit: number;
  readonly withPoints: boolean;
}

/** The version before may have ended days ago. */
const PERIOD_OF_VERSIONS_MS = 7 * 86_400_000;
const orderCodec = createEnumCodec(CallOrder);

/** Accepts `previous`, `versions`, `v3`, how much earlier the other period is, or when it begins. */
export function parseComparison(text: string): Comparison | undefined {
  const version = /^(?:versions?|v(?:ersion )?([1-9]\d{0,8}))$/.exec(text);
  if (version !== null) return { kind: "version", version: Number(version[1] ?? 0) };
  if (text === "previous") return { kind: "period", startMsOf: ({ startMs, endMs }) => startMs - (endMs - startMs) };
  const shiftMs = parseAgeMs(text === "yesterday" ? "1d" : text);
  if (shiftMs !== undefined) return { kind: "period", startMsOf: ({ startMs }) => startMs - shiftMs };
  const time = parseTypedTime(text);
  return time && { kind: "period", startMsOf: (_present, nowMs) => time(nowMs).startMs };
}

/** @throws BlixardError INVALID_ARGUMENT if there are no two versions to compare, and the errors of `list` */
export async function askForCalls(
  list: (request: ListCallsRequest) => Promise<ListCallsResponse>,
  { name, version, comparison, text, order, limit, withPoints, ...chosen }: CallChoice,
  nowMs: number,
): Promise<ListCallsResponse> {
  const lengthMs = version !== 0 || comparison?.kind === "version" ? PERIOD_OF_VERSIONS_MS : DEFAULT_PERIOD_MS;
  const endMs = Math.min(chosen.endMs ?? nowMs, nowMs);
  // Nodes count whole steps, so the period before would otherwise share one with this.
  const startMs = Math.floor((chosen.startMs ?? endMs - lengthMs) / SHORTEST_STEP_MS) * SHORTEST_STEP_MS;
  // Without an end, the clock of the cluster says when the present is.
  const period = { startTime: timeToMessage(startMs), endTime: optionalTimeToMessage(chosen.endMs), version };
  const request = {
    name,
    period,
    text,
    limit,
    withPoints,
    order: order ? orderCodec.toWire(order) : CallOrder.UNSPECIFIED,
  };
  if (comparison === undefined) return list(create(ListCallsRequestSchema, request));
  if (comparison.kind === "period") {
    const otherMs = comparison.startMsOf({ startMs, endMs }, nowMs);
    const baseline = { startTime: timeToMessage(otherMs), endTime: timeToMessage(otherMs + endMs - startMs), version };
    return list(create(ListCallsRequestSchema, { ...request, baseline }));
  }
  const all = await list(create(ListCallsRequestSchema, { name, period: { ...period, version: 0 }, limit: 1 }));
  const newer = version || all.versions.find((each) => each !== comparison.version);
  const older = comparison.version || all.versions.find((each) => each < (newer ?? 0));
  if (newer === undefined || older === undefined || ![newer, older].every((each) => all.versions.includes(each)))
    throw noVersions(all);
  const versions = { period: { ...period, version: newer }, baseline: { version: older } };
  return list(create(ListCallsRequestSchema, { ...request, ...versions }));
}

function noVersions({ subject, versions, period }: ListCallsResponse): BlixardError {
  const known = versions.length === 0 ? "no version has calls" : `only these have calls: ${versions.join(", ")}`;
  return new BlixardError("INVALID_ARGUMENT", `the versions of ${subject} cannot be compared, because ${known}`, {
    field: "version",
    hint: `Name one service or group that has run in both versions ${periodText(periodOf(period))}, or compare two periods.`,
  });
}

export function periodOf(period: ListCallsResponse["period"]): Period {
  return { startMs: timestampMs(period?.startTime) ?? 0, endMs: timestampMs(period?.endTime) ?? 0 };
}

/** The spans of this row's calls have these attributes. */
export function attributesOfRow(row: CallRow, { period, group }: ListCallsResponse): Record<string, string> {
  const { caller, callee, protocol, operation } = row;
  const isRead = protocol !== "tls" && protocol !== "tcp";
  const isServed = ["http", "grpc", "fastcgi"].includes(protocol) && callee?.kind !== "outside";
  const owner = isServed || caller?.kind === "outside" || caller?.kind === "route" ? callee : caller;
  const [method = "", target = ""] = operation.split(" ");
  const ofOperation: Readonly<Record<string, Record<string, string>>> = {
    postgresql: { "db.query.text": operation },
    mysql: { "db.query.text": operation },
    redis: { "db.operation.name": operation },
    grpc: { "rpc.method": operation },
  };
  const ofHttp = {
    "http.request.method": method === "HTTP" ? "_OTHER" : method,
    [isServed ? "http.route" : "url.template"]: target,
  };
  const ofWait = owner === caller ? { "blixard.call.callee": `${callee?.kind}/${callee?.name}` } : {};
  const all = {
    [`blixard.${owner?.kind}.name`]: owner?.name ?? "",
    "blixard.group.version":
      owner?.kind === "group" && owner.name === group && period?.version ? String(period.version) : "",
    ...(isRead ? (ofOperation[protocol] ?? ofHttp) : { ...ofWait, "blixard.call.phase": operation }),
  };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== ""));
}
