/**
 * Decides which problems open, change and end. Pure.
 *
 *   found ── its grace has passed, and its cause is open ──► open ── no longer found ──► ended ── a week ──► deleted
 *
 * A problem gets its cause when it opens, so a later failure never hides an earlier one. It ends with that cause. If it
 * is still found then, its grace begins again: what follows from a lost node usually passes soon after its return.
 */
import { equals } from "@bufbuild/protobuf";
import { type Problem, type ProblemEvidence, ProblemSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { withNames } from "#model/access/node-names.ts";
import { inProject } from "#model/project.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ProblemChange } from "#store/repositories/problem-repository.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { type Finding, joinEvidence, NAMED, problemIdOf, sentences } from "./finding.ts";
import { isOfPresentProject, isOpen, OF_CLUSTER, projectIdOf } from "./list-problems.ts";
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
}

/** Returns the records of the open problems by their IDs. */
export function openProblemsOf(view: StoreView): ReadonlyMap<string, Stored> {
  const open = view.problems.values().filter(({ value }) => isOpen(value) && isOfPresentProject(view, value));
  return new Map(open.map((record) => [record.value.id, record]));
}

/** Gives each finding its ID, and keeps to `openOfKind`. Problems that are open already come first. */
export function indexFindings(findings: readonly Finding[], open: ReadonlyMap<string, unknown>): Facts["findings"] {
  const indexed = new Map<string, Finding>();
  for (const group of Map.groupBy(findings, ({ project, kind }) => `${project} ${kind}`).values()) {
    const entries = group.map((finding) => [problemIdOf(finding), finding] as const);
    const { known = [], fresh = [] } = Object.groupBy(entries, ([id]) => (open.has(id) ? "known" : "fresh"));
    const ordered = [...known, ...fresh];
    for (const [id, finding] of ordered.slice(0, problemLimits.openOfKind)) indexed.set(id, finding);
    const rest = countRest(ordered.slice(problemLimits.openOfKind).map(([, finding]) => finding));
    if (rest !== undefined) indexed.set(problemIdOf(rest), rest);
  }
  return indexed;
}

function countRest(findings: readonly Finding[]): Finding | undefined {
  const [first] = findings;
  if (first === undefined) return undefined;
  const { kind, project, title, reason, advice, causes, graceMs } = first;
  return {
    kind,
    project,
    subject: { kind: project === OF_CLUSTER ? "node" : "project", name: "" },
    severity: findings.some(({ severity }) => severity === "failure") ? "failure" : "warning",
    title: `${findings.length.toLocaleString("en")} more problems are of the kind ${kind}`,
    reason: sentences(`This is one of them: ${title}`, reason),
    advice,
    path: first.path.replace(/(?<=.)\/.*/, ""),
    causes,
    graceMs,
  };
}

export function planProblems(facts: Facts): readonly ProblemChange[] {
  const { view, nowMs } = facts;
  const open = openProblemsOf(view);
  const lasting = findLasting(facts, open);
  const consequences = Map.groupBy(lasting, ([, { causedBy }]) => causedBy);
  const consequencesOf = (id: string): readonly Finding[] =>
    (consequences.get(id) ?? []).flatMap(([childId, { finding }]) => [finding, ...consequencesOf(childId)]);
  const directory = projectDirectoryOf(view);
  const changes: ProblemChange[] = [];
  for (const [id, { finding, causedBy, startTimeMs }] of lasting) {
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
      evidence: joinEvidence(facts.evidenceOf(id) ?? previous?.value.evidence, finding.storedEvidence),
    };
    if (previous === undefined || !equals(ProblemSchema, previous.value, next)) changes.push({ previous, next });
  }
  for (const [id, previous] of open) {
    if (lasting.has(id) || (!facts.findings.has(id) && facts.isUnknown(previous.value))) continue;
    const endTime = timeToMessage(Math.max(nowMs, timeFromMessage(previous.value.startTime)));
    changes.push({ previous, next: { ...previous.value, endTime } });
  }
  return [...changes, ...findObsolete(view, nowMs).map((previous) => ({ previous, next: undefined }))];
}

/** Returns the problems that are open after this pass. */
function findLasting(facts: Facts, open: ReadonlyMap<string, Stored>): ReadonlyMap<string, Lasting> {
  const { view, nowMs, findings } = facts;
  const lastEndsMs = new Map<string, number>();
  for (const { value } of view.problems.values())
    lastEndsMs.set(value.id, Math.max(lastEndsMs.get(value.id) ?? 0, timeFromMessage(value.endTime)));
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
    const causes = (finding.causes ?? []).map(problemIdOf).filter((cause) => findings.has(cause));
    const known = open.get(id)?.value;
    if (known !== undefined) {
      const causedBy = known.causedBy && [known.causedBy, ...causes].find(lasts);
      return causedBy === undefined ? undefined : { finding, causedBy, startTimeMs: timeFromMessage(known.startTime) };
    }
    const seenMs = facts.dueSinceMs(id, finding);
    if (seenMs === undefined) return undefined;
    const causedBy = causes.find(lasts) ?? "";
    if (causedBy === "" && causes.length > 0 && nowMs - seenMs < finding.graceMs + WAIT_FOR_CAUSE_MS) return undefined;
    // The start is a part of the record's key, so it must come after the end of the last time.
    const startTimeMs = Math.max(Math.min(finding.sinceMs || seenMs, nowMs), (lastEndsMs.get(id) ?? 0) + 1);
    return { finding, causedBy, startTimeMs: Math.round(startTimeMs) };
  }

  for (const id of findings.keys()) lasts(id);
  return new Map(decided.entries().flatMap(([id, each]) => (each === undefined ? [] : [[id, each] as const])));
}

/** Most readers do not see the consequences, so their cause names them, and is as severe as the worst. */
function withConsequences(finding: Finding, all: readonly Finding[]): Finding {
  const others = all.filter(({ subject }) => subject.kind !== "node" || subject.name !== finding.subject.name);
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
