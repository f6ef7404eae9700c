/** Says which counts of calls a question means. Each node answers for its own, and a server adds the answers. Pure. */
import { type CallCounts, type CallLink, type CallParty, callQuantileMs, type CountedCalls } from "./call-counts.ts";

/** It includes its start, but not its end. Both are Unix times. */
export interface Period {
  readonly startMs: number;
  readonly endMs: number;
}

/** A VM, a group or a job. An empty program stands for all of them. */
export type CallSubject = Omit<CallParty, "version">;

export const callOrders = ["time", "calls", "failures", "slowest"] as const;
export type CallOrder = (typeof callOrders)[number];

export interface CallQuery extends Period {
  readonly project: string;
  /** Earlier counts belong to an earlier project with the same name. */
  readonly earliestMs: number;
  /** The calls from and to these count. Empty: all calls of the project do. */
  readonly subjects: readonly CallSubject[];
  /** Only this version of the subjects counts. 0: all do. */
  readonly version: number;
  /** The endpoint or the statement contains this. Case is ignored. */
  readonly text: string;
  /** If a node has too many rows, it adds up those that come last in this order. */
  readonly order: CallOrder;
  /** The points have at least this distance. 0: the answer has no points. */
  readonly stepMs: number;
}

export interface CountedLink extends CallCounts {
  readonly link: CallLink;
}

export interface CallPoint {
  readonly timeMs: number;
  /** The subjects have served these. */
  readonly requests: CallCounts;
  readonly others: CallCounts;
}

/** Old counts are kept in longer steps, so its period and its step may be longer than those of the query. */
export interface FoundCalls extends Period {
  /** Their links have no versions. */
  readonly rows: readonly CountedCalls[];
  /** They are those of the whole project, whatever the text is. Only other versions of the subjects are left out. */
  readonly links: readonly CountedLink[];
  readonly stepMs: number;
  /** Steps without calls are left out. */
  readonly points: readonly CallPoint[];
  /** Some calls of the period were not counted, or their counts were lost. */
  readonly hasLosses: boolean;
  /** The time ran out before all counts were read. */
  readonly isPartial: boolean;
}

/** `src/history/` implements it. It sees all batches that were added before, and throws if the history cannot be read. */
export interface CallHistory {
  read(query: CallQuery): Promise<FoundCalls>;
}

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];

export const SHORTEST_STEP_MS = 10_000;

/** The finest comes first, and each step divides the next. The positions are stored. */
export const callResolutions: readonly { readonly stepMs: number; readonly keptMs: number }[] = [
  { stepMs: SHORTEST_STEP_MS, keptMs: 2 * HOUR_MS },
  { stepMs: MINUTE_MS, keptMs: 8 * DAY_MS },
  { stepMs: 10 * MINUTE_MS, keptMs: 31 * DAY_MS },
  { stepMs: HOUR_MS, keptMs: 92 * DAY_MS },
  { stepMs: DAY_MS, keptMs: 366 * DAY_MS },
];

export const DEFAULT_PERIOD_MS = HOUR_MS;
const LONGEST_FINE_CHART_MS = 20 * MINUTE_MS;

export const callQueryLimits = {
  defaultRows: 20,
  maximumRows: 500,
  /** A node returns so many rows, and so many links. It adds up the rest. */
  rowsOfNode: 1000,
  textLength: 200,
  periodMs: 366 * DAY_MS,
  points: 400,
} as const;

export function chartStepMsOf({ startMs, endMs }: Period): number {
  // In steps of 10 s, an hour of a quiet site would be mostly noise.
  const usable = endMs - startMs <= LONGEST_FINE_CHART_MS ? callResolutions : callResolutions.slice(1);
  return usable.find(({ stepMs }) => endMs - startMs <= stepMs * callQueryLimits.points)?.stepMs ?? DAY_MS;
}

/** A program whose name is unknown may be any of them. */
export function isAmong(subjects: readonly CallSubject[], party: CallParty): boolean {
  return subjects.some(
    ({ kind, name, program }) =>
      kind === party.kind &&
      name === party.name &&
      (program === "" || party.program === "" || program === party.program),
  );
}

export function isRequest({ protocol, callee }: CallLink): boolean {
  return callee.kind !== "outside" && (protocol === "http" || protocol === "grpc" || protocol === "fastcgi");
}

/** Returns how many requests these have served. Their own calls are divided by this, which needs no parents of spans. */
export function requestsOf(links: readonly CountedLink[], subjects: readonly CallSubject[]): number {
  // A program may serve its requests through another program of its VM, such as nginx.
  const whole = subjects.map((subject) => ({ ...subject, program: "" }));
  return links.reduce((sum, { link, calls }) => sum + (isRequest(link) && isAmong(whole, link.callee) ? calls : 0), 0);
}

/** The highest rank comes first. */
export function rankOfCalls(order: CallOrder, counts: CallCounts): number {
  if (order === "slowest") return callQuantileMs(counts, 0.99) ?? 0;
  return order === "time" ? counts.durationSumMs : counts[order];
}

type PartyKey = readonly [kind: CallParty["kind"], name: string, program: string, version: number];
type LinkKey = readonly [caller: PartyKey, callee: PartyKey, port: number, protocol: string];

/** The history stores links in this form. */
export function keyOfLink({ caller, callee, port, protocol }: CallLink): string {
  const keyOf = ({ kind, name, program, version }: CallParty): PartyKey => [kind, name, program, version];
  return JSON.stringify([keyOf(caller), keyOf(callee), port, protocol] satisfies LinkKey);
}

/** @throws if `keyOfLink` has not made the text */
export function linkOfKey(key: string): CallLink {
  const [caller, callee, port, protocol] = JSON.parse(key) as LinkKey;
  const partyOf = ([kind, name, program, version]: PartyKey): CallParty => ({ kind, name, program, version });
  return { caller: partyOf(caller), callee: partyOf(callee), port, protocol };
}
