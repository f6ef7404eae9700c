/** Explains what happened to the members of a group or a service, and for how long none of them served. Pure. */
import { formatDuration } from "#base/quantity.ts";
import type { MemberEvent, Outage, ServingHistory } from "#model/group/serving-history.ts";
import { type Explanation, fromHistory, type TimelineEntry } from "./timeline.ts";

const messages: Readonly<Record<MemberEvent["kind"], (name: string, place: string) => string>> = {
  joined: (name) => `${name} became a member`,
  serving: (name, place) => `${name} began to serve${place}`,
  not_serving: (name, place) => `${name} stopped serving${place}`,
  failing: (name, place) => `${name} cannot serve${place}`,
  left: (name) => `${name} is no longer a member`,
};

/** The summary is empty if there was no outage. */
export function explainMembers({ events, outages }: ServingHistory, nowMs: number): Explanation {
  const ofMembers = events.map(({ kind, timeMs, vmName, nodeId, reason }) =>
    entryOf(timeMs, `member_${kind}`, messages[kind](vmName, nodeId === "" ? "" : ` on ${nodeId}`), reason),
  );
  const describe = ({ startTimeMs, endTimeMs, mayBeLonger, mayBeShorter }: Outage): string => {
    const bound = mayBeShorter ? "up to " : mayBeLonger ? "at least " : "";
    const duration = `${bound}${roughDuration((endTimeMs ?? nowMs) - startTimeMs)}`;
    return `${endTimeMs === undefined ? "has served" : "served"} for ${duration}`;
  };
  const ofOutages = outages.map((one) => entryOf(one.startTimeMs, "outage", `nothing ${describe(one)}`, one.reason));
  const [last] = outages;
  const since = last?.endTimeMs === undefined ? "" : `, until ${roughDuration(nowMs - last.endTimeMs)} ago`;
  return {
    summary: last === undefined ? "" : `Nothing ${describe(last)}${since}.`,
    entries: [...fromHistory(ofMembers), ...fromHistory(ofOutages)],
  };
}

function roughDuration(durationMs: number): string {
  const stepMs = durationMs < 1_000 ? 100 : durationMs < 3_600_000 ? 1_000 : 60_000;
  return formatDuration(Math.round(durationMs / stepMs) * stepMs);
}

function entryOf(timeMs: number, kind: string, message: string, reason: string): TimelineEntry {
  return { timeMs, kind, actor: "leader", message, reasons: reason === "" ? [] : [reason], trace: undefined };
}
