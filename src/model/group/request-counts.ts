/** Declares what nodes count for each VM, so that the leader can compare versions and scale. Pure. */
import { durationBoundsMs } from "../network/traffic.ts";
import type { StatementCounts } from "./query-counts.ts";

/**
 * Several sources may see the same request, so their counts are never added. The most reliable one is first.
 * `connections` are those of published TCP ports. `metrics` and `spans` are the application's own. `calls` are read
 * from the VM's traffic.
 */
export const requestSources = ["edge", "metrics", "spans", "calls", "connections"] as const;
/** `queries` are not the requests that a VM answers, but those that it sends to databases. */
export const countSources = [...requestSources, "queries"] as const;
export type CountSource = (typeof countSources)[number];

/**
 * No health check keeps such traffic from a program that still starts, migrates its database or probes for tables. So
 * nothing of it counts against a member that is cold, and a few stray failures hold no release up.
 */
export function isReadFromTraffic(source: string): boolean {
  return source === "calls" || source === "queries";
}

export interface RequestCounts {
  readonly requests: number;
  readonly failures: number;
  /** It has the buckets of `durationBoundsMs`. Some requests have no duration, such as those of a cold member. */
  readonly durations: readonly number[];
  readonly durationSumMs: number;
}

/** One source on one node has seen this of a member. The counts are those since the last comparison. */
export interface SourceReading extends RequestCounts {
  readonly source: string;
  readonly requestsPerSecond: number;
  /** This many requests have no answer yet. */
  readonly waiting: number;
  /** The node keeps the traces of these requests apart from the others. */
  readonly failedExample?: ExampleSpan | undefined;
  readonly slowExample?: ExampleSpan | undefined;
  /** Only the queries of a new member have these. */
  readonly statements?: readonly StatementCounts[];
  /** What was read from the traffic of a past period while the member was cold. The other counts leave it out. */
  readonly cold?: RequestCounts | undefined;
}

export interface ExampleSpan {
  readonly traceId: string;
  readonly spanId: string;
}

export interface MemberReading {
  readonly vmId: string;
  /** It has lately used this many CPUs on average. */
  readonly cpu?: number | undefined;
  /** Its failures may be the fault of its host, which has just halted it or does not answer. */
  readonly isDisturbed: boolean;
  readonly sources: readonly SourceReading[];
}

/** It began and ended so long ago. */
export interface PastPeriod {
  readonly startAgeMs: number;
  readonly endAgeMs: number;
}

export interface MemberQuestion {
  readonly vmIds: readonly string[];
  /** Present for a comparison: the nodes hand over their counts, and keep examples of the requests of these VMs. */
  readonly newVmIds?: readonly string[];
  /** The programs of these VMs have just started. To its node, two quick releases of one VM look like one. */
  readonly startedVmIds?: readonly string[];
  /** The nodes return what they remember of this period, with the most requests that waited in it. */
  readonly period?: PastPeriod;
  /** Only the VMs' own nodes are asked. */
  readonly isOnlyCpu?: boolean;
}

export interface MemberReadings {
  /** There is one for each VM of the question, with the sources of all nodes. */
  readonly members: ReadonlyMap<string, MemberReading>;
  /** All live nodes that were asked have answered. */
  readonly isComplete: boolean;
}

/** It does not fail if nodes are silent. */
export type ReadMembers = (question: MemberQuestion) => Promise<MemberReadings>;

/** Nobody minds a request that is faster, however fast the old version was. */
export const LEAST_SLOW_MS = 100;

export const DURATION_BUCKETS = durationBoundsMs.length + 1;

export const noDurations = { durations: [], durationSumMs: 0 } as const;

export function bucketOfDuration(durationMs: number): number {
  const index = durationBoundsMs.findIndex((boundMs) => durationMs <= boundMs);
  return index < 0 ? durationBoundsMs.length : index;
}

export function sumCounts(parts: readonly (RequestCounts | undefined)[]) {
  const sum = (valueOf: (part: RequestCounts) => number | undefined): number =>
    parts.reduce((total, part) => total + ((part && valueOf(part)) ?? 0), 0);
  return {
    requests: sum(({ requests }) => requests),
    failures: sum(({ failures }) => failures),
    durationSumMs: sum(({ durationSumMs }) => durationSumMs),
    durations: Array.from({ length: DURATION_BUCKETS }, (_, index) => sum(({ durations }) => durations[index])),
  };
}
