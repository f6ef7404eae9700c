/**
 * Decides which members a group creates and deletes. Pure. Healing, scaling, a release and its way back share one rule:
 * a member that serves is deleted only if `count` others serve, or one less with a surge of 0. Only a canary
 * that was rejected goes as soon as one good member serves, because it may fail its requests.
 */
import { addCount } from "#base/maps.ts";
import type { ServingPhase } from "#model/network/serving.ts";
import {
  isCounted,
  isServing,
  isStaying,
  isSteady,
  isStopping,
  isWrittenOff,
  type Member,
  nodeOf,
} from "../judge/members.ts";

export interface MemberGoal {
  readonly count: number;
  readonly surge: number;
  /** The group heals and grows with this version. Undefined: it has none that it could rely on. */
  readonly base: number | undefined;
  /** This version gets one member, or replaces all others. While it is held, it replaces no further ones. */
  readonly release?: { readonly version: number; readonly isCanary: boolean; readonly isHeld?: boolean } | undefined;
  /** The releases of these versions have ended at their canary. */
  readonly rejected?: readonly number[];
}

export interface MemberChanges {
  /** It has the version of each new member. */
  readonly create: readonly number[];
  readonly remove: readonly Member[];
}

/** Members that are furthest from serving go first. */
const orderOfRemoval: readonly ServingPhase[] = [
  "unplaced",
  "down",
  "unhealthy",
  "interrupted",
  "starting",
  "lost",
  "serving",
];

export function planMembers(goal: MemberGoal, members: readonly Member[]): MemberChanges {
  const { release } = goal;
  const { create, remove } = release === undefined ? planBase(goal, members) : planReplacement(goal, release, members);
  const isComplete = members.filter(isServing).length >= goal.count;
  // A lost canary goes before its successor comes, so that its node cannot return with a second one.
  const isCanary = ({ version }: Member): boolean => release?.isCanary === true && version === release.version;
  const lost = members.filter((each) => isStaying(each) && isWrittenOff(each) && (isComplete || isCanary(each)));
  const hasSuccessors = members.filter(isCounted).filter(isSteady).length >= goal.count;
  const replaced = members.filter(
    (each) => hasSuccessors && each.awaitsSuccessor && isStaying(each) && !isWrittenOff(each),
  );
  return { create, remove: [...keepServing(goal, members, [...replaced, ...remove]), ...lost] };
}

/** Members of other versions are left from a release that has failed or was cancelled. They are replaced all at once. */
function planBase(goal: MemberGoal, members: readonly Member[]): MemberChanges {
  const { count, surge, base } = goal;
  const { own, others } = splitByVersion(members, base);
  const taken = own.length + (surge === 0 ? others.length + members.filter(isStopping).length : 0);
  return {
    create: repeat(base, count - taken),
    remove: [...choose(goal, members, others, others.length), ...choose(goal, own, own, own.length - count)],
  };
}

function planReplacement(
  goal: MemberGoal,
  { version, isCanary, isHeld = false }: NonNullable<MemberGoal["release"]>,
  members: readonly Member[],
): MemberChanges {
  const { count, surge, base } = goal;
  const { own: fresh, others: old } = splitByVersion(members, version);
  // One steady member speaks for the version, so the others replace old ones as soon as they serve.
  const ready = !isCanary && fresh.some(isSteady) ? fresh.filter(isServing).length : 0;
  const replaced = Math.max(0, count - old.length - (surge === 0 ? 1 : 0));
  const proven = isHeld ? Math.min(ready, replaced) : ready;
  const wantedFresh = Math.min(count, isCanary ? 1 : proven + Math.max(surge, 1));
  const wantedOld = count - (surge === 0 ? wantedFresh : proven);
  const hasCanary = isCanary && members.some((each) => each.version === version && isStaying(each));
  const free = count + surge - fresh.length - old.length - members.filter(isStopping).length;
  const added = repeat(version, hasCanary ? 0 : Math.min(wantedFresh - fresh.length, free));
  // No old member replaces an interrupted new one, which serves again just as soon. A canary is not part of the count.
  const missingOld = isCanary ? wantedOld - old.length : count - old.length - Math.max(fresh.length, wantedFresh);
  return {
    create: [...added, ...repeat(base, surge === 0 ? Math.min(missingOld, free - added.length) : missingOld)],
    remove: [
      ...choose(goal, members, old, old.length - wantedOld),
      ...choose(goal, fresh, fresh, fresh.length - count),
    ],
  };
}

/** Returns the candidates that the group can do without. The guest of a lost one may still serve, or hold a volume. */
function keepServing(goal: MemberGoal, members: readonly Member[], candidates: readonly Member[]) {
  const { count, surge, base, rejected = [] } = goal;
  const servesBase = members.some((member) => member.version === base && isServing(member));
  const isUnwanted = ({ version }: Member): boolean => servesBase && version !== base && rejected.includes(version);
  const minimum = surge === 0 ? count - 1 : count;
  let serving = members.filter(isServing).length;
  return candidates
    .toSorted((a, b) => +isUnwanted(b) - +isUnwanted(a))
    .filter((member) => {
      if (member.phase === "lost") return serving >= count;
      if (!isServing(member)) return true;
      if (serving <= minimum && !isUnwanted(member)) return false;
      serving--;
      return true;
    });
}

/** Takes the least useful candidates. Of equal ones, it takes the newest on the node with the most `neighbours`. */
function choose({ base }: MemberGoal, neighbours: readonly Member[], candidates: readonly Member[], count: number) {
  const crowds = new Map<string | undefined, number>();
  for (const member of count > 0 ? neighbours.filter(isCounted) : []) addCount(crowds, nodeOf(member), 1);
  const compare = (left: Member, right: Member): number =>
    orderOfRemoval.indexOf(left.phase) - orderOfRemoval.indexOf(right.phase) ||
    Number(left.version === base) - Number(right.version === base) ||
    (crowds.get(nodeOf(right)) ?? 0) - (crowds.get(nodeOf(left)) ?? 0) ||
    right.vm.intent.createTimeMs - left.vm.intent.createTimeMs;
  const rest = new Set(candidates);
  const chosen: Member[] = [];
  while (chosen.length < count && rest.size > 0) {
    const next = rest.values().reduce((first, each) => (compare(each, first) < 0 ? each : first));
    rest.delete(next);
    addCount(crowds, nodeOf(next), -1);
    chosen.push(next);
  }
  return chosen;
}

/** Leaves out the members that do not count. */
export function splitByVersion(members: readonly Member[], wanted: number | undefined) {
  const counted = members.filter(isCounted);
  return {
    own: counted.filter(({ version }) => version === wanted),
    others: counted.filter(({ version }) => version !== wanted),
  };
}

function repeat(version: number | undefined, times: number): readonly number[] {
  return version === undefined ? [] : Array.from({ length: Math.max(times, 0) }, () => version);
}
