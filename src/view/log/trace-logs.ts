/** Chooses the logs that say why a request has failed, for the terminal and the browser. Pure. */
import { type Timestamp, timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Period } from "#model/calls/call-query.ts";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";

/** Programs often write their line just after they answer. */
const AFTER_ANSWER_MS = 1_000;

/** The cause of a slow request may have logged its line shortly before. */
const AROUND_TRACE_MS = 5_000;
export const MAXIMUM_LOG_SOURCES = 8;

export function textAttribute({ attributes }: Span, name: string): string {
  const value = attributes[name]?.value.value;
  return typeof value === "string" ? value : "";
}

/** Only an instrumented program puts the trace's ID into its log. For the others, these lines come closest. */
export function linesUpToFailure(spans: readonly Span[]): { source: string; until: Timestamp } | undefined {
  const failed = spans.find((span) => span.error && textAttribute(span, "blixard.vm.name") !== "");
  if (failed === undefined) return undefined;
  const until = timestampFromMs(Number(failed.endTimeUnixNano / 1_000_000n) + AFTER_ANSWER_MS);
  return { source: `vm/${textAttribute(failed, "blixard.vm.name")}`, until };
}

/** Returns the logs of the VMs that took part, first those in which a step has failed. */
export function logSourcesOf(spans: readonly Span[]): readonly string[] {
  const names = spans
    .toSorted((one, other) => Number(other.error) - Number(one.error))
    .map((span) => textAttribute(span, "blixard.vm.name"));
  return [...new Set(names)].filter((name) => name !== "").map((name) => `vm/${name}`);
}

/** A database and the holder of a lock have no span, but their logs matter as much as those of the VMs that have one. */
export function logsAroundTrace(spans: readonly Span[]): {
  readonly sources: readonly string[];
  readonly period: Period;
} {
  const groups = new Set(spans.map((span) => `group/${textAttribute(span, "blixard.group.name")}`));
  const others = spans
    .flatMap((span) => ["blixard.db.lock.holder", "blixard.call.callee"].map((name) => textAttribute(span, name)))
    .flatMap((party) => /^(?:vm|group|job)\/[^/]+/.exec(party)?.[0] ?? []);
  const all = [...new Set([...logSourcesOf(spans), ...others.filter((source) => !groups.has(source))])];
  const secondOf = (nano: bigint): number => Number(nano / 1_000_000_000n) * 1000;
  const startMs = spans.reduce((least, span) => Math.min(least, secondOf(span.startTimeUnixNano)), Infinity);
  const endMs = spans.reduce((most, span) => Math.max(most, secondOf(span.endTimeUnixNano)), 0);
  return {
    sources: all.slice(0, MAXIMUM_LOG_SOURCES),
    period: { startMs: startMs - AROUND_TRACE_MS, endMs: endMs + AROUND_TRACE_MS },
  };
}
