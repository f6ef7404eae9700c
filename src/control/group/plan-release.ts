/**
 * Decides the next state of a release in progress, with its reason. Pure.
 *
 *   PREPARING ──► CANARY ──► ROLLING ──► SUCCEEDED
 *       └───────────┴───────────┴──────► FAILED          Requests of users can also make it CANCELLED.
 *
 * A first version and an undo have no canary. `plan-members.ts` creates and deletes the members that a state asks for.
 */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { type GroupSpec, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { canaryMsOf } from "#kinds/declared/group/group-spec.ts";
import { PROVING_MS, STEADY_MS } from "#model/network/serving.ts";
import { isInDoubt } from "./judge/gather-evidence.ts";
import { isServing, isStaying, isSteady, isStopping, type Member, nameOfMember } from "./members.ts";
import { deadlineMsOf, findFailure, type Reason, type ReleaseFacts, whyNotServing } from "./release-failure.ts";

export interface ReleaseStep extends Reason {
  readonly state: ReleaseState;
}

/** The good version may no longer work, and then only the next release can help. */
const GOING_BACK_MS = 120_000;
/** A verdict takes several rounds. A canary that looks worse when its time is over gets this much more. */
const DOUBT_MS = 60_000;

const steps: Partial<Record<ReleaseState, (facts: ReleaseFacts) => ReleaseStep>> = {
  [ReleaseState.PREPARING]: prepare,
  [ReleaseState.CANARY]: watchCanary,
  [ReleaseState.ROLLING]: roll,
};

/** Undefined: the release has ended. */
export function planRelease(facts: ReleaseFacts): ReleaseStep | undefined {
  const step = steps[facts.version.release?.state ?? ReleaseState.UNSPECIFIED];
  const failure = step && findFailure(facts);
  return failure === undefined ? step?.(facts) : { state: ReleaseState.FAILED, ...failure };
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
  const { spec, version, fresh, count } = facts;
  const [canary] = fresh;
  if (count === 0) return roll(facts);
  if (canary === undefined || !isServing(canary))
    return {
      state: ReleaseState.CANARY,
      ...(whyWaiting(facts) ?? { reason: "starting", message: "the canary starts" }),
    };
  const neededMs = version.release?.promoted === undefined ? PROVING_MS : STEADY_MS;
  if (canary.phaseMs >= neededMs && isComparisonOver(spec, version)) return roll(facts);
  const time = canaryMsOf(spec) === 0 ? "" : `, and is watched for ${formatDuration(canaryMsOf(spec))}`;
  return {
    state: ReleaseState.CANARY,
    reason: "observing",
    message: `the canary ${nameOfMember(canary)} serves${time}`,
  };
}

function roll(facts: ReleaseFacts): ReleaseStep {
  const { version, members, fresh, count } = facts;
  const progress = describeProgress(version.number, fresh, count);
  // An apply then prunes what the old members use, so they must be gone. The deadline limits the wait for each.
  const isAwaited = (member: Member): boolean =>
    member.version !== version.number &&
    (isStaying(member) || (isStopping(member) && member.phaseMs < deadlineMsOf(facts)));
  if (fresh.filter(isSteady).length >= count && !members.some(isAwaited))
    return { state: ReleaseState.SUCCEEDED, reason: "serving", message: progress };
  const waiting = whyWaiting(facts);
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

export function describeProgress(version: number, members: readonly Member[], count: number): string {
  if (count === 0) return `the group has no members, so version ${version} was not tried`;
  const serving = Math.min(members.filter(isServing).length, count);
  return `version ${version} serves on ${serving} of ${count} ${count === 1 ? "member" : "members"}`;
}

export function observedMsOf({ release }: GroupVersion): number {
  return release?.observed === undefined ? 0 : durationMs(release.observed);
}

/** Returns whether the version's requests are compared. Exits, checks and deadlines count in every release. */
export function isJudged(spec: GroupSpec, { restores, release }: GroupVersion): boolean {
  return canaryMsOf(spec) > 0 && restores === 0 && release?.promoted === undefined;
}

function isComparisonOver(spec: GroupSpec, version: GroupVersion): boolean {
  const extraMs = isInDoubt(version.release?.evidence) ? DOUBT_MS : 0;
  return !isJudged(spec, version) || observedMsOf(version) >= canaryMsOf(spec) + extraMs;
}
