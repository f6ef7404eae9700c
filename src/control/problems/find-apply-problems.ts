/** Finds the applies that have failed. Pure. */
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { applySubject } from "#view/apply-texts.ts";
import { applyPath, releasePath } from "#view/paths.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { evidenceQueryOf, failedReleaseOf } from "../apply/run/failure-evidence.ts";
import { stackOfRecord } from "../apply/run/plan-history.ts";
import { type FailedApply, listStandingFailures } from "../apply/run/standing-failures.ts";
import { type Finding, grace, sentences, type Survey } from "./finding.ts";
import { projectIdOf } from "./list-problems.ts";

/** Nobody may ever apply the file again, so a failure also ends by itself. */
const FAILED_APPLY_MS = 24 * 3_600_000;
/** What goes wrong with its part later has another cause. */
const AFTERMATH_MS = 2 * 60_000;

const responses: Partial<Record<ApplyState, string>> = {
  [ApplyState.GOING_BACK]: "The cluster takes all its changes back.",
  [ApplyState.WENT_BACK]: "The cluster has taken its changes back.",
  [ApplyState.FAILED]: "What it has changed stays.",
};

export function findApplyProblems(survey: Survey): readonly Finding[] {
  return listFailedApplies(survey).map((record) => ofApply(survey, record));
}

/** Lets the problems of a part follow from the apply that has failed because of that part. */
export function withFailedApplies(survey: Survey, findings: readonly Finding[]): readonly Finding[] {
  const recent = listFailedApplies(survey).filter(
    ({ apply }) => !hasEnded(apply) || isWithinLast(AFTERMATH_MS, timeFromMessage(apply.endTime), survey.nowMs),
  );
  if (recent.length === 0) return findings;
  const byPart = new Map(recent.flatMap((each) => partsOf(survey, each).map((part) => [part, identityOf(each)])));
  return findings.map((finding) => {
    const cause = byPart.get(`${finding.project} ${finding.subject.kind}/${finding.subject.name}`);
    return cause === undefined ? finding : { ...finding, causes: [...(finding.causes ?? []), cause] };
  });
}

/** The log of a release that has failed in its job is that of the job. */
function partsOf({ view }: Survey, record: FailedApply): readonly string[] {
  const { project } = identityOf(record);
  const { logSource } = record.failure;
  const waiting = view.objects(groupKind, { project }).filter(({ spec }) => `job/${spec.before}` === logSource);
  return [logSource, ...waiting.map(({ metadata }) => `group/${metadata.name}`)].map((part) => `${project} ${part}`);
}

function listFailedApplies({ view, nowMs }: Survey): readonly FailedApply[] {
  return listStandingFailures(view).filter((record) => {
    const { project } = identityOf(record);
    const isOfThisProject = (record.projectIds[project] ?? projectIdOf(view, project)) === projectIdOf(view, project);
    return isOfThisProject && isWithinLast(FAILED_APPLY_MS, timeFromMessage(record.failure.time), nowMs);
  });
}

function identityOf({ apply, failure, project }: FailedApply) {
  const subject = { kind: "apply", name: apply.id };
  return { kind: "apply_failed", project: failure.project || project, subject } as const;
}

function ofApply({ view }: Survey, record: FailedApply): Finding {
  const { apply, failure } = record;
  const identity = identityOf(record);
  const failed = failedReleaseOf(view, identity.project, failure);
  // The notes of an apply with several projects may be about another one.
  const notes = apply.projects.length === 1 ? apply.notes : [];
  return {
    ...identity,
    severity: "failure",
    title: `The apply of ${applySubject({ ...apply, ...stackOfRecord(record) }) || apply.id} has failed`,
    reason: failure.message,
    response: sentences(responses[apply.state], ...notes),
    advice: sentences(`Correct the cause, and apply again. \`blixard applies ${apply.id}\` shows more`, failure.hint),
    path: failed === undefined ? applyPath(apply.id) : releasePath(failed.name, failure.logVersion),
    traceId: apply.created?.trace?.traceId,
    sinceMs: timeFromMessage(failure.time),
    graceMs: grace.certainMs,
    isContained: hasEnded(apply) && apply.firstChangeBack !== undefined,
    evidence: evidenceQueryOf(view, identity.project, failure),
    storedEvidence: record.evidence,
  };
}
