/** What the leader has seen happen to the members of a group or a service, and when none of them served. Pure. */
import { isWithinLast } from "#base/clock.ts";
import { hasSameContent } from "#base/same-content.ts";
import { PROVING_MS, type ServingPhase, type Standing } from "../network/serving.ts";
import { exitMeanings } from "../vm/vm-exit.ts";
import type { Vm } from "../vm/vm.ts";

/** `failing`: it did not serve before either, but now something keeps it from starting. */
export const memberEventKinds = ["joined", "serving", "not_serving", "failing", "left"] as const;

export interface MemberEvent {
  readonly kind: (typeof memberEventKinds)[number];
  readonly timeMs: number;
  readonly vmName: string;
  /** Empty: it had no node. */
  readonly nodeId: string;
  readonly reason: string;
}

export interface Outage {
  readonly startTimeMs: number;
  /** Undefined: it goes on. */
  readonly endTimeMs?: number | undefined;
  /** Says what happened to the last member that served. */
  readonly reason: string;
  /** It may have begun earlier, while no leader could see it. */
  readonly mayBeLonger: boolean;
}

export interface KnownMember {
  readonly vmId: string;
  readonly vmName: string;
  readonly nodeId: string;
  /** A `ServingPhase`. */
  readonly phase: string;
  /** The time of its last exit, or 0. */
  readonly exitTimeMs: number;
}

/** serving-history/<object ID>. It outlasts the members, and tells a new leader how they were. */
export interface ServingHistory {
  readonly members: readonly KnownMember[];
  /** The newest comes first in both lists. */
  readonly events: readonly MemberEvent[];
  readonly outages: readonly Outage[];
}

export interface ObservedMember extends Standing {
  readonly vm: Vm;
  /** Its node has been silent since this time, if the cluster has given that node up for dead. */
  readonly deathTimeMs: number | undefined;
}

export interface Observation {
  readonly members: readonly ObservedMember[];
  /** False for a group with the count 0. */
  readonly isWanted: boolean;
  readonly nowMs: number;
}

/** Each change writes all followed members. Of a larger set, it follows the oldest. */
export const servingHistoryLimits = { events: 100, outages: 16, members: 500 } as const;
const MAXIMUM_REASON_LENGTH = 300;
const troubles: ReadonlySet<string> = new Set<ServingPhase>(["unplaced", "unhealthy", "down", "lost"]);

export const NO_HISTORY: ServingHistory = { members: [], events: [], outages: [] };

/** Adds what has happened since `known`, and returns the same history if nothing has. */
export function observeMembers(known: ServingHistory, { members, isWanted, nowMs }: Observation): ServingHistory {
  const before = new Map(known.members.map((member) => [member.vmId, member]));
  const present = members
    .filter(({ phase }) => phase !== "leaving")
    .map((member) =>
      isWarmingUp(member, before.get(member.vm.intent.id), nowMs) ? { ...member, phase: "starting" as const } : member,
    )
    .toSorted((one, other) => one.vm.intent.createTimeMs - other.vm.intent.createTimeMs);
  const followed = present.slice(0, servingHistoryLimits.members);
  const presentIds = new Set(present.map(({ vm }) => vm.intent.id));
  const gone = known.members.filter(({ vmId }) => !presentIds.has(vmId));
  // Nodes report with their own clocks, and nothing can have happened before what is already recorded.
  const earliestMs = Math.min(known.events[0]?.timeMs ?? 0, nowMs);
  const changes = [
    ...followed.flatMap((member) => changesOf(member, before.get(member.vm.intent.id), { earliestMs, nowMs })),
    ...gone.map(({ vmName, nodeId, phase }): Change => {
      const event = { kind: "left", timeMs: nowMs, vmName, nodeId, reason: "" } as const;
      return { event, gain: phase === "serving" ? -1 : 0 };
    }),
  ].toSorted((one, other) => one.event.timeMs - other.event.timeMs);
  const servingCount = present.filter(({ phase }) => phase === "serving").length;
  const outages = followOutages(known.outages, changes, servingCount, isWanted);
  const [newest, ...earlier] = outages;
  // The member that serves may be one that is not followed.
  const isOver = newest !== undefined && newest.endTimeMs === undefined && (servingCount > 0 || !isWanted);
  const next = {
    members: followed.map(toKnown),
    events: [...changes.map(({ event }) => event).toReversed(), ...known.events].slice(0, servingHistoryLimits.events),
    outages: (isOver ? [{ ...newest, endTimeMs: nowMs }, ...earlier] : outages).slice(0, servingHistoryLimits.outages),
  };
  return hasSameContent(next, known) ? known : next;
}

interface Change {
  readonly event: MemberEvent;
  /** The number of members that serve changes by this. */
  readonly gain: -1 | 0 | 1;
  readonly mayBeEarlier?: boolean;
}

/** The checks of a new guest fail until its program listens. */
function isWarmingUp({ vm, phase }: ObservedMember, known: KnownMember | undefined, nowMs: number): boolean {
  const isNew = known === undefined || known.phase === "starting";
  return phase === "unhealthy" && isNew && isWithinLast(PROVING_MS, vm.status.stateTimeMs, nowMs);
}

function toKnown({ vm: { intent, placement, status }, phase }: ObservedMember): KnownMember {
  const exitTimeMs = status.lastExit?.timeMs ?? 0;
  return { vmId: intent.id, vmName: intent.name, nodeId: placement?.nodeId ?? "", phase, exitTimeMs };
}

function changesOf(
  member: ObservedMember,
  known: KnownMember | undefined,
  { earliestMs, nowMs }: { readonly earliestMs: number; readonly nowMs: number },
): readonly Change[] {
  const { vmName, nodeId, phase } = toKnown(member);
  const changes: Change[] = [];
  const { status } = member.vm;
  const end = known && findEnd(member, known);
  // A machine that has lost power dates the end of its guests when it is back.
  const mayBeEarlier = end !== undefined && status.lastExit?.cause === "host_rebooted";
  function add(kind: MemberEvent["kind"], gain: Change["gain"], atMs: number, reason = "", where = nodeId): void {
    const timeMs = Math.min(Math.max(atMs, changes.at(-1)?.event.timeMs ?? earliestMs), nowMs);
    changes.push({
      event: { kind, timeMs, vmName, nodeId: where, reason: reason.slice(0, MAXIMUM_REASON_LENGTH) },
      gain,
      mayBeEarlier,
    });
  }

  const hasServed = known?.phase === "serving";
  if (known === undefined) add("joined", 0, nowMs);
  // A report from before the last event is not the cause. A label or a check may have changed instead.
  const reportedMs = Math.max(status.stateTimeMs, ...(status.checks ?? []).map(({ timeMs }) => timeMs));
  const causeMs = reportedMs > earliestMs ? reportedMs : nowMs;
  if (hasServed && (phase !== "serving" || end !== undefined)) {
    const timeMs = end?.timeMs ?? member.deathTimeMs ?? (phase === "unhealthy" ? causeMs : nowMs);
    add("not_serving", -1, timeMs, end?.reason ?? member.problem, known.nodeId);
  } else if (troubles.has(phase) && phase !== known?.phase) add("failing", 0, nowMs, member.problem);
  if (phase === "serving" && (!hasServed || end !== undefined)) add("serving", 1, causeMs);
  return changes;
}

/** Its guest may have ended and started again while the store had no quorum, or between two looks of the leader. */
function findEnd({ vm: { placement, status }, deathTimeMs }: ObservedMember, known: KnownMember) {
  const { move } = placement ?? {};
  if (move?.reason === "node_lost" && placement?.nodeId !== known.nodeId)
    return { timeMs: deathTimeMs ?? move.timeMs, reason: `${move.fromNodeId} was lost` };
  const exit = status.lastExit;
  const isNew = exit !== undefined && exit.timeMs !== known.exitTimeMs && placement?.nodeId === known.nodeId;
  return isNew ? { timeMs: exit.timeMs, reason: exitMeanings[exit.cause].message } : undefined;
}

/** @param servingCount the number of members that serve after the changes */
function followOutages(
  known: readonly Outage[],
  changes: readonly Change[],
  servingCount: number,
  isWanted: boolean,
): readonly Outage[] {
  let outages = known;
  let count = changes.reduce((rest, { gain }) => rest - gain, servingCount);
  for (const { event, gain, mayBeEarlier = false } of changes) {
    const { timeMs, vmName, reason } = event;
    const [newest, ...earlier] = outages;
    const isOut = newest !== undefined && newest.endTimeMs === undefined;
    count += gain;
    if (gain > 0 && isOut) outages = [{ ...newest, endTimeMs: timeMs }, ...earlier];
    if (gain < 0 && count === 0 && !isOut && isWanted)
      outages = [
        {
          startTimeMs: timeMs,
          reason: reason === "" ? `${vmName} left` : `${vmName}: ${reason}`,
          mayBeLonger: mayBeEarlier,
        },
        ...outages,
      ];
  }
  return outages;
}
