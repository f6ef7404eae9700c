/**
 * Decides the next state of a release in progress, with its reason. Pure.
 *
 *   PREPARING ──► CANARY ──► ROLLING ──► SUCCEEDED
 *       └───────────┴───────────┴──────► FAILED          Requests of users can also make it CANCELLED.
 *
 * A first version and an undo have no canary. `judge-version.ts` says whether the version works, and `plan-members.ts`
 * creates and deletes the members that a state asks for.
 */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { type GroupSpec, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { canaryMsOf } from "#kinds/declared/group/group-spec.ts";
import { isInProgress } from "#kinds/declared/group/versions.ts";
import type { ReleaseRun } from "../job/release-run.ts";
import { isAboutRequests } from "../judge/judge-requests.ts";
import { DEFAULT_DEADLINE_MS, judgeVersion, whyNotServing } from "../judge/judge-version.ts";
import { isServing, isStaying, isStopping, type Member, nameOfMember } from "../judge/members.ts";
import type { Reason, Verdict } from "../judge/verdict.ts";

/** Says why a version cannot get a member. */
export interface Obstacle extends Reason {
  /** Waiting does not help. */
  readonly isFinal?: boolean;
}

export interface ReleaseFacts {
  readonly spec: GroupSpec;
  readonly count: number;
  readonly version: GroupVersion;
  /** The group would go back to this version. Undefined: none has ever served. */
  readonly base: number | undefined;
  readonly members: readonly Member[];
  /** These members count, and have the new version. */
  readonly fresh: readonly Member[];
  /** These members count, and have another one. */
  readonly old: readonly Member[];
  /** The run of the job that must succeed first. */
  readonly job?: Omit<ReleaseRun, "assigned"> | undefined;
  /** It is known before anything has changed. */
  readonly obstacle?: Obstacle | undefined;
  /** The admission has refused the last attempt to create a new member. */
  readonly refusal?: Reason | undefined;
  /** The release has had its state for this long. */
  readonly stateMs: number;
  /** It has had an obstacle or a refusal for this long, and got no member. */
  readonly blockedMs: number;
}

export interface ReleaseStep extends Reason {
  readonly state: ReleaseState;
}

/** The good version may no longer work, and then only the next release can help. */
const GOING_BACK_MS = 120_000;

/** Undefined: the release has ended. */
export function planRelease(facts: ReleaseFacts): ReleaseStep | undefined {
  if (!isInProgress(facts.version)) return undefined;
  const state = facts.version.release?.state;
  const step = state === ReleaseState.PREPARING ? prepare : state === ReleaseState.CANARY ? watchCanary : roll;
  const failure = findLastingObstacle(facts);
  return failure === undefined ? step(facts) : failed(failure);
}

function failed({ reason, message }: Reason): ReleaseStep {
  return { state: ReleaseState.FAILED, reason, message };
}

function judge(facts: ReleaseFacts, isCanary: boolean): Verdict {
  const { spec, version, base, count, fresh, old } = facts;
  const deadlineMs = deadlineMsOf(facts);
  const time = isCanary
    ? { observedMs: observedMsOf(version), wantedMs: canaryMsOf(spec) }
    : { observedMs: Infinity, wantedMs: 0 };
  const comparison = { ...time, evidence: version.release?.evidence, patienceMs: deadlineMs };
  return judgeVersion({
    subject: `version ${version.number}`,
    count: isCanary ? 1 : count,
    fresh,
    old,
    hasFallback: base !== undefined,
    isTrusted: version.restores !== 0 || version.release?.promoted !== undefined,
    mayQueue: version.cause === "undo",
    deadlineMs,
    comparison: isJudged(spec, version) && count > 0 ? comparison : undefined,
  });
}

function prepare(facts: ReleaseFacts): ReleaseStep {
  const { version, base, old, count, job, obstacle, stateMs } = facts;
  const wait = (reason: Reason): ReleaseStep => ({ state: ReleaseState.PREPARING, ...reason });
  if (obstacle !== undefined) return wait(obstacle);
  if (job !== undefined && job.state !== "succeeded") return wait({ reason: "job_running", message: job.message });
  if (base === undefined || version.restores !== 0 || count === 0) return roll(facts);
  const left = old.find((member) => member.version !== base);
  if (left === undefined || stateMs >= GOING_BACK_MS) return watchCanary(facts);
  return wait({
    reason: "going_back",
    message: `version ${base} first replaces the members of version ${left.version}`,
  });
}

function watchCanary(facts: ReleaseFacts): ReleaseStep {
  const { spec, fresh, count } = facts;
  const [canary] = fresh;
  const verdict = judge(facts, true);
  if (verdict.kind === "bad") return failed(verdict);
  if (count === 0 || verdict.kind === "good") return roll(facts);
  const state = ReleaseState.CANARY;
  if (canary === undefined || !isServing(canary))
    return { state, ...(whyWaiting(facts) ?? { reason: "starting", message: "the canary starts" }) };
  const time = canaryMsOf(spec) === 0 ? "" : `, and is watched for ${formatDuration(canaryMsOf(spec))}`;
  const why = isAboutRequests(verdict.reason) ? `; ${verdict.message}` : time;
  return { state, reason: verdict.reason, message: `the canary ${nameOfMember(canary)} serves${why}` };
}

function roll(facts: ReleaseFacts): ReleaseStep {
  const { version, members, fresh, count } = facts;
  const verdict = judge(facts, false);
  if (verdict.kind === "bad") return failed(verdict);
  const progress = describeProgress(version.number, fresh, count);
  // An apply then prunes what the old members use, so they must be gone. The deadline limits the wait for each.
  const isAwaited = (member: Member): boolean =>
    member.version !== version.number &&
    (isStaying(member) || (isStopping(member) && member.phaseMs < deadlineMsOf(facts)));
  if (verdict.kind === "good" && !members.some(isAwaited))
    return { state: ReleaseState.SUCCEEDED, reason: "serving", message: progress };
  const waiting = isAboutRequests(verdict.reason) ? verdict : whyWaiting(facts);
  const message = waiting === undefined ? progress : `${progress}; ${waiting.message}`;
  return { state: ReleaseState.ROLLING, reason: waiting?.reason ?? "observing", message };
}

function whyWaiting({ fresh, old, members, refusal }: ReleaseFacts): Reason | undefined {
  if (refusal !== undefined) return refusal;
  const awaited = fresh.find((member) => !isServing(member));
  if (awaited !== undefined) return whyNotServing(awaited);
  const stopping = members.find(isStopping);
  if (stopping !== undefined)
    return { reason: "stopping", message: `${nameOfMember(stopping)} finishes its requests, and stops` };
  const lost = old.find(({ phase }) => phase === "lost");
  return lost && whyNotServing(lost);
}

function findLastingObstacle(facts: ReleaseFacts): Reason | undefined {
  const { version, job, obstacle, refusal, blockedMs } = facts;
  if (job?.state === "failed") return { reason: "job_failed", message: job.message };
  if (obstacle?.isFinal === true) return obstacle;
  const cause = obstacle ?? refusal;
  if (cause === undefined || blockedMs < deadlineMsOf(facts)) return undefined;
  const message = `version ${version.number} got no member within ${formatDuration(deadlineMsOf(facts))}: ${cause.message}`;
  return { reason: cause.reason, message };
}

function deadlineMsOf({ spec, version }: ReleaseFacts): number {
  const [chosenMs = 0, bootMs = 0] = [spec.deadline, version.vm?.bootTimeout].map((time) => time && durationMs(time));
  return chosenMs || Math.max(DEFAULT_DEADLINE_MS, bootMs);
}

export function describeProgress(version: number, members: readonly Member[], count: number): string {
  if (count === 0) return `the group has no members, so version ${version} was not tried`;
  const serving = Math.min(members.filter(isServing).length, count);
  return `version ${version} serves on ${serving} of ${count} ${count === 1 ? "member" : "members"}`;
}

export function observedMsOf({ release }: GroupVersion): number {
  return release?.observed === undefined ? 0 : durationMs(release.observed);
}

/** Returns whether the version's requests count. Exits, checks and deadlines count in every release. */
export function isJudged(spec: GroupSpec, { restores, release }: GroupVersion): boolean {
  return canaryMsOf(spec) > 0 && restores === 0 && release?.promoted === undefined;
}
