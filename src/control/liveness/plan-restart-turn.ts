/**
 * Decides whether a member of a group that fails its liveness check may be restarted now. Pure: it follows from the
 * members' reports alone, so every server can answer.
 *
 * If no member passes, the cause is probably something that they share, and restarts would only add to the harm. But they
 * may all hang, so one is tried after a while. Each member that passes then makes room for one more restart at a time.
 */
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { failsLiveness, hasLivenessCheck, liveTimeoutOf } from "#model/liveness/liveness.ts";
import type { Vm } from "#model/vm/vm.ts";

/** If all members fail, the first one is restarted after this many times its timeout. */
const PATIENCE = 4;

/**
 * Returns why the VM must wait. Undefined: it is its turn.
 * @param all the members of its group, including itself
 * @throws BlixardError STORE_UNAVAILABLE if the reports are out of date, as without a quorum
 */
export function planRestartTurn(vm: Vm, all: readonly Vm[], failedMs: number): string | undefined {
  const others = all.filter((each) => each.intent.id !== vm.intent.id && isComparable(each));
  if (others.length === 0) return undefined;
  if (vm.status.liveness?.state === "passing") {
    throw new BlixardError("STORE_UNAVAILABLE", "this server lacks the latest results of the liveness checks");
  }
  const running = others.filter(({ status }) => status.state === "running");
  const passing = running.filter(({ status }) => status.liveness?.state === "passing");
  const failing = running.filter(({ status }) => failsLiveness(status));
  // A restarted member may exit because what it needs is missing. So each one that is down delays the next.
  const patienceMs = PATIENCE * liveTimeoutOf(vm.intent.spec) * (1 + others.filter(isDown).length);
  const shared = `no member of group ${vm.intent.owner?.name} passes, so they may share the cause`;
  if (passing.length === 0 && failedMs < patienceMs) {
    return `${shared}; after ${formatDuration(patienceMs)}, they are restarted one at a time`;
  }
  const ahead = [...others.filter(isRestarting), ...failing.filter((each) => hasStartedEarlier(each, vm))];
  if (ahead.length < Math.max(1, passing.length)) return undefined;
  return passing.length === 0 ? `${shared}; they are restarted one at a time` : "other members are restarted first";
}

function isComparable({ intent, status }: Vm): boolean {
  const hasNode = status.state !== "lost" && status.state !== "pending";
  return hasNode && intent.desiredState === "running" && hasLivenessCheck(intent.spec);
}

function isDown({ status: { lastExit, liveness } }: Vm): boolean {
  return lastExit !== undefined && (liveness === undefined || liveness.state === "starting");
}

function isRestarting(vm: Vm): boolean {
  return isDown(vm) && vm.status.lastExit?.cause === "liveness_failed";
}

/** So a member whose restart has not helped comes last. */
function hasStartedEarlier(one: Vm, other: Vm): boolean {
  const laterMs = (other.status.startTimeMs ?? 0) - (one.status.startTimeMs ?? 0);
  return laterMs === 0 ? one.intent.id < other.intent.id : laterMs > 0;
}
