/** Turns the counts of a period, and those of a baseline, into the rows and the points of the API. Pure. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { CallPointSchema, CallRowSchema } from "#gen/api/blixard/v1/call_pb.ts";
import {
  addCalls,
  type CallCounts,
  type CallLink,
  callQuantileMs,
  type CallSum,
  type CountedCalls,
  noCalls,
} from "#model/calls/call-counts.ts";
import {
  type CallOrder,
  type CallSubject,
  type FoundCalls,
  isAmong,
  isRequest,
  type Period,
  rankOfCalls,
  requestsOf,
} from "#model/calls/call-query.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { type NamedEnd, type NameEnd, ofAnyKind } from "./call-names.ts";

/** The counts of one period or version. Its end is not in the future. */
export interface CallSide extends Period, Pick<FoundCalls, "rows" | "links"> {
  readonly version: number;
}

export interface CallSides {
  readonly subjects: readonly CallSubject[];
  readonly present: CallSide;
  readonly baseline: CallSide | undefined;
  readonly nameEnd: NameEnd;
}

export interface RowChoice {
  /** Undefined: the most time comes first, or in a comparison the most added time. */
  readonly order: CallOrder | undefined;
  readonly limit: number;
}

interface Row {
  readonly link: CallLink;
  readonly caller: NamedEnd;
  readonly callee: NamedEnd;
  readonly operation: string;
  readonly present: CallSum;
  readonly baseline: CallSum;
}

/** The newest counts are still on their way, so a step that has just begun would show a drop. */
const SETTLING_MS = 15_000;

export function describeRows(
  sides: CallSides,
  countedOf: (side: CallSide) => readonly CountedCalls[],
  { order, limit }: RowChoice,
): { readonly rows: MessageInitShape<typeof CallRowSchema>[]; readonly count: number } {
  const { present, baseline } = sides;
  const requests = { present: createDivisors(sides, present), baseline: baseline && createDivisors(sides, baseline) };

  function addedMsOf(row: Row): number | undefined {
    if (baseline === undefined) return undefined;
    const [now, before] = [requests.present(row), requests.baseline?.(row) ?? 0];
    // More visitors make no endpoint slower, and two versions have not run equally long.
    const isByCalls = isRequest(row.link) || present.version + baseline.version > 0;
    const otherwise = isByCalls ? row.present.calls / row.baseline.calls : secondsOf(present) / secondsOf(baseline);
    const factor = now > 0 && before > 0 ? now / before : otherwise;
    return row.present.durationSumMs - (row.baseline.calls === 0 ? 0 : row.baseline.durationSumMs * factor);
  }

  const ranked = joinRows(sides, countedOf).map((row) => {
    const addedMs = addedMsOf(row);
    const isByChange = order === undefined && addedMs !== undefined;
    return { row, addedMs, rank: isByChange ? Math.abs(addedMs) : rankOfCalls(order ?? "time", row.present) };
  });
  ranked.sort((one, other) => other.rank - one.rank || (one.row.operation < other.row.operation ? -1 : 1));
  const rows = ranked.slice(0, limit).map(({ row, addedMs }) => {
    const { caller, callee, link, operation } = row;
    const figures = figuresOf(row.present, rateSecondsOf(present), requests.present(row));
    const compared = baseline && {
      baseline: figuresOf(row.baseline, rateSecondsOf(baseline), requests.baseline?.(row)),
      addedSeconds: (addedMs ?? 0) / 1000,
    };
    return { caller, callee, protocol: link.protocol, port: link.port, operation, figures, ...compared };
  });
  return { rows, count: ranked.length };
}

export function describePoints(
  { points, stepMs, startMs, endMs }: Pick<FoundCalls, "points" | "stepMs" | "startMs" | "endMs">,
  nowMs: number,
): MessageInitShape<typeof CallPointSchema>[] {
  if (stepMs === 0) return [];
  const byStep = Map.groupBy(points, ({ timeMs }) => Math.floor(timeMs / stepMs));
  const [first, end] = [Math.floor(startMs / stepMs), Math.ceil(Math.min(endMs, nowMs - SETTLING_MS) / stepMs)];
  return Array.from({ length: Math.max(0, end - first) }, (_, index) => {
    const timeMs = (first + index) * stepMs;
    const seconds = secondsOf({ startMs: Math.max(timeMs, startMs), endMs: Math.min(timeMs + stepMs, endMs, nowMs) });
    const sumOf = (side: "requests" | "others") =>
      figuresOf(
        (byStep.get(first + index) ?? []).reduce((sum, point) => addCalls(sum, point[side]), noCalls()),
        seconds,
      );
    return { time: timeToMessage(timeMs), requests: sumOf("requests"), others: sumOf("others") };
  });
}

function joinRows(
  { present, baseline, nameEnd }: CallSides,
  countedOf: (side: CallSide) => readonly CountedCalls[],
): Row[] {
  const rows = new Map<string, Row>();
  // A service stays the same when its object changes its kind.
  const keyOf = ({ kind, name, service, stack }: NamedEnd) => (stack === "" ? [kind, name] : [stack, service]);
  function rowOf({ link, operation }: CountedCalls): Row {
    const [caller, callee] = [nameEnd(link.caller), nameEnd(link.callee, link.port)];
    const key = JSON.stringify([keyOf(caller), keyOf(callee), link.protocol, link.port, operation]);
    const empty = () => ({ link, caller, callee, operation, present: noCalls(), baseline: noCalls() });
    return rows.getOrInsertComputed(key, empty);
  }
  for (const counted of countedOf(present)) addCalls(rowOf(counted).present, counted);
  for (const counted of baseline ? countedOf(baseline) : []) addCalls(rowOf(counted).baseline, counted);
  return [...rows.values()];
}

/** The result returns the requests that a row's caller has served, or 0 if they say nothing about the row. */
function createDivisors({ subjects }: CallSides, { links, version }: CallSide): (row: Row) => number {
  const known = new Map<string, number>();
  return ({ link: { caller }, caller: { stack } }) => {
    // The other requests of such a caller went to other versions.
    if (caller.kind === "outside" || (version !== 0 && !isAmong(subjects, caller))) return 0;
    return known.getOrInsertComputed(`${caller.kind}/${caller.name}`, () =>
      requestsOf(links, stack === "" ? [caller] : ofAnyKind(caller.name)),
    );
  };
}

function secondsOf({ startMs, endMs }: Period): number {
  return Math.max(1, (endMs - startMs) / 1000);
}

function rateSecondsOf(side: CallSide): number | undefined {
  return side.version === 0 ? secondsOf(side) : undefined;
}

function figuresOf(counts: CallCounts, seconds: number | undefined, requests = 0) {
  const quantileOf = (quantile: number): number => (callQuantileMs(counts, quantile) ?? 0) / 1000;
  const { calls, failures, durations, durationSumMs, longestMs } = counts;
  return {
    calls,
    failures,
    totalSeconds: durationSumMs / 1000,
    ...(seconds !== undefined && { callsPerSecond: calls / seconds }),
    ...(requests > 0 && { callsPerRequest: calls / requests }),
    ...(durations.some((count) => count > 0) && {
      medianSeconds: quantileOf(0.5),
      p90Seconds: quantileOf(0.9),
      p99Seconds: quantileOf(0.99),
      longestSeconds: longestMs / 1000,
    }),
  };
}
