/** Decides everything that the leader does for one group now: the progress that it stores, and what it asks of VMs. Pure. */
import { durationFromMs, type Timestamp } from "@bufbuild/protobuf/wkt";
import {
  type Evidence,
  type Group,
  type GroupAssigned,
  type GroupVersion,
  type Release,
  ReleaseState,
  Verdict,
} from "#gen/api/blixard/v1/group_pb.ts";
import { surgeOf } from "#kinds/declared/group/group-spec.ts";
import {
  assignedOf,
  goodOf,
  isInProgress,
  needsRelease,
  versionOf,
  withState,
} from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { provesCheck } from "#model/vm/ready-patience.ts";
import { restartDelayMs } from "#model/vm/restart-policy.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import { isAboutRequests } from "../judge/judge-requests.ts";
import { hasProved } from "../judge/judge-version.ts";
import { isCounted, isServing, isStaying, type Member } from "../judge/members.ts";
import { type MemberChanges, type MemberGoal, planMembers, splitByVersion } from "./plan-members.ts";
import { describeProgress, isJudged, observedMsOf, planRelease, type ReleaseFacts } from "./plan-release.ts";

export interface GroupFacts extends Pick<
  ReleaseFacts,
  "members" | "job" | "obstacle" | "refusal" | "stateMs" | "blockedMs"
> {
  readonly group: ObjectOf<Group>;
  readonly time: Timestamp;
  readonly makesRoom: boolean;
  readonly inTheWay?: Member | undefined;
  readonly round?: Round | undefined;
}

/** The leader has just compared the new members with the old ones. */
export interface Round {
  readonly version: number;
  readonly evidence: Evidence | undefined;
  /** The time since the round before. */
  readonly elapsedMs: number;
}

export interface GroupPlan extends MemberChanges {
  /** It is the group's own object if nothing changes. */
  readonly assigned: GroupAssigned;
  /** Their nodes have given up on them. */
  readonly restart: readonly Member[];
  /** Their version has new settings that need no restart. */
  readonly update: readonly Member[];
}

export function planGroup(facts: GroupFacts): GroupPlan {
  const { members, inTheWay } = facts;
  const judged = { ...facts.group, assigned: withProvedCheck(withRound(facts), members) };
  const group = { ...judged, assigned: withNextState({ ...facts, group: judged }) };
  const rejected = group.assigned.versions.filter(hasEndedAtCanary).map(({ number }) => number);
  const usual = planMembers({ ...goalOf({ ...facts, group }), rejected }, members);
  const changes = inTheWay === undefined || usual.remove.length > 0 ? usual : { ...usual, remove: [inTheWay] };
  const kept = [...new Set(members.filter(isCounted)).difference(new Set(changes.remove))];
  return {
    ...changes,
    assigned: group.assigned,
    restart: kept.filter(needsRestart),
    update: findOutdated(group, kept),
  };
}

/**
 * Returns the version with which the group heals and grows. Until a release has succeeded, that is the oldest one that
 * has members, or else the last one that had some. Their fault may be elsewhere, so they keep trying until the next release.
 * A version that has ended as a canary is never chosen, even if only its member serves.
 */
export function baseOf(group: ObjectOf<Group>, members: readonly Member[]): GroupVersion | undefined {
  const good = goodOf(group);
  if (good !== undefined) return good;
  const { versions } = assignedOf(group);
  const ended = versions.filter((version) => !isInProgress(version) && hasRolled(version));
  const oldestWith = (test: (member: Member) => boolean) =>
    ended.findLast(({ number }) => members.some((member) => member.version === number && test(member)));
  if (isInProgress(versions[0])) return oldestWith(isServing);
  return oldestWith(isServing) ?? oldestWith(isStaying) ?? ended[0];
}

function hasRolled({ release }: GroupVersion): boolean {
  return release?.phases.some(({ state }) => state === ReleaseState.ROLLING) === true;
}

function hasEndedAtCanary({ release }: GroupVersion): boolean {
  const hasEnded = release?.state === ReleaseState.FAILED || release?.state === ReleaseState.CANCELLED;
  return hasEnded && release.phases.at(-2)?.state === ReleaseState.CANARY;
}

function withRelease(assigned: GroupAssigned, number: number, release: Release): GroupAssigned {
  return {
    ...assigned,
    versions: assigned.versions.map((each) => (each.number === number ? { ...each, release } : each)),
  };
}

function withRound({ group, members, round }: GroupFacts): GroupAssigned {
  const assigned = assignedOf(group);
  const [version] = assigned.versions;
  const release = version?.release;
  if (round === undefined || version?.number !== round.version || release === undefined) return assigned;
  if (!isInProgress(version) || release.promoted !== undefined) return assigned;
  const { evidence } = round;
  const canary = members.find((member) => member.version === round.version && isServing(member));
  if (canary === undefined || release.state !== ReleaseState.CANARY)
    return evidence === release.evidence ? assigned : withRelease(assigned, round.version, { ...release, evidence });
  const observed = durationFromMs(Math.round(observedMsOf(version) + Math.min(round.elapsedMs, canary.phaseMs)));
  return withRelease(assigned, round.version, { ...release, evidence, observed });
}

/** The only old member may stop before its successor is created, so the release remembers what it has proved. */
function withProvedCheck(assigned: GroupAssigned, members: readonly Member[]): GroupAssigned {
  const [version] = assigned.versions;
  const release = version?.release;
  if (version === undefined || release === undefined || !isInProgress(version) || release.mustPassCheck === true)
    return assigned;
  const isProved = members.some((member) => member.version !== version.number && provesCheck(member.vm));
  return isProved ? withRelease(assigned, version.number, { ...release, mustPassCheck: true }) : assigned;
}

function withNextState(facts: GroupFacts): GroupAssigned {
  const { group, members, time } = facts;
  const assigned = assignedOf(group);
  const { count, versions, goodVersion } = assigned;
  const base = baseOf(group, members);
  const version = isInProgress(versions[0]) ? versions[0] : base;
  if (version === undefined || version.number === goodVersion) return assigned;
  const { number, release } = version;
  const { own: fresh, others: old } = splitByVersion(members, number);
  const servesAfterAll = count > 0 && hasProved(fresh, count) && !isAboutRequests(release?.reason);
  const late = { state: ReleaseState.SUCCEEDED, reason: "serving", message: describeProgress(number, fresh, count) };
  const step =
    planRelease({ ...facts, spec: group.spec, count, version, base: base?.number, fresh, old }) ??
    (servesAfterAll ? late : undefined);
  if (step === undefined || (step.state === release?.state && step.message === release.message)) return assigned;
  const next = withState(release, step.state, time, step.reason, step.message);
  return {
    ...withRelease(assigned, number, { ...next, jobRun: facts.job?.number ?? next.jobRun }),
    goodVersion: step.state === ReleaseState.SUCCEEDED ? number : goodVersion,
  };
}

function goalOf({ group, members, makesRoom }: GroupFacts): MemberGoal {
  const { count, versions } = assignedOf(group);
  const [newest] = versions;
  const baseVersion = baseOf(group, members);
  const base = baseVersion?.number;
  const state = newest?.release?.state;
  if (newest === undefined || (state !== ReleaseState.CANARY && state !== ReleaseState.ROLLING))
    return { count, base, surge: baseVersion === undefined ? 1 : surgeOf(group.spec, baseVersion) };
  const chosen = surgeOf(group.spec, newest, count);
  const surge = newest.cause === "undo" && chosen > 0 ? Math.max(chosen, count) : chosen;
  const isCanary = state === ReleaseState.CANARY;
  // Nothing that serves is at stake, so all members start at once.
  if (base === undefined && !isCanary) return { count, surge, base: newest.number };
  const isHeld = isJudged(group.spec, newest) && newest.release?.evidence?.verdict === Verdict.UNPROVED;
  return { count, base, surge: makesRoom ? 0 : surge, release: { version: newest.number, isCanary, isHeld } };
}

/** A node starts a member again after every exit, unless its guest cannot boot at all. */
function needsRestart({ vm: { intent, status }, phase, phaseMs }: Member): boolean {
  const hasEnded = phase === "down" && status.completion?.generation === intent.generation;
  return hasEnded && phaseMs >= restartDelayMs(intent.restartGeneration + 1);
}

function findOutdated(group: ObjectOf<Group>, members: readonly Member[]): readonly Member[] {
  return [...Map.groupBy(members, ({ version }) => version)].flatMap(([number, own]) => {
    const settings = versionOf(group, number)?.vm;
    if (settings === undefined) return [];
    const wanted = vmSpecFromMessage(settings);
    return own.filter(({ vm }) => differingFields(vm.intent.spec, wanted).some((name) => !needsRelease(name)));
  });
}
