/**
 * Puts a single VM before the rule that judges versions, as a group of one whose old member has stopped.
 *
 * The leader stores none of this. A new one watches again, and the nodes remember the requests.
 */
import type { Evidence } from "#gen/api/blixard/v1/group_pb.ts";
import type { Clock } from "#base/clock.ts";
import { isReadFromTraffic } from "#model/group/request-counts.ts";
import { PROVING_MS, type Standing } from "#model/network/serving.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import { startOfPrograms } from "#model/program-restart.ts";
import { isCleanExit } from "#model/vm/vm-exit.ts";
import type { Vm, VmRelease } from "#model/vm/vm.ts";
import { type EvidencePorts, gatherEvidence, recallRequests } from "../judge/gather-evidence.ts";
import { isAboutRequests } from "../judge/judge-requests.ts";
import { DEFAULT_DEADLINE_MS, hasProved, judgeVersion, newFailuresOf } from "../judge/judge-version.ts";
import { looksAsBefore, type PastTraffic, RECENT_MS } from "../judge/looks-as-before.ts";
import { followMember, isServing, MAXIMUM_STEP_MS, type Member } from "../judge/members.ts";
import { beginEvidence, JUDGE_INTERVAL_MS } from "../judge/plan-evidence.ts";
import type { Verdict } from "../judge/verdict.ts";

/** Its times are monotonic. */
export interface VmTrial {
  readonly member: Member;
  readonly seenAtMs: number;
  /** It has served for this long in all. */
  readonly observedMs: number;
  readonly evidence: Evidence | undefined;
  readonly judgedAtMs: number;
  readonly past: PastTraffic;
  /** Its own traffic gives no cause for a longer comparison. */
  readonly isCleared: boolean;
}

/** A VM whose predecessor had requests is compared for this long. It has no canary, so all clients meet a bad version. */
const COMPARISON_MS = 60_000;
/** The round at the end of `PROVING_MS` is the first that can clear a VM. Timers are not exact. */
const EARLIEST_CLEARING_MS = PROVING_MS - JUDGE_INTERVAL_MS / 2;
/** Nobody knows yet whether such a program is a migration or a worker, and the first apply of a worker waits this long. */
const FIRST_RUN_MS = 60_000;

export function followVm(known: VmTrial | undefined, vm: Vm, standing: Standing, nowMs: number): VmTrial {
  const earlier = known?.member.vm.intent.restartGeneration === vm.intent.restartGeneration ? known : undefined;
  const elapsedMs = Math.min(nowMs - (earlier?.seenAtMs ?? nowMs), MAXIMUM_STEP_MS);
  const member = followMember(earlier?.member, vm, standing, elapsedMs);
  // The boot and the checks each have a limit of their own.
  const hasBooted = earlier?.member.phase === "starting" && !earlier.member.hasServed && member.phase !== "starting";
  return {
    member: hasBooted ? { ...member, waitedMs: 0 } : member,
    seenAtMs: nowMs,
    observedMs: (earlier?.observedMs ?? 0) + (member.phaseMs > 0 && isServing(member) ? elapsedMs : 0),
    evidence: earlier?.evidence,
    judgedAtMs: earlier?.judgedAtMs ?? -Infinity,
    past: earlier?.past ?? { all: [], recent: [] },
    isCleared: earlier?.isCleared ?? false,
  };
}

/** Returns the same trial if no round is due. */
export async function withRound(ports: EvidencePorts & { readonly clock: Clock }, trial: VmTrial): Promise<VmTrial> {
  const { id, release } = trial.member.vm.intent;
  const judgedAtMs = ports.clock.monotonicMs();
  if (release?.state !== "proving" || !isServing(trial.member) || judgedAtMs - trial.judgedAtMs < JUDGE_INTERVAL_MS)
    return trial;
  const { predecessor } = release;
  const sides = { newName: "it", oldName: predecessor && "its predecessor", newVmIds: [id], oldVmIds: undefined };
  const startedVmIds = trial.evidence === undefined ? [id] : [];
  const evidence = await gatherEvidence(ports, { ...sides, startedVmIds }, trial.evidence);
  const startTimeMs = Math.max(release.timeMs, startOfPrograms(trial.member.vm.status) ?? 0);
  if (trial.evidence !== undefined) {
    const { past, observedMs } = trial;
    const mayClear = observedMs >= EARLIEST_CLEARING_MS && observedMs < COMPARISON_MS && hasOnlyReadTraffic(evidence);
    const isCleared = mayClear && looksAsBefore(await recallRequests(ports, id, { startTimeMs }), past, observedMs);
    return { ...trial, judgedAtMs, evidence, isCleared };
  }
  // The first answer only begins the rounds, because it may have counts of the guest before.
  const lastMinute = predecessor && {
    ...predecessor,
    startTimeMs: Math.max(predecessor.startTimeMs, predecessor.endTimeMs - RECENT_MS),
  };
  const [newMembers, all = [], recent = []] = await Promise.all([
    recallRequests(ports, id, { startTimeMs }),
    predecessor && recallRequests(ports, id, predecessor),
    lastMinute && recallRequests(ports, id, lastMinute),
  ]);
  // A server that has just started cannot ask the nodes yet.
  if (newMembers.every(({ isDisturbed }) => isDisturbed)) return trial;
  return { ...trial, judgedAtMs, past: { all, recent }, evidence: beginEvidence({ newMembers, oldMembers: all }) };
}

function sourcesOfPredecessor(evidence: Evidence | undefined): readonly string[] {
  return (evidence?.sources ?? []).filter(({ oldTotal }) => (oldTotal?.requests ?? 0) > 0).map(({ source }) => source);
}

/** The requests of a route or an SDK are always compared for the whole time. */
function hasOnlyReadTraffic(evidence: Evidence): boolean {
  const sources = sourcesOfPredecessor(evidence);
  return sources.length > 0 && sources.every(isReadFromTraffic);
}

/** Pure. @param isLikelyToEnd see `StackService.mayEnd` */
export function judgeVm({ member, evidence, observedMs, isCleared }: VmTrial, isLikelyToEnd: boolean): Verdict {
  const { intent, status } = member.vm;
  const { release } = intent;
  const pending = { kind: "pending", reason: "observing", message: "" } as const;
  const good = { kind: "good", reason: "serving", message: "" } as const;
  if (member.phase === "lost" || member.phase === "interrupted") return pending;
  const mayEnd = intent.spec.restartPolicy === "never" || release?.earlier === undefined;
  const [exit] = newFailuresOf(member.vm);
  if (mayEnd && status.completion !== undefined && exit !== undefined && isCleanExit(exit)) return good;
  if (release?.state === "failed") return !isAboutRequests(release.fault) && hasProved([member], 1) ? good : pending;
  const wantedMs = sourcesOfPredecessor(evidence).length > 0 && !isCleared ? COMPARISON_MS : 0;
  const verdict = judgeVersion({
    subject: undefined,
    count: 1,
    fresh: [member],
    old: [],
    hasFallback: release?.earlier !== undefined,
    isTrusted: false,
    mayQueue: false,
    deadlineMs: deadlineMsOf(member),
    comparison: { evidence, observedMs, wantedMs, patienceMs: DEFAULT_DEADLINE_MS },
  });
  // Each attempt gets the whole time, or several that fail would add up to a good one.
  return verdict.kind === "good" && member.phaseMs < patienceForEndMs(release, isLikelyToEnd) ? pending : verdict;
}

/** A program that still runs after this time counts as a server. So does one whose predecessor was still running. */
function patienceForEndMs(release: VmRelease | undefined, isLikelyToEnd: boolean): number {
  if (release?.mustComplete === true) return DEFAULT_DEADLINE_MS;
  return isLikelyToEnd && release?.earlier === undefined ? FIRST_RUN_MS : 0;
}

/** The node ends a boot that takes too long, and knows more about it. But it does not limit the wait for an image. */
function deadlineMsOf({ vm: { intent, status }, phase }: Member): number {
  const limitMs =
    phase === "starting" ? 2 * bootTimeoutOf(intent, status.accelerator) : bootTimeoutOf(intent, undefined);
  // Nothing could serve in its place, so it waits for a node and for its turn as long as a member does.
  const mayWait = intent.release?.earlier === undefined && phase !== "unhealthy";
  return mayWait ? Math.max(limitMs, DEFAULT_DEADLINE_MS) : limitMs;
}
