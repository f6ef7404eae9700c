/** What the leader has seen happen to the members of a group or a service, and when none of them served. Pure. */
import { isWithinLast } from "#base/clock.ts";
import { hasSameContent } from "#base/same-content.ts";
import { failsLiveness } from "../liveness/liveness.ts";
import { PROVING_MS, type ServingPhase, type Standing } from "../network/serving.ts";
import { exitMeanings } from "../vm/vm-exit.ts";
import { exitsOf } from "../vm/vm-history.ts";
import type { Vm } from "../vm/vm.ts";
import { whyMoved } from "../vm/move-vm.ts";
import { isFailover } from "../vm/vm-placement.ts";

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
  /** It may have begun earlier, because a machine has noticed the end of its guests only when it was back. */
  readonly mayBeLonger: boolean;
  /** No leader saw it begin, so it counts from the earliest time at which it can have begun. */
  readonly mayBeShorter: boolean;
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
  /** No leader was active from this time until a moment ago. Undefined: one was. */
  readonly unwatchedSinceMs?: number | undefined;
}

/** Each change writes all followed members. Of a larger set, it follows the oldest. */
export const servingHistoryLimits = { events: 100, outages: 16, members: 500 } as const;
const MAXIMUM_REASON_LENGTH = 300;
const troubles: ReadonlySet<string> = new Set<ServingPhase>(["unplaced", "unhealthy", "down", "lost"]);

export const NO_HISTORY: ServingHistory = { members: [], events: [], outages: [] };

/** Adds what has happened since `known`, and returns the same history if nothing has. */
export function observeMembers(known: ServingHistory, observation: Observation): ServingHistory {
  const { members, isWanted, nowMs, unwatchedSinceMs } = observation;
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
  const lostById = new Map(
    members.filter(({ vm }) => vm.status.state === "lost").map((one) => [one.vm.intent.id, one]),
  );
  // Nodes report with their own clocks, and nothing can have happened before what is already recorded.
  const earliestMs = Math.min(known.events[0]?.timeMs ?? 0, nowMs);
  const times = { earliestMs, nowMs, unwatchedSinceMs };
  const changes = [
    ...followed.flatMap((member) => changesOf(member, before.get(member.vm.intent.id), times)),
    ...gone.flatMap((member) => {
      const { vmId, vmName, nodeId, phase } = member;
      // Its group may have deleted a lost member before its loss was recorded here.
      const lost = lostById.get(vmId);
      const loss = lost && phase === "serving" ? changesOf(asLost(lost), member, times) : [];
      const event = { kind: "left", timeMs: nowMs, vmName, nodeId, reason: "" } as const;
      return [...loss, { event, gain: phase === "serving" && loss.length === 0 ? -1 : 0 } satisfies Change];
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
  /** Says in which direction the true time may differ. */
  readonly doubt?: "earlier" | "later" | undefined;
}

interface Times extends Pick<Observation, "nowMs" | "unwatchedSinceMs"> {
  readonly earliestMs: number;
}

interface End extends Pick<Change, "doubt"> {
  readonly timeMs: number;
  readonly reason: string;
  /** The guest has ended with its machine, which could not record the time. */
  readonly isWithMachine: boolean;
}

function asLost(member: ObservedMember): ObservedMember {
  return { ...member, phase: "lost", problem: member.vm.status.message };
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
  { earliestMs, nowMs, unwatchedSinceMs }: Times,
): readonly Change[] {
  const { vmName, nodeId, phase } = toKnown(member);
  const changes: Change[] = [];
  const { status } = member.vm;
  const end = known && findEnd(member, known);
  // A node that has returned without its guests shows them as scheduled.
  const isWithMachine = end?.isWithMachine ?? (phase === "lost" || status.state === "scheduled");
  const unseenMs = isWithMachine ? unwatchedSinceMs : undefined;
  const doubt = unseenMs === undefined ? end?.doubt : "later";
  function add(kind: MemberEvent["kind"], gain: Change["gain"], atMs: number, reason = "", where = nodeId): void {
    const timeMs = Math.min(Math.max(atMs, changes.at(-1)?.event.timeMs ?? earliestMs), nowMs);
    changes.push({
      event: { kind, timeMs, vmName, nodeId: where, reason: reason.slice(0, MAXIMUM_REASON_LENGTH) },
      gain,
      doubt,
    });
  }

  const hasServed = known?.phase === "serving";
  if (known === undefined) add("joined", 0, nowMs);
  // A report from before the last event is not the cause. A label or a check may have changed instead.
  const livenessMs = status.liveness?.changeTimeMs;
  const checkTimesMs = (status.checks ?? []).map(({ timeMs }) => timeMs);
  const reportedMs = Math.max(status.stateTimeMs, livenessMs ?? 0, ...checkTimesMs);
  const causeMs = reportedMs > earliestMs ? reportedMs : nowMs;
  if (hasServed && (phase !== "serving" || end !== undefined)) {
    const hangTimeMs = failsLiveness(status) ? livenessMs : undefined;
    const timeMs =
      unseenMs ?? end?.timeMs ?? hangTimeMs ?? member.deathTimeMs ?? (phase === "unhealthy" ? causeMs : nowMs);
    add("not_serving", -1, timeMs, end?.reason ?? member.problem, known.nodeId);
  } else if (troubles.has(phase) && phase !== known?.phase) add("failing", 0, nowMs, member.problem);
  if (phase === "serving" && (!hasServed || end !== undefined)) add("serving", 1, causeMs);
  return changes;
}

/** Its guest may have ended and started again while the store had no quorum, or between two looks of the leader. */
function findEnd({ vm: { placement, status }, deathTimeMs }: ObservedMember, known: KnownMember): End | undefined {
  const { move } = placement ?? {};
  if (move !== undefined && isFailover(move) && placement?.nodeId !== known.nodeId)
    return { timeMs: deathTimeMs ?? move.timeMs, reason: whyMoved(move), isWithMachine: true };
  if (placement?.nodeId !== known.nodeId) return undefined;
  const exits = exitsOf(status);
  const knownIndex = exits.findIndex(({ timeMs }) => timeMs === known.exitTimeMs);
  const missed = knownIndex === -1 ? exits : exits.slice(0, knownIndex);
  const first = missed.at(-1);
  if (first === undefined) return undefined;
  // A machine that has lost power dates the end of its guests when it is back.
  const isWithMachine = first.cause === "host_rebooted";
  // Nobody knows whether it has served between several exits.
  const doubt = isWithMachine ? "earlier" : missed.length > 1 ? "later" : undefined;
  return { timeMs: first.hangTimeMs ?? first.timeMs, reason: exitMeanings[first.cause].message, isWithMachine, doubt };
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
  for (const { event, gain, doubt } of changes) {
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
          mayBeLonger: doubt === "earlier",
          mayBeShorter: doubt === "later",
        },
        ...outages,
      ];
  }
  return outages;
}
