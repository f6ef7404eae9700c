/** Formats the versions of a group and their releases for the terminal and the browser. Pure. */
import { create } from "@bufbuild/protobuf";
import { type TimelineEntry, TimelineEntrySchema } from "#gen/api/blixard/v1/explain_pb.ts";
import {
  type Group,
  type GroupVersion,
  ReleaseState,
  type RequestCounts,
  Verdict,
} from "#gen/api/blixard/v1/group_pb.ts";
import { releaseReason, releaseStateName } from "#kinds/declared/group/group-texts.ts";
import { assignedOf, isInProgress, versionOf } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { durationQuantileMs } from "#model/network/traffic.ts";
import { vmFieldEntries } from "#model/vm/vm-fields.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import { countText } from "../counts.ts";
import { objectPath, releasePath } from "../paths.ts";
import type { Property } from "../property.ts";
import { changeText, shortDuration } from "../time.ts";
import { vmFieldText } from "../vm-texts.ts";

/** The release is a part of the trace of its request, also before it has a span. */
export function traceIdOfRelease({ release, created }: GroupVersion): string {
  return release?.trace?.traceId ?? created?.trace?.traceId ?? "";
}

/** Returns the log that says most about a release. A version that has not got past its job has had no member. */
export function logOfRelease(group: string, { number, before, release }: GroupVersion) {
  const { jobRun = 0, reason = "" } = release ?? {};
  return jobRun > 0 && ["job_running", "job_failed"].includes(reason)
    ? { source: `job/${before}`, version: jobRun }
    : { source: `group/${group}`, version: number };
}

/** Each text is like `Image: web-1 → web-2`. It has only the title if answers omit the values. */
export function changeTexts(group: Group, version: GroupVersion): readonly string[] {
  const { cause, restores, baseVersion, changes, changedVariables, secretVersions } = version;
  const base = versionOf(group, baseVersion);
  if (cause === "create") return [`created from ${version.vm?.image}`];
  const newValues = Object.entries(secretVersions)
    .filter(([name, number]) => (base?.secretVersions[name] ?? number) !== number)
    .map(([name]) => `new value of secret ${name}`);
  const settings = vmFieldEntries.flatMap(([name, { title }]) => {
    if (!changes.includes(name)) return [];
    if (name === "environment" && changedVariables.length > 0) return `${title}: ${changedVariables.join(", ")}`;
    const [before, after] = [base?.vm, version.vm].map((vm) => (vm ? vmFieldText(name, vmSpecFromMessage(vm)) : ""));
    if (before === after) return name === "secrets" && newValues.length > 0 ? [] : title;
    return `${title}: ${base === undefined ? "" : `${before || "not set"} → `}${after || "not set"}`;
  });
  const origin = cause === "undo" ? [`back to version ${restores}`] : cause === "restart" ? ["restart"] : [];
  const all = [...origin, ...settings, ...newValues];
  return all.length > 0 ? all : ["the same settings again"];
}

/** Says what has become of the group after this release has failed. */
export function aftermathText(group: Group, { number, baseVersion }: GroupVersion): string {
  const { versions, goodVersion } = assignedOf(group);
  if (goodVersion === 0) return "The group has no good version to go back to.";
  if (goodVersion > number) return `Version ${goodVersion} has been released since.`;
  const members = group.status?.members ?? [];
  const left = members.filter(({ version }) => version === number).length;
  if (left > 0)
    return `The group is going back to version ${goodVersion}, and still has ${countText(left, "member")} of this one.`;
  const isNewest = versions[0]?.number === number;
  return `The group went back to version ${isNewest ? goodVersion : baseVersion}.`;
}

export function releaseProperties(group: Group, version: GroupVersion): readonly Property[] {
  const { number, release, created, before } = version;
  const { failedTraceId = "", verdict } = release?.evidence ?? {};
  const traceId = traceIdOfRelease(version);
  const isGood = number === assignedOf(group).goodVersion;
  return [
    ["Version", `${number}${isGood ? " (the good one)" : ""}`],
    ["State", releaseStateName(release?.state)],
    ["Why", releaseReason(version)],
    ...changeTexts(group, version).map((text, index): Property => [index === 0 ? "Changes" : "", text]),
    ["Job before", release?.jobRun ? `${before} (run ${release.jobRun})` : before, objectPath(jobKind, before)],
    ["Requested", changeText(created)],
    ["Promoted", changeText(release?.promoted)],
    [
      "Took",
      isInProgress(version) ? "" : shortDuration(timeFromMessage(release?.stateTime) - timeFromMessage(created?.time)),
    ],
    ["Release", traceId && `trace ${traceId}`],
    [verdict === Verdict.SLOWER ? "Slow request" : "Failed request", failedTraceId && `trace ${failedTraceId}`],
  ];
}

const sourceTitles: Readonly<Record<string, string>> = {
  edge: "routes",
  connections: "published ports",
  metrics: "the application's metrics",
  spans: "the application's spans",
  calls: "calls to the members",
  queries: "the members' queries",
};

export interface EvidenceRow extends Pick<RequestCounts, "requests" | "failures" | "durations"> {
  readonly source: string;
  readonly version: number;
}

/** Returns what each source has counted of the new and of the old version. */
export function evidenceRows({ number, baseVersion, release }: GroupVersion): readonly EvidenceRow[] {
  return (release?.evidence?.sources ?? []).flatMap(({ source, newTotal, oldTotal }) => {
    const rowOf = (version: number, counts: RequestCounts | undefined): EvidenceRow => ({
      source: sourceTitles[source] ?? source,
      version,
      requests: Math.round(counts?.requests ?? 0),
      failures: Math.round(counts?.failures ?? 0),
      durations: counts?.durations ?? [],
    });
    return [rowOf(number, newTotal), rowOf(baseVersion, oldTotal)];
  });
}

export const evidenceFigures: readonly (readonly [title: string, text: (row: EvidenceRow) => string])[] = [
  ["Requests", ({ requests }) => String(requests)],
  ["Failed", failuresText],
  ["Median", (row) => quantileText(row, 0.5)],
  ["p90", (row) => quantileText(row, 0.9)],
];

function quantileText(row: EvidenceRow, quantile: number): string {
  const durationMs = durationQuantileMs(row, quantile);
  return durationMs === undefined ? "" : shortDuration(durationMs);
}

/** `41 (20.5%)` */
function failuresText({ requests, failures }: EvidenceRow): string {
  return failures === 0 ? "0" : `${failures} (${((100 * failures) / Math.max(requests, failures)).toFixed(1)}%)`;
}

const phaseTexts: Readonly<Partial<Record<ReleaseState, string>>> = {
  [ReleaseState.PREPARING]: "was requested",
  [ReleaseState.CANARY]: "began with its first member",
  [ReleaseState.ROLLING]: "began to get all members",
  [ReleaseState.SUCCEEDED]: "was released",
  [ReleaseState.FAILED]: "failed",
  [ReleaseState.CANCELLED]: "was cancelled",
};

/** Returns the phases of one release, oldest first. */
export function releaseTimeline(group: Group, version: GroupVersion): readonly TimelineEntry[] {
  const { phases = [], promoted } = version.release ?? {};
  const subject = `version ${version.number} of ${group.metadata?.name}`;
  const entries = phases.map(({ state, time }, index) =>
    create(TimelineEntrySchema, {
      time,
      kind: releaseStateName(state),
      actor: (index === 0 && version.created?.caller) || "leader",
      message: `${subject} ${phaseTexts[state] ?? "changed"}`,
      reasons: [
        ...(index === 0 ? changeTexts(group, version) : []),
        index === phases.length - 1 ? releaseReason(version) : "",
      ].filter(Boolean),
      traceId: index === 0 ? traceIdOfRelease(version) : "",
      path: releasePath(group.metadata?.name ?? "", version.number),
    }),
  );
  if (promoted === undefined) return entries;
  const { time, caller: actor } = promoted;
  return inOrder([
    ...entries,
    create(TimelineEntrySchema, { time, actor, kind: "promoted", message: `${subject} was promoted` }),
  ]);
}

/** Returns the beginning and the last phase of each release, and the changes of the count, oldest first. */
export function groupTimeline(group: Group): readonly TimelineEntry[] {
  const { versions, scalings } = assignedOf(group);
  const releases = versions
    .toReversed()
    .flatMap((version) =>
      releaseTimeline(group, version).filter((_, index, all) => index === 0 || index === all.length - 1),
    );
  const counts = scalings.toReversed().map(({ time, fromCount, toCount, message }) =>
    create(TimelineEntrySchema, {
      time,
      kind: "scaled",
      actor: "leader",
      message: `${group.metadata?.name} was scaled from ${fromCount} to ${toCount}`,
      reasons: [message],
    }),
  );
  return inOrder([...releases, ...counts]);
}

function inOrder(entries: readonly TimelineEntry[]): readonly TimelineEntry[] {
  return entries.toSorted((left, right) => timeFromMessage(left.time) - timeFromMessage(right.time));
}
