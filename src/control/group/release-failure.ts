/** Decides whether a release has failed, and says why. Pure. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { type GroupSpec, type GroupVersion, Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { failsCheck, STEADY_MS } from "#model/network/serving.ts";
import type { ReleaseRun } from "../job/release-run.ts";
import { exitMeanings, type VmExit } from "#model/vm/vm-exit.ts";
import { isWorse } from "./judge/gather-evidence.ts";
import { isServing, isSteady, type Member, nameOfMember } from "./members.ts";
import { failuresOf } from "#model/vm/crash-loop.ts";

export interface Reason {
  /** A word for programs. `docs/explanation/releases.md` lists them. */
  readonly reason: string;
  readonly message: string;
}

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

const DEFAULT_DEADLINE_MS = 600_000;
/** A first version often starts together with its database, and there is nothing to which it could go back. */
const FIRST_VERSION_EXITS = 5;

const rules: readonly ((facts: ReleaseFacts) => Reason | undefined)[] = [
  ({ job }) => (job?.state === "failed" ? { reason: "job_failed", message: job.message } : undefined),
  findExit,
  findWorseRequests,
  findDropOut,
  findLastingObstacle,
  findMissedDeadline,
];

export function findFailure(facts: ReleaseFacts): Reason | undefined {
  return rules.map((rule) => rule(facts)).find((failure) => failure !== undefined);
}

export function deadlineMsOf({ spec, version }: ReleaseFacts): number {
  const [chosenMs = 0, bootMs = 0] = [spec.deadline, version.vm?.bootTimeout].map((time) => time && durationMs(time));
  return chosenMs || Math.max(DEFAULT_DEADLINE_MS, bootMs);
}

export function whyNotServing(member: Member): Reason {
  const reason = member.phase === "unplaced" ? "no_room" : "starting";
  const name = nameOfMember(member);
  // A liveness check with a wrong port or path keeps a member in this phase until the release's deadline.
  const { status } = member.vm;
  const justStarts = member.phase === "starting" && !status.liveness?.message && !failsCheck(status);
  return { reason, message: justStarts ? `${name} starts` : `${name} does not serve: ${member.problem}` };
}

function findExit({ version, base, fresh }: ReleaseFacts): Reason | undefined {
  for (const member of fresh) {
    const exits = failuresOf(member.vm);
    const getsAnotherTry =
      base === undefined && exits.length < FIRST_VERSION_EXITS && member.vm.status.completion === undefined;
    if (exits[0] === undefined || getsAnotherTry) continue;
    const message = `version ${version.number} ended on ${nameOfMember(member)}: ${describeExit(exits[0])}`;
    return { reason: "member_exited", message };
  }
  return undefined;
}

function describeExit({ cause, exitCode, signal, detail }: VmExit): string {
  if (cause === "out_of_memory") return `${exitMeanings[cause].message} (${detail.split("\n", 1)[0]})`;
  const how = exitCode ? ` with exit code ${exitCode}` : signal ? ` by ${signal}` : "";
  return exitMeanings[cause].message + (cause === "program_failed" ? how : "");
}

function findWorseRequests({ version: { release } }: ReleaseFacts): Reason | undefined {
  const { verdict, message = "" } = release?.evidence ?? {};
  if (!isWorse(release?.evidence)) return undefined;
  return { reason: verdict === Verdict.SLOWER ? "slower" : "more_errors", message };
}

/** If the old members fail too, the cause is something that they share. Checks notice that a few seconds apart. */
function findDropOut({ version, base, fresh, old }: ReleaseFacts): Reason | undefined {
  const dropped = fresh.find(
    ({ phase, hasServed, phaseMs }) => phase === "unhealthy" && hasServed && phaseMs >= STEADY_MS,
  );
  if (dropped === undefined || base === undefined || (old.length > 0 && !old.some(isSteady))) return undefined;
  const message = `version ${version.number} stopped serving on ${nameOfMember(dropped)}: ${dropped.problem}`;
  return { reason: "check_failed", message };
}

function findLastingObstacle(facts: ReleaseFacts): Reason | undefined {
  const { version, obstacle, refusal, blockedMs } = facts;
  if (obstacle?.isFinal === true) return obstacle;
  const cause = obstacle ?? refusal;
  if (cause === undefined || blockedMs < deadlineMsOf(facts)) return undefined;
  const message = `version ${version.number} got no member within ${formatDuration(deadlineMsOf(facts))}: ${cause.message}`;
  return { reason: cause.reason, message };
}

function findMissedDeadline(facts: ReleaseFacts): Reason | undefined {
  const { version, fresh } = facts;
  const deadlineMs = deadlineMsOf(facts);
  const late = fresh.find((member) => !isServing(member) && member.waitedMs >= deadlineMs);
  // An undo or a large surge asks for many members at once. In a full cluster, they get their room one by one.
  const mayQueue = version.cause === "undo" || late?.phase === "unplaced";
  const isAdvancing = mayQueue && fresh.some((member) => isServing(member) && member.phaseMs < deadlineMs);
  if (late === undefined || isAdvancing) return undefined;
  return {
    reason: late.phase === "unplaced" ? "no_room" : late.phase === "unhealthy" ? "check_failed" : "deadline",
    message: `version ${version.number} did not serve on ${nameOfMember(late)} within ${formatDuration(deadlineMs)}: ${late.problem}`,
  };
}
