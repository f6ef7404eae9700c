/**
 * What a leader remembers about a group between passes: how long things have been as they are, and which requests were
 * refused. All progress is in the store, so another leader can go on without this.
 *
 * The times of a release are measured on the leader's monotonic clock, and begin again with each leader. With stored
 * times, an outage of the store or a clock that jumps would fail a good version, or pass a bad one. Only the canary's
 * time is long, so it is stored, as a sum.
 */
import { type Group, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { backoffMs } from "#base/waiting.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { membersWithServices } from "#kinds/declared/network/vm-services.ts";
import { isFailoverDelayed } from "#model/cluster/failover-delay.ts";
import { ruleOfVm } from "#model/cluster/node-loss.ts";
import { standingOf } from "#model/network/serving.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { awaitsSuccessor } from "../moves/successor.ts";
import { mustStartOver } from "../scheduler/leave-drive.ts";
import { findMemberInTheWay, findObstacle, mustMakeRoom } from "./find-obstacle.ts";
import { followMember, isServing, MAXIMUM_STEP_MS, type Member } from "../judge/members.ts";
import type { Reason } from "../judge/verdict.ts";
import type { Obstacle } from "./plan-release.ts";

/** A number stands for the creation of members with that version. */
export type Work = number | "remove" | "restart" | "update";

interface Refusal extends Reason {
  readonly attempts: number;
  readonly retryAtMs: number;
}

/** Its times are monotonic. `ReleaseFacts` describes the fields that it shares. */
export interface GroupWatch {
  readonly group: ObjectOf<Group>;
  readonly members: readonly Member[];
  readonly obstacle: Obstacle | undefined;
  readonly refusal: Reason | undefined;
  /** An old member stops first, whatever the surge is. */
  readonly makesRoom: boolean;
  /** It stops although the group needs it, because the good version cannot come back beside it. */
  readonly inTheWay: Member | undefined;
  readonly stateMs: number;
  readonly blockedMs: number;
  readonly seenAtMs: number;
  readonly refusals: Map<Work, Refusal>;
  judgedAtMs: number;
}

export const LOOK_INTERVALS_MS = { releasing: 1000, healing: 2000, settled: 15_000 };
const RETRY = { initialMs: 1000, maximumMs: 15_000 };

export function watchGroup(
  earlier: GroupWatch | undefined,
  view: StoreView,
  group: ObjectOf<Group>,
  nowMs: number,
): GroupWatch {
  const elapsedMs = Math.min(nowMs - (earlier?.seenAtMs ?? nowMs), MAXIMUM_STEP_MS);
  const known = new Map(earlier?.members.map((member) => [member.vm.intent.id, member]));
  const members = membersWithServices(view, group.metadata.id).map(({ vm, services }) => {
    const node = view.node(vm.placement?.nodeId ?? "");
    const isGivenUp = node?.verdict === "abandoned" && !isFailoverDelayed(node, vm.intent);
    const isAbandoned = ruleOfVm(vm) === "may_overlap" && (isGivenUp || mustStartOver(node, vm));
    return {
      ...followMember(known.get(vm.intent.id), vm, standingOf(vm, services), elapsedMs),
      awaitsSuccessor: isAbandoned || awaitsSuccessor(view, vm),
      mayBeStarting: node?.seenAlive === false && !node.removed,
    };
  });
  const { versions, goodVersion } = assignedOf(group);
  const [newest] = versions;
  const before = earlier && assignedOf(earlier.group).versions[0];
  const same =
    before?.number === newest?.number && before?.release?.state === newest?.release?.state ? earlier : undefined;
  const refusals = earlier?.refusals ?? new Map<Work, Refusal>();
  const refusal = newest && refusals.get(newest.number);
  const obstacle =
    newest?.release?.state === ReleaseState.PREPARING ? findObstacle(view, group, newest, members) : undefined;
  const staysBlocked = same !== undefined && (obstacle ?? refusal) !== undefined && members.length <= known.size;
  return {
    group,
    members,
    obstacle,
    refusal,
    refusals,
    makesRoom: newest !== undefined && isInProgress(newest) && mustMakeRoom(view, group, newest, members, refusal),
    inTheWay: isInProgress(newest) ? undefined : findMemberInTheWay(view, group, members, refusals.get(goodVersion)),
    stateMs: same === undefined ? 0 : same.stateMs + elapsedMs,
    blockedMs: staysBlocked ? same.blockedMs + elapsedMs : 0,
    seenAtMs: nowMs,
    judgedAtMs: earlier !== undefined && before?.number === newest?.number ? earlier.judgedAtMs : -Infinity,
  };
}

export function recordRefusal({ refusals }: GroupWatch, work: Work, reason: Reason, nowMs: number): void {
  const attempts = refusals.get(work)?.attempts ?? 0;
  refusals.set(work, { ...reason, attempts: attempts + 1, retryAtMs: nowMs + backoffMs(attempts, RETRY) });
}

/** Returns the time after which the plan may differ although no record has changed. */
export function lookIntervalMsOf({ group, members, refusals }: GroupWatch): number {
  const { versions, count, goodVersion } = assignedOf(group);
  if (isInProgress(versions[0])) return LOOK_INTERVALS_MS.releasing;
  const isSettled =
    members.length === count && members.every((member) => isServing(member) && member.version === goodVersion);
  return isSettled && refusals.size === 0 ? LOOK_INTERVALS_MS.settled : LOOK_INTERVALS_MS.healing;
}

export function needsLook(watch: GroupWatch, view: StoreView, group: ObjectOf<Group>, nowMs: number): boolean {
  if (watch.group !== group || nowMs - watch.seenAtMs >= lookIntervalMsOf(watch)) return true;
  const vms = view.vmsOwnedBy(group.metadata.id);
  return vms.length !== watch.members.length || vms.some((vm, index) => vm !== watch.members[index]?.vm);
}
