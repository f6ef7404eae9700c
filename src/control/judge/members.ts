/**
 * The members of a group, or a single VM, as the leader sees them: whether they serve, and for how long that has been so. Pure.
 *
 * The leader measures these times itself, because stored ones come from other clocks, which can jump. A new leader
 * begins at zero. That delays a release a little, and never fails one.
 */
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import { isReplaced, mayHaveGuest } from "#model/cluster/node-loss.ts";
import { hasServedOf, PROVING_MS, type Standing, STEADY_MS } from "#model/network/serving.ts";
import { GUEST_GONE, type Vm } from "#model/vm/vm.ts";

/** When a whole cluster starts, some nodes start later than the leader. */
const START_GRACE_MS = PLANNED_ABSENCE_MS;
/** After a longer pause, the leader itself was halted or cut off, and nodes may not have been able to report. */
export const MAXIMUM_STEP_MS = 5000;

export interface Member extends Standing {
  readonly vm: Vm;
  readonly version: number;
  /** It has had its phase for this long. */
  readonly phaseMs: number;
  /** It has tried to prove itself for this long. An interruption that is not its fault resets this. */
  readonly waitedMs: number;
  /** None of its programs has failed for this long. */
  readonly quietMs: number;
  /** Its present guest has served, so a check that fails does not mean that its program still starts. */
  readonly hasServed: boolean;
  /** It stays until another member serves in its place, because its node is drained, or has no daemon or no drive. */
  readonly awaitsSuccessor?: boolean;
  /** This server has not seen its node alive yet. */
  readonly mayBeStarting?: boolean;
}

/** @param elapsedMs the time since `earlier` was seen */
export function followMember(earlier: Member | undefined, vm: Vm, standing: Standing, elapsedMs: number): Member {
  // The scheduler moves such a VM as soon as a node has room.
  const phase = standing.phase === "lost" && vm.status.reason === "node_lost" ? "unplaced" : standing.phase;
  const same = earlier?.vm.status.startTimeMs === vm.status.startTimeMs ? earlier : undefined;
  // Being steady is not enough. A canary that drops out again before it has proved itself would be watched for ever.
  const hasProved = earlier !== undefined && isServing(earlier) && earlier.phaseMs >= PROVING_MS;
  const goesOnWaiting = earlier !== undefined && !hasProved && !isExcused(earlier) && !isExcused(standing);
  const isStillUnplaced = earlier?.phase === "unplaced" && phase === "unplaced";
  const hasMoved = (earlier && nodeOf(earlier)) !== undefined && earlier?.vm.placement?.epoch !== vm.placement?.epoch;
  const getsRoom = earlier?.phase === "unplaced" && phase !== "unplaced";
  const isQuiet = same?.vm.status.programFailures?.[0]?.timeMs === vm.status.programFailures?.[0]?.timeMs;
  // A worker may never run for `PROVING_MS` in one piece. That its last guest has done its work is proof enough.
  const resumesWork = phase === "serving" && vm.status.lastExit?.routine === true && same?.hasServed !== true;
  const firstPhaseMs = resumesWork ? PROVING_MS : 0;
  return {
    vm,
    version: vm.intent.owner?.version ?? 0,
    phase,
    problem: standing.problem,
    phaseMs: same?.phase === phase ? same.phaseMs + elapsedMs : firstPhaseMs,
    waitedMs: (goesOnWaiting || isStillUnplaced) && !hasMoved && !getsRoom ? earlier.waitedMs + elapsedMs : 0,
    quietMs: same !== undefined && isQuiet ? same.quietMs + elapsedMs : 0,
    hasServed: hasServedOf(vm, phase, same?.hasServed === true),
  };
}

function isExcused({ phase }: Standing): boolean {
  return phase === "interrupted" || phase === "lost" || phase === "leaving";
}

export function isServing({ phase }: Member): boolean {
  return phase === "serving";
}

export function isSteady(member: Member): boolean {
  return isServing(member) && member.phaseMs >= STEADY_MS;
}

export function isStaying({ phase }: Member): boolean {
  return phase !== "leaving";
}

/** Nobody knows when its node returns, so another member takes its place. None could take its volume. */
export function isWrittenOff({ vm, phase, phaseMs, mayBeStarting }: Member): boolean {
  if (phase === "leaving" && vm.status.reason === GUEST_GONE && vm.intent.spec.volumes.length === 0) return true;
  if (vm.status.state !== "lost" || vm.intent.spec.volumes.length > 0) return false;
  if (!isReplaced(vm)) return phase === "leaving" && !mayHaveGuest(vm);
  return phase === "leaving" || mayBeStarting !== true || phaseMs >= START_GRACE_MS;
}

/** Such members make up the group's count. */
export function isCounted(member: Member): boolean {
  return isStaying(member) && !isWrittenOff(member) && member.awaitsSuccessor !== true;
}

/** It finishes its requests or shuts down, and still needs its room. */
export function isStopping(member: Member): boolean {
  return !isStaying(member) && !isWrittenOff(member);
}

export function nodeOf({ vm }: Member): string | undefined {
  return vm.placement?.nodeId;
}

export function nameOfMember({ vm }: Member): string {
  return vm.intent.name;
}
