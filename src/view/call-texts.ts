/** The texts of a list of calls, for the terminal and the browser. Pure. */
import { formatCount } from "#base/quantity.ts";
import type { CallEnd, CallFigures, CallRow, ListCallsResponse } from "#gen/api/blixard/v1/call_pb.ts";
import { periodOf } from "./call-choice.ts";
import { someNames } from "./counts.ts";
import { shortDuration } from "./time.ts";
import { periodText } from "./typed-time.ts";
import { perSecondText } from "./usage-texts.ts";

export interface CallColumn {
  readonly title: string;
  /** A narrow screen leaves out the columns with the highest numbers. */
  readonly rank: 0 | 1 | 2;
  readonly text: (row: CallRow) => string;
}

const NAMED = 3;
const NOTHING = "–";

/** `web`, `route/shop`, `api.example.com` or `outside` */
export function endText(end: Pick<CallEnd, "kind" | "name" | "service"> | undefined): string {
  const { kind = "outside", name = "", service = "" } = end ?? {};
  if (kind === "route") return name === "" ? "edge" : `route/${name}`;
  return service || name || (kind === "outside" ? "outside" : "others");
}

/** Two stacks may each have a `web`. The result names the stack only if the list has several. */
export function createEndTexts({ links }: ListCallsResponse): (end: CallEnd | undefined) => string {
  const stacks = new Set(links.flatMap(({ caller, callee }) => [caller?.stack, callee?.stack]).filter(Boolean));
  return (end) => (stacks.size > 1 && end?.service ? `${end.stack}/${end.service}` : endText(end));
}

export function operationText({ operation, protocol, port }: CallRow): string {
  if (protocol !== "tls" && protocol !== "tcp") return operation || "(other calls)";
  return `${operation || "waits"} (${protocol.toUpperCase()}, port ${port})`;
}

export function callsHeading({ subject, period, baseline }: ListCallsResponse): string {
  const versionOf = (own: typeof period): string => (own?.version ? ` in version ${own.version}` : "");
  const present = `Calls of ${subject}${versionOf(period)}, ${periodText(periodOf(period))}`;
  if (baseline === undefined) return `${present}.`;
  const other = baseline.version === period?.version ? ` ${periodText(periodOf(baseline))}` : versionOf(baseline);
  return `${present}, compared with those${other}.`;
}

export function secondsText(seconds: number | undefined): string {
  return seconds === undefined ? "" : shortDuration(seconds * 1000);
}

function numberText(value: number | undefined): string {
  if (value !== undefined && value > 0 && value < 0.01) return "<0.01";
  return (
    value?.toLocaleString("en", value < 100 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 }) ?? ""
  );
}

export function callRateText({ callsPerSecond }: Pick<CallFigures, "callsPerSecond">): string {
  if (callsPerSecond === undefined) return "";
  return callsPerSecond > 0 && callsPerSecond < 0.01 ? "<0.01/s" : perSecondText(callsPerSecond);
}

export function failedText({ failures, calls }: Pick<CallFigures, "failures" | "calls">): string {
  const percent = calls === 0 ? 0 : (100 * failures) / calls;
  // A single success or failure must not be rounded away.
  return percent > 99 && percent < 100 ? ">99%" : `${numberText(percent)}%`;
}

type Figure = readonly [title: string, rank: CallColumn["rank"], text: (figures: CallFigures) => string];

const total: Figure = [
  "Total",
  0,
  (figures) => (figures.medianSeconds === undefined ? "" : secondsText(figures.totalSeconds)),
];
const calls: Figure = ["Calls", 1, (figures) => formatCount(figures.calls)];
const rate: Figure = ["Rate", 2, callRateText];
const perRequest: Figure = ["Per request", 1, ({ callsPerRequest }) => numberText(callsPerRequest)];
const failed: Figure = ["Failed", 1, failedText];
const median: Figure = ["p50", 1, ({ medianSeconds }) => secondsText(medianSeconds)];
const p90: Figure = ["p90", 2, ({ p90Seconds }) => secondsText(p90Seconds)];
const p99: Figure = ["p99", 1, ({ p99Seconds }) => secondsText(p99Seconds)];

/** In a comparison, each cell has the baseline and then the present, as in `3 → 40`. */
export function callColumns(isComparison: boolean, arrow = "→"): readonly CallColumn[] {
  if (!isComparison) {
    return [total, calls, rate, perRequest, failed, median, p90, p99].map(([title, rank, textOf]) => ({
      title,
      rank,
      text: ({ figures }) => (figures === undefined ? "" : textOf(figures)),
    }));
  }
  const compared = [perRequest, calls, failed, median, p99].map(([title, rank, textOf]): CallColumn => ({
    title,
    rank: title === calls[0] ? 2 : rank,
    text({ figures, baseline }) {
      const [before = "", now = ""] = [baseline, figures].map((each) => (each?.calls ? textOf(each) : ""));
      return before === now ? now : `${before || NOTHING} ${arrow} ${now || NOTHING}`;
    },
  }));
  return [{ title: "Added", rank: 0, text: addedText }, ...compared];
}

function addedText({ addedSeconds = 0 }: CallRow): string {
  return `${addedSeconds < 0 ? "-" : "+"}${secondsText(Math.abs(addedSeconds))}`;
}

/** These sentences say what the figures lack. */
export function callNotes(response: ListCallsResponse): readonly string[] {
  const { silentNodeIds, lossyNodeIds, partial, links, baseline } = response;
  const lacksBaseline = baseline !== undefined && links.length > 0 && links.every((link) => !link.baseline?.calls);
  return [
    silentNodeIds.length > 0 && `Calls may be missing, because ${someNames(silentNodeIds, NAMED)} did not answer.`,
    lossyNodeIds.length > 0 &&
      `The counts are too low, because ${someNames(lossyNodeIds, NAMED)} dropped packets or counts in this period.`,
    partial && "Calls are missing, because adding them up took too long. Ask for a shorter period.",
    lacksBaseline && "The other period has no calls, so every row is new.",
  ].filter((note) => note !== false);
}

/** Nearly every program calls something with TLS, so this is no warning. */
export function unreadNotes(response: ListCallsResponse): readonly string[] {
  const nameOf = createEndTexts(response);
  const unread = response.links
    .filter(({ protocol, figures }) => protocol === "tls" && figures?.calls)
    .toSorted((one, other) => Number(one.callee?.kind === "outside") - Number(other.callee?.kind === "outside"))
    .map(({ caller, callee }) => `${nameOf(caller)} to ${nameOf(callee)}`);
  const names = someNames([...new Set(unread)], NAMED);
  return names === "" ? [] : [`TLS hides the calls from ${names}, so only the waits for their answers are listed.`];
}

export const NO_CALLS =
  "The nodes have counted no such calls. They read the traffic of private networks, but not that within one VM, nor that of a project that has turned this off.";
