/** The texts and charts of a service's traffic, and the rows of its VMs. Pure. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Service, ServiceMember } from "#gen/api/blixard/v1/service_pb.ts";
import type { GetServiceTrafficResponse, MemberTraffic } from "#gen/api/blixard/v1/usage_pb.ts";
import {
  countOf,
  durationQuantileMs,
  failureResults,
  RECENT_TRAFFIC_MS,
  requestResults,
  type Traffic,
  type TrafficFigure,
  trafficFigures,
} from "#model/network/traffic.ts";
import { someNames } from "./counts.ts";
import type { Property } from "./property.ts";
import { timestampMs } from "./time.ts";
import { type Chart, type Charts, planMarks, SHORTEST_AXIS_MS } from "./usage-charts.ts";
import { bytesText, latencyText } from "./usage-texts.ts";

export const RECENT_TEXT = `the last ${RECENT_TRAFFIC_MS / 60_000} minutes`;
const quantiles = [
  ["median", 0.5],
  ["p90", 0.9],
  ["p99", 0.99],
] as const;
const failureTexts = {
  failed: "with a server error",
  timeout: "timed out",
  unreachable: "reached no VM",
  broken: "with a broken answer",
  unserved: "while no VM served",
} as const;

/** Figures that are 0 have no text. */
export function trafficProperties({ recent, silentNodeIds }: GetServiceTrafficResponse): readonly Property[] {
  if (recent === undefined) return [];
  const unlessZero = (count: number, words: string): string => (count === 0 ? "" : `${numberText(count)} ${words}`);
  const [requests, failures] = [countOf(recent, requestResults), countOf(recent, failureResults)];
  const share = (failures / requests).toLocaleString("en", { style: "percent", maximumSignificantDigits: 2 });
  const causes = failureResults.map((result) => unlessZero(recent[result], failureTexts[result])).filter(Boolean);
  const durations = quantiles.flatMap(([label, quantile]) => {
    const text = latencyText(secondsOf(recent, quantile));
    return text === "" ? [] : `${label} ${text}`;
  });
  const { receivedBytes, sentBytes } = recent;
  return [
    ["Requests", unlessZero(requests, `in ${RECENT_TEXT}`)],
    ["Failed", unlessZero(failures, `(${share}): ${causes.join(", ")}`)],
    ["Abandoned", unlessZero(recent.abandoned, "by clients")],
    ["Retries", unlessZero(recent.retries, "after a VM did not connect or answer")],
    ["Refused", unlessZero(recent.refused, "by the proxy")],
    ["Duration", durations.join(", ")],
    ["Connections", unlessZero(recent.connections, `to published ports in ${RECENT_TEXT}`)],
    [
      "Data",
      receivedBytes + sentBytes === 0 ? "" : `${bytesText(receivedBytes)} received, ${bytesText(sentBytes)} sent`,
    ],
    ["Not counted", silentNodeIds.length === 0 ? "" : `${someNames(silentNodeIds, 5)} did not answer`],
  ];
}

/** The figures of one VM. */
export const memberFigures: readonly (readonly [title: string, text: (member: MemberTraffic) => string])[] = [
  ["Requests", ({ recent }) => numberText(countOf(recent, requestResults))],
  ["Failed", ({ recent }) => numberText(countOf(recent, failureResults))],
  ["Abandoned", ({ recent }) => numberText(countOf(recent, ["abandoned"]))],
  ["Retries", ({ recent }) => numberText(countOf(recent, ["retries"]))],
  ["p90", ({ recent }) => latencyText(recent && secondsOf(recent, 0.9))],
  ["In progress", ({ inProgress }) => numberText(inProgress)],
];

/** Says what the last check found, or else why the VM gets no connections. */
export function checkText({ check, problem }: ServiceMember, { spec }: Service): string {
  if (problem !== "") return problem;
  if (check?.passing === true) return "its check passes";
  return spec?.check === "" ? "it is ready, and has no check" : "it has moved, and its check has not run yet";
}

/** The axis begins just before the first traffic in the range. */
export function planTrafficCharts(
  { points: steps, step }: GetServiceTrafficResponse,
  events: readonly TimelineEntry[] = [],
): Charts {
  // The last step has not ended, so its rates would be too low.
  const ended = steps.slice(0, -1);
  const stepMs = step === undefined ? SHORTEST_AXIS_MS : durationMs(step);
  const first = ended.findIndex((point) => countOf(point, trafficFigures) > 0);
  const points = ended.slice(Math.max(0, Math.min(first, ended.length - SHORTEST_AXIS_MS / stepMs) - 1));
  const has = (...figures: readonly TrafficFigure[]): boolean => points.some((point) => countOf(point, figures) > 0);
  const rate = (label: string, ...figures: readonly TrafficFigure[]) => ({
    label,
    values: points.map((point) => (countOf(point, figures) * 1000) / stepMs),
  });
  const charts: Chart[] = [];
  if (has(...requestResults)) {
    const requests = [rate("all", ...requestResults), rate("abandoned", "abandoned"), rate("refused", "refused")];
    const failures = [
      rate("server errors", "failed"),
      rate("timed out", "timeout"),
      rate("no answer", "broken", "unreachable", "unserved"),
    ];
    const durations = quantiles.map(([label, quantile]) => ({
      label,
      values: points.map((point) => secondsOf(point, quantile) ?? null),
    }));
    charts.push(
      { title: "Requests", unit: "perSecond", series: requests },
      { title: "Failures", unit: "perSecond", series: failures },
      { title: "Duration", unit: "seconds", series: durations },
    );
  }
  if (has("connections")) {
    charts.push({ title: "Connections", unit: "perSecond", series: [rate("to published ports", "connections")] });
  }
  if (has("receivedBytes", "sentBytes")) {
    const series = [rate("received", "receivedBytes"), rate("sent", "sentBytes")];
    charts.push({ title: "Data", unit: "bytesPerSecond", series });
  }
  const timesMs = points.map(({ time }) => timestampMs(time) ?? 0);
  const [startMs, endMs] = [timesMs[0] ?? 0, timesMs.at(-1) ?? 0];
  return { startMs, endMs, timesMs, charts, marks: planMarks(events, startMs, endMs) };
}

function secondsOf(traffic: Traffic, quantile: number): number | undefined {
  const ms = durationQuantileMs(traffic, quantile);
  return ms && ms / 1000;
}

function numberText(count: number): string {
  return count.toLocaleString("en");
}
