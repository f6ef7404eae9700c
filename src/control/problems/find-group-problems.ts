/** Finds the problems of a group. Pure. */
import { type Group, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import {
  failedVersionOf,
  otherWarningsOfGroup,
  releaseHints,
  releaseReason,
  servingMembersOf,
  servingText,
} from "#kinds/declared/group/group-texts.ts";
import { assignedOf, goodOf, isInProgress, versionOf } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { describeCrashes } from "#model/vm/crash-loop.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import { releasePath } from "#view/paths.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { judgeAbsence } from "./absence.ts";
import { lostNodesOf, PROGRAM_RESTARTS, sharedCauseOf } from "./find-vm-problems.ts";
import { type Finding, grace, sentences, type Survey } from "./finding.ts";
import { RESTARTS } from "./judge-outage.ts";
import { about, findWarnings } from "./object-findings.ts";

/** A member that a lost node has cost counts as the cause for this long, also after its record is gone. */
const REPLACEMENT_MS = 10 * 60_000;

export function findGroupProblems(survey: Survey, group: ObjectOf<Group>): readonly Finding[] {
  const members = survey.view.vmsOwnedBy(group.metadata.id).filter(({ intent }) => !isBeingDeleted(intent));
  const release = findFailedRelease(group);
  const down = findCrashLoop(survey, group, members) ?? findShortage(survey, group, members);
  // Without a good version, the failed release is why nothing serves.
  const causes = release !== undefined && goodOf(group) === undefined ? [release] : [];
  const others = findWarnings(groupKind, group, otherWarningsOfGroup(group)).map((finding) => ({
    ...finding,
    severity: "warning" as const,
    causes: [release, down].filter((cause) => cause !== undefined),
  }));
  return [release, down && { ...down, causes }, ...others].filter((finding) => finding !== undefined);
}

function findFailedRelease(group: ObjectOf<Group>): Finding | undefined {
  const version = failedVersionOf(group);
  if (version?.release === undefined) return undefined;
  const { number, before, release } = version;
  const { name } = group.metadata;
  const good = goodOf(group)?.number;
  const isRollback = group.status?.members.some((member) => member.version === number) === true;
  const response = `The group ${isRollback ? "goes back to" : "keeps"} version ${good}`;
  return {
    ...about(groupKind, group, "release_failed"),
    attempt: number,
    severity: "failure",
    title: `The release of version ${number} of group ${name} has failed`,
    reason: releaseReason(version),
    response: good === undefined ? "The group has no good version to go back to." : response,
    advice: sentences("Correct the cause, and release again", ...releaseHints(group, version)),
    path: releasePath(name, number),
    traceId: (release.trace ?? version.created?.trace)?.traceId,
    sinceMs: timeFromMessage(release.stateTime),
    graceMs: grace.certainMs,
    evidence:
      release.reason === "job_failed" && release.jobRun !== 0
        ? { logSource: `job/${before}`, logVersion: release.jobRun }
        : { logSource: `group/${name}`, logVersion: number, failedTraceId: release.evidence?.failedTraceId },
  };
}

/** A new program may fail a few times until its database is ready. Its release decides whether that was too often. */
function findCrashLoop(survey: Survey, group: ObjectOf<Group>, members: readonly Vm[]): Finding | undefined {
  const identity = about(groupKind, group, "crash_loop");
  const loops = members.flatMap((vm) => {
    const version = versionOf(group, vm.intent.owner?.version ?? 0);
    const provedTime = version?.release?.state === ReleaseState.SUCCEEDED ? version.release.stateTime : undefined;
    const crashes = describeCrashes(vm, survey.nowMs, timeFromMessage(provedTime));
    if (crashes === undefined || (isInProgress(version) && !survey.isOpen(identity))) return [];
    return { ...crashes, member: vm.intent.name, vm };
  });
  const [first] = loops.toSorted((left, right) => (left.member < right.member ? -1 : 1));
  if (first === undefined) return undefined;
  const { name } = group.metadata;
  const who = loops.length === 1 ? "A member" : `${loops.length} members`;
  return {
    ...identity,
    severity: "failure",
    title: first.isOfProgram
      ? `A program of group ${name} keeps crashing`
      : `${who} of group ${name} ${loops.length === 1 ? "keeps" : "keep"} crashing`,
    reason: `${first.member} has ${first.text}`,
    response: first.isOfProgram ? PROGRAM_RESTARTS : RESTARTS,
    advice: `\`blixard logs group/${name}\` shows why. \`blixard group undo ${name}\` returns to the version before.`,
    sinceMs: first.sinceMs,
    graceMs: grace.certainMs,
    sharedCause: first.isOfProgram ? undefined : sharedCauseOf(first.vm),
    evidence: { logSource: `vm/${first.member}`, logVersion: 0 },
  };
}

function findShortage(survey: Survey, group: ObjectOf<Group>, members: readonly Vm[]): Finding | undefined {
  const identity = about(groupKind, group, "down");
  const { name, id } = group.metadata;
  const { count, problem: refusal } = assignedOf(group);
  const serving = new Set(servingMembersOf(group).map((member) => member.name));
  // A new request hides a shortage for a while, which must not end its problem.
  if (serving.size >= count || (group.status?.isShort !== true && !survey.isOpen(identity))) return undefined;
  const absent = members.filter(({ intent }) => !serving.has(intent.name));
  const { intended = [], planned = [], unplanned = [] } = Object.groupBy(absent, (vm) => judgeAbsence(survey, id, vm));
  const isPlanned = unplanned.length === 0 && refusal === "";
  // While others serve, members come and go. Each has its own time to start, and a large release takes many of those.
  const mayRoll = isPlanned && serving.size > 0 && !survey.isOpen(identity);
  const leavingCount = group.status?.members.filter(({ isLeaving }) => isLeaving).length ?? 0;
  if (serving.size + intended.length + (mayRoll ? planned.length + leavingCount : 0) >= count) return undefined;

  const [failing] = [...unplanned, ...planned].map(({ intent }) => intent.name);
  const member = group.status?.members.find((each) => each.name === failing);
  const isFirstStart = goodOf(group) === undefined && failedVersionOf(group) === undefined;
  const isDown = serving.size === 0;
  return {
    ...identity,
    severity: isDown ? "failure" : "warning",
    title: isDown ? `No member of group ${name} serves` : `Group ${name} lacks members`,
    reason: sentences(servingText(group), member && `${member.name} does not: ${member.problem}`),
    response: "The cluster restarts members that end, and replaces those that are lost.",
    advice: `\`blixard explain group ${name}\` shows what has happened to them.`,
    graceMs: isFirstStart || isPlanned ? grace.inProgressMs : isDown ? grace.outageMs : 2 * grace.usualMs,
    sharedCause: unplanned[0] && sharedCauseOf(unplanned[0]),
    nodeIds: nodesOfMembers(survey, id, members),
  };
}

/** @param objectId of a group or a service */
export function nodesOfMembers({ view, nowMs }: Survey, objectId: string, vms: readonly Vm[]): Finding["nodeIds"] {
  const events = view.servingHistories.get(objectId)?.value.events ?? [];
  const recent = events.filter(
    ({ kind, timeMs }) => (kind === "not_serving" || kind === "left") && isWithinLast(REPLACEMENT_MS, timeMs, nowMs),
  );
  return [...vms.flatMap(lostNodesOf), ...recent.map(({ nodeId }) => nodeId)];
}
