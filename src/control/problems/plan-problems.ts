/**
 * Decides which problems open, change and end. Pure.
 *
 *   found ── its grace has passed, and its cause is open ──► open ── no longer found ──► ended ── a week ──► deleted
 *
 * A problem gets its cause when it opens, so a later failure never hides an earlier one. It ends with that cause. If it
 * is still found then, its grace begins again: what follows from a lost node usually passes soon after its return. An
 * outage also begins again when the cluster has contained its cause, whose message has promised that all is well.
 *
 * Problems without a cause may join a summary at any time, and end when they no longer share its cause.
 */
import { equals } from "@bufbuild/protobuf";
import { type Problem, type ProblemEvidence, ProblemSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { withNames } from "#model/access/node-names.ts";
import { inProject } from "#model/project.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ProblemChange } from "#store/repositories/problem-repository.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { type Finding, joinEvidence, NAMED, problemIdOf, type ProblemKind, sentences } from "./finding.ts";
import { isOfPresentProject, isOpen, OF_CLUSTER, projectIdOf } from "./list-problems.ts";
import { countParts, manySubjectsOf, summarize, summaryIdOf } from "./summaries.ts";
import { toProblem } from "./to-problem.ts";

export const problemLimits = {
  /** Further problems of one kind in one project are counted in a single one. */
  openOfKind: 1_000,
  endedOfProject: 500,
  /** A problem that keeps returning must not push out all others. */
  endedOfProblem: 10,
  keptMs: 7 * 24 * 3_600_000,
} as const;

/** Every reader has seen the end of a problem after this time. */
const READ_MS = 10 * 60_000;
/** A cause with a long grace must not hide an outage for that long. */
const WAIT_FOR_CAUSE_MS = 60_000;

const outageKinds: ReadonlySet<ProblemKind> = new Set(["down", "crash_loop", "no_backend"]);

type Stored = NonNullable<ProblemChange["previous"]>;

export interface Facts {
  readonly view: StoreView;
  readonly nowMs: number;
  /** The keys are the IDs of their problems. */
  readonly findings: ReadonlyMap<string, Finding>;
  /** Returns the time at which a finding was first seen, if it may open now. */
  readonly dueSinceMs: (id: string, finding: Finding) => number | undefined;
  readonly evidenceOf: (id: string) => ProblemEvidence | undefined;
  /** Such a problem stays as it is while it is not found. */
  readonly isUnknown: (problem: Problem) => boolean;
}

interface Lasting {
  readonly finding: Finding;
  readonly causedBy: string;
  readonly startTimeMs: number;
  /** A summary shows the evidence of the part with this ID. */
  readonly exampleId?: string;
}

/** Returns the records of the open problems by their IDs. */
export function openProblemsOf(view: StoreView): ReadonlyMap<string, Stored> {
  const open = view.problems.values().filter(({ value }) => isOpen(value) && isOfPresentProject(view, value));
  return new Map(open.map((record) => [record.value.id, record]));
}

/** Gives each finding its ID, and keeps to `openOfKind`. Problems that are open already come first, and then failures. */
export function indexFindings(findings: readonly Finding[], open: ReadonlyMap<string, unknown>): Facts["findings"] {
  const indexed = new Map<string, Finding>();
  for (const group of Map.groupBy(findings, ({ project, kind }) => `${project} ${kind}`).values()) {
    const entries = group.map((finding) => [problemIdOf(finding), finding] as const);
    const { known = [], fresh = [] } = Object.groupBy(entries, ([id]) => (open.has(id) ? "known" : "fresh"));
    const ordered = [...known, ...fresh.toSorted(([, left], [, right]) => left.severity.localeCompare(right.severity))];
    for (const [id, finding] of ordered.slice(0, problemLimits.openOfKind)) indexed.set(id, finding);
    const rest = countRest(ordered.slice(problemLimits.openOfKind).map(([, finding]) => finding));
    if (rest !== undefined) indexed.set(problemIdOf(rest), rest);
  }
  return indexed;
}

function countRest(findings: readonly Finding[]): Finding | undefined {
  const [first] = findings;
  if (first === undefined) return undefined;
  const { kind, project, title, reason, advice, causes, graceMs, sharedCause } = first;
  return {
    kind,
    project,
    subject: manySubjectsOf(project),
    severity: findings.some(({ severity }) => severity === "failure") ? "failure" : "warning",
    title: `${findings.length.toLocaleString("en")} more problems are of the kind ${kind}`,
    reason: sentences(`This is one of them: ${title}`, reason),
    advice,
    path: first.path.replace(/(?<=.)\/.*/, ""),
    causes,
    sharedCause: findings.every((other) => other.sharedCause?.key === sharedCause?.key) ? sharedCause : undefined,
    partCount: findings.length,
    graceMs,
  };
}

export function planProblems(facts: Facts): readonly ProblemChange[] {
  const { view, nowMs } = facts;
  const open = openProblemsOf(view);
  const lastEndsMs = new Map<string, number>();
  for (const { value } of view.problems.values())
    lastEndsMs.set(value.id, Math.max(lastEndsMs.get(value.id) ?? 0, timeFromMessage(value.endTime)));
  const lasting = withSummaries(facts, findLasting(facts, open, lastEndsMs), open, lastEndsMs);
  const consequences = Map.groupBy(lasting, ([, { causedBy }]) => causedBy);
  const consequencesOf = (id: string): readonly Finding[] =>
    (consequences.get(id) ?? []).flatMap(([childId, { finding }]) => [
      // A summary names its parts in its title.
      ...(lasting.get(id)?.exampleId === undefined ? [finding] : []),
      ...consequencesOf(childId),
    ]);
  const directory = projectDirectoryOf(view);
  const changes: ProblemChange[] = [];
  for (const [id, { finding, causedBy, startTimeMs, exampleId }] of lasting) {
    const previous = open.get(id);
    const projectId = projectIdOf(view, finding.project);
    if (projectId === undefined) continue;
    const whole = withConsequences(finding, consequencesOf(id));
    // The messages of a project's notifiers do not pass the API, which would hide the addresses.
    const reason = finding.project === OF_CLUSTER ? whole.reason : withNames(whole.reason, directory);
    const next: Problem = {
      ...toProblem({ ...whole, reason, sinceMs: startTimeMs }),
      causedBy,
      projectId,
      partCount: exampleId === undefined ? 0 : (finding.partCount ?? 0),
      evidence: joinEvidence(
        facts.evidenceOf(exampleId ?? id) ?? open.get(exampleId ?? id)?.value.evidence,
        finding.storedEvidence,
      ),
    };
    if (previous === undefined || !equals(ProblemSchema, previous.value, next)) changes.push({ previous, next });
  }
  const unknown = open.values().filter(({ value }) => !facts.findings.has(value.id) && facts.isUnknown(value));
  const staying = new Set(
    unknown.flatMap(({ value: { id, causedBy } }) => (isSummary(open.get(causedBy)) ? [id, causedBy] : [id])),
  );
  for (const [id, previous] of open) {
    if (lasting.has(id) || staying.has(id)) continue;
    const endTime = timeToMessage(
      Math.max(endTimeOf(facts, previous.value), timeFromMessage(previous.value.startTime)),
    );
    changes.push({ previous, next: { ...previous.value, endTime } });
  }
  return [...changes, ...findObsolete(view, nowMs).map((previous) => ({ previous, next: undefined }))];
}

/** The problem of a downtime stays on the list for a while, but was over when the cluster came back. */
function endTimeOf({ view, nowMs }: Facts, { kind, startTime }: Problem): number {
  const gap = view.measuredTime?.gap;
  return kind === "cluster_down" && gap?.startTimeMs === timeFromMessage(startTime) ? gap.endTimeMs : nowMs;
}

function isSummary(record: Stored | undefined): boolean {
  return record !== undefined && record.value.partCount > 0;
}

/** Returns the IDs of its causes that are found too. @param earlier the ID of the cause with which it has opened */
function causesOf(findings: Facts["findings"], finding: Finding, earlier = ""): readonly string[] {
  const isOutage = finding.severity === "failure" && outageKinds.has(finding.kind);
  return [earlier, ...(finding.causes ?? []).map(problemIdOf)].filter((id) => {
    const cause = findings.get(id);
    return cause !== undefined && !(cause.isContained === true && isOutage);
  });
}

/** Returns the findings that are open after this pass. */
function findLasting(
  facts: Facts,
  open: ReadonlyMap<string, Stored>,
  lastEndsMs: ReadonlyMap<string, number>,
): ReadonlyMap<string, Lasting> {
  const { nowMs, findings } = facts;
  const decided = new Map<string, Lasting | undefined>();

  function lasts(id: string): boolean {
    const finding = findings.get(id);
    if (finding !== undefined && !decided.has(id)) {
      // This ends a circle of causes.
      decided.set(id, undefined);
      decided.set(id, decide(id, finding));
    }
    return decided.get(id) !== undefined;
  }

  function decide(id: string, finding: Finding): Lasting | undefined {
    const known = open.get(id)?.value;
    const causes = causesOf(findings, finding, known?.causedBy);
    if (known !== undefined) {
      const isPart = isSummary(open.get(known.causedBy));
      if (isPart && summaryIdOf(finding) !== known.causedBy) return undefined;
      const causedBy = isPart ? "" : known.causedBy && causes.find(lasts);
      return causedBy === undefined ? undefined : { finding, causedBy, startTimeMs: timeFromMessage(known.startTime) };
    }
    const seenMs = facts.dueSinceMs(id, finding);
    if (seenMs === undefined) return undefined;
    const causedBy = causes.find(lasts) ?? "";
    if (causedBy === "" && causes.length > 0 && nowMs - seenMs < finding.graceMs + WAIT_FOR_CAUSE_MS) return undefined;
    const lastEndMs = lastEndsMs.get(id) ?? 0;
    // A time from before the last end belongs to that occurrence. It would hide the pause by which flapping is known.
    const sinceMs = finding.sinceMs !== undefined && finding.sinceMs > lastEndMs ? finding.sinceMs : seenMs;
    // The start is a part of the record's key, so it must come after the end of the last time.
    const startTimeMs = Math.max(Math.min(sinceMs, nowMs), lastEndMs + 1);
    return { finding, causedBy, startTimeMs: Math.round(startTimeMs) };
  }

  for (const id of findings.keys()) lasts(id);
  return new Map(decided.entries().flatMap(([id, each]) => (each === undefined ? [] : [[id, each] as const])));
}

/** Parts that are still within their grace count too, so that the first of many makes no message of its own. */
function withSummaries(
  { findings }: Facts,
  lasting: ReadonlyMap<string, Lasting>,
  open: ReadonlyMap<string, Stored>,
  lastEndsMs: ReadonlyMap<string, number>,
): ReadonlyMap<string, Lasting> {
  const hasCause = (id: string, finding: Finding): boolean =>
    lasting.has(id) ? lasting.get(id)?.causedBy !== "" : causesOf(findings, finding).length > 0;
  const candidates = findings.entries().filter(([id, finding]) => finding.sharedCause && !hasCause(id, finding));
  const all = new Map(lasting);
  for (const [id = "", parts] of Map.groupBy(candidates, ([, finding]) => summaryIdOf(finding))) {
    const found = parts.map(([, finding]) => finding);
    const due = parts.flatMap(([partId]) => lasting.get(partId) ?? []);
    const [example] = due.toSorted((left, right) => compareExamples(left.finding, right.finding));
    const known = open.get(id)?.value;
    if (example === undefined || (known === undefined && countParts(found) === 1)) continue;
    const firstMs = due.reduce((least, { startTimeMs }) => Math.min(least, startTimeMs), Infinity);
    const startTimeMs = known ? timeFromMessage(known.startTime) : Math.max(firstMs, (lastEndsMs.get(id) ?? 0) + 1);
    const finding = summarize(example.finding, found);
    all.set(id, { finding, causedBy: "", startTimeMs, exampleId: problemIdOf(example.finding) });
    for (const part of due) all.set(problemIdOf(part.finding), { ...part, causedBy: id });
  }
  return all;
}

/** The example stays the same from pass to pass, and is about a single subject. */
function compareExamples({ subject: left }: Finding, { subject: right }: Finding): number {
  return Number(left.name === "") - Number(right.name === "") || (left.name < right.name ? -1 : 1);
}

/** Most readers do not see the consequences, so their cause names them, and is as severe as the worst. */
function withConsequences(finding: Finding, all: readonly Finding[]): Finding {
  // Each project has a problem of its own about a node or the cluster, which says the same.
  const isEcho = ({ subject: { kind, name } }: Finding): boolean =>
    (kind === "node" || kind === "cluster") && name === finding.subject.name;
  const others = all.filter((other) => !isEcho(other));
  const isFailure = all.some(({ severity }) => severity === "failure");
  if (others.length === 0) return finding;
  const titles = others
    .toSorted((left, right) => left.severity.localeCompare(right.severity) || left.title.localeCompare(right.title))
    .slice(0, NAMED)
    .map(
      ({ title, project }) =>
        `${title}${finding.project === OF_CLUSTER && project !== OF_CLUSTER ? inProject(project) : ""}`,
    );
  const more = others.length > NAMED ? `; and ${(others.length - NAMED).toLocaleString("en")} more` : "";
  return {
    ...finding,
    severity: isFailure ? "failure" : finding.severity,
    reason: sentences(finding.reason, `As a result: ${titles.join("; ")}${more}`),
  };
}

function findObsolete(view: StoreView, nowMs: number): readonly Stored[] {
  const endOf = ({ value }: Stored): number => timeFromMessage(value.endTime);
  const { present = [], orphaned = [] } = Object.groupBy(view.problems.values(), ({ value }) =>
    isOfPresentProject(view, value) ? "present" : "orphaned",
  );
  const ended = present.filter(({ value }) => !isOpen(value)).toSorted((left, right) => endOf(right) - endOf(left));
  const beyond = (count: number, records: readonly Stored[], keyOf: (problem: Problem) => string): Stored[] =>
    [...Map.groupBy(records, ({ value }) => keyOf(value)).values()].flatMap((group) => group.slice(count));
  const repeated = new Set(beyond(problemLimits.endedOfProblem, ended, ({ id }) => id));
  // Consequences go first, because one lost node can have a thousand.
  const rest = ended
    .filter((record) => !repeated.has(record))
    .toSorted((left, right) => Number(left.value.causedBy !== "") - Number(right.value.causedBy !== ""));
  const surplus = beyond(problemLimits.endedOfProject, rest, ({ project }) => project);
  return [
    ...new Set([
      ...orphaned,
      ...repeated,
      ...surplus.filter((record) => nowMs - endOf(record) > READ_MS),
      ...ended.filter((record) => nowMs - endOf(record) > problemLimits.keptMs),
    ]),
  ];
}
