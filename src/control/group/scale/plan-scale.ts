/**
 * Chooses the count of a group that scales itself. Pure.
 *
 * Figures can be missing, so each look gives a range of members that the load needs. The group grows when the lower end
 * is above its count, and shrinks when the upper end has been below it for five minutes.
 */
import type { GroupSpec } from "#gen/api/blixard/v1/group_pb.ts";
import { type MemberReading, requestSources } from "#model/group/request-counts.ts";

export interface MemberLoad {
  /** Its CPU limit, if that is lower. */
  readonly vcpus: number;
  /** The leader has seen it run for this long. */
  readonly runningMs: number;
  readonly reading: MemberReading | undefined;
}

export interface ScaleInput {
  readonly spec: Pick<GroupSpec, "min" | "max" | "cpuTarget" | "requestTarget">;
  readonly count: number;
  readonly isReleasing: boolean;
  /** All running members count, also if they fail their checks: too much load can cause that. */
  readonly members: readonly MemberLoad[];
  /** All nodes have answered. */
  readonly isComplete: boolean;
  /** It comes from the last plan. A new leader has none, so it waits the whole time again. */
  readonly calm: Calm | undefined;
  readonly monotonicMs: number;
}

/** The load needs this many members at their target. */
interface Need {
  readonly least: number;
  readonly most: number;
  readonly figures: string;
}

/** Every look since `sinceMs` has needed fewer members than `count`. */
export interface Calm {
  readonly count: number;
  readonly sinceMs: number;
  /** The looks of the last five minutes. */
  readonly looks: readonly (Need & { readonly atMs: number })[];
}

export interface ScalePlan {
  /** Undefined: there are no figures. */
  readonly needed: number | undefined;
  readonly change?: { readonly count: number; readonly message: string };
  readonly calm?: Calm;
}

const SHRINK_AFTER_MS = 5 * 60_000;
/** A boot uses all of a CPU, and the nodes average over 30 s. */
const SETTLED_MS = 40_000;
/** A load that stays near a limit must not add and remove the same member again and again. */
const TOLERANCE = 1.1;
/** After a longer time without a look, the load in between is unknown. */
const LONGEST_GAP_MS = 60_000;
/** SDKs export every minute by default. */
const FIRST_COUNTS_MS = 90_000;
const SATURATED = { percent: 95, growth: 1.25 };
const UNKNOWN: Need = { least: 0, most: Infinity, figures: "" };

export function planScale(input: ScaleInput): ScalePlan {
  const { spec, count, monotonicMs: atMs } = input;
  const needs = [
    ...(spec.cpuTarget > 0 ? [cpuNeed(input)] : []),
    ...(spec.requestTarget > 0 ? [requestNeed(input)] : []),
  ];
  const countFor = (need: number): number => Math.min(spec.max, Math.max(spec.min, Math.ceil(need)));
  const [certain, possible] = [highest(needs, "least"), highest(needs, "most")];
  const needed = needs.every((need) => need === UNKNOWN) ? undefined : certain.least;
  if (certain.least > count * TOLERANCE && count < spec.max) {
    const limit = certain.least > spec.max ? `; ${spec.max} is the maximum` : "";
    return { needed, change: { count: countFor(certain.least), message: certain.figures + limit } };
  }
  if (input.isReleasing || countFor(possible.most) >= count) return { needed };
  const goesOn = input.calm?.count === count && atMs - (input.calm.looks.at(-1)?.atMs ?? 0) <= LONGEST_GAP_MS;
  const { sinceMs = atMs, looks: earlier = [] } = goesOn ? input.calm : {};
  const looks = [...earlier.filter((look) => atMs - look.atMs <= SHRINK_AFTER_MS), { ...possible, atMs }];
  const calm = { count, sinceMs, looks };
  if (atMs - sinceMs < SHRINK_AFTER_MS) return { needed, calm };
  const peak = highest(looks, "most");
  const change = { count: countFor(peak.most), message: `at the peak of the last 5 minutes, ${peak.figures}` };
  return { needed, change, calm: calmBelow(change.count, calm) };
}

/** Undefined: it is too early to tell, or a node is silent. */
export function lacksRequestCounts(input: ScaleInput): boolean | undefined {
  if (input.spec.requestTarget === 0 || requestNeed(input) !== UNKNOWN) return false;
  return input.isComplete && input.members.some(({ runningMs }) => runningMs >= FIRST_COUNTS_MS) ? true : undefined;
}

/** The load may have fallen in steps. The time for which it has been below the new count goes on. */
function calmBelow(count: number, { looks, sinceMs }: Calm): Calm {
  const index = looks.findLastIndex(({ most }) => Math.ceil(most) >= count);
  return { count, sinceMs: looks[index]?.atMs ?? sinceMs, looks: looks.slice(index + 1) };
}

function cpuNeed({ spec, members }: ScaleInput): Need {
  const percents = members.flatMap(({ vcpus, runningMs, reading }) =>
    // The hypervisor's own threads can bring it above 100.
    runningMs < SETTLED_MS || reading?.cpu === undefined ? [] : Math.min(100, (100 * reading.cpu) / vcpus),
  );
  if (percents.length === 0) return UNKNOWN;
  const total = percents.reduce((sum, percent) => sum + percent);
  const used = `${Math.round(total / percents.length)} % of ${percents.length === 1 ? "its" : "their"} vCPUs`;
  // A member cannot show more than all of its CPU. With a high target, that would be within the tolerance.
  const isSaturated = total / percents.length >= SATURATED.percent;
  const least = Math.max(total / spec.cpuTarget, isSaturated ? percents.length * SATURATED.growth : 0);
  const figures = `${membersText(percents.length)} used ${used}, and the target is ${spec.cpuTarget} %`;
  return { least, most: least + members.length - percents.length, figures };
}

function requestNeed({ spec, members, isComplete }: ScaleInput): Need {
  const readings = members
    .flatMap(({ reading }) => reading?.sources ?? [])
    .filter(({ source }) => source !== "queries");
  if (readings.length === 0) return UNKNOWN;
  const rateOf = (source: string): number =>
    readings.reduce((sum, each) => sum + (each.source === source ? each.requestsPerSecond : 0), 0);
  const rate = Math.max(...requestSources.map(rateOf));
  const got = `${Number(rate.toFixed(rate < 10 ? 1 : 0))} requests a second`;
  const figures = `${membersText(members.length)} got ${got}, and the target is ${spec.requestTarget} for each`;
  const least = rate / spec.requestTarget;
  // A silent node may be the edge of all requests.
  return { least, most: isComplete ? least : Infinity, figures };
}

function highest(needs: readonly Need[], end: "least" | "most"): Need {
  return needs.reduce((top, need) => (need[end] > top[end] ? need : top), needs[0] ?? UNKNOWN);
}

function membersText(count: number): string {
  return count === 1 ? "1 member" : `${count} members`;
}
