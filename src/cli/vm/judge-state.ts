/** Decides whether a VM has reached the state that was asked for, or has failed to. Pure. */
import { DesiredVmState, type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { BlixardError, isPassing } from "#base/errors.ts";
import { withCommandsIn } from "#model/project.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import { SUSPENDED, UNHEALTHY } from "#model/vm/vm.ts";
import { timestampMs } from "#view/time.ts";

export type Verdict =
  | { readonly kind: "reached" }
  | { readonly kind: "waiting"; readonly detail: string }
  | { readonly kind: "failed"; readonly error: BlixardError };

/** The node keeps trying after these exits, but their causes rarely disappear by themselves. */
const LASTING_FAILURES: ReadonlySet<string> = new Set<VmExitCause>([
  "start_failed",
  "reboot_loop",
  "program_failed",
  "out_of_memory",
]);

/** @param asked the VM in the response of the call */
export function judgeState(goal: keyof typeof GOAL_STATES | "deleted", vm: Vm, asked: Vm): Verdict {
  const { generation } = asked;
  const { status } = vm;
  const state = status?.state ?? VmState.UNSPECIFIED;
  const detail = status?.message || status?.reason || "";
  const why = detail === "" ? "" : `: ${detail}`;
  if (goal === "deleted") return { kind: "waiting", detail };
  if (vm.generation > generation && vm.desiredState !== DESIRED_STATES[GOAL_STATES[goal]]) {
    const hint = `\`blixard vm get ${vm.name}\` shows the latest request.`;
    const error = new BlixardError("VM_STATE_CONFLICT", `another request changed ${vm.name}`, { hint });
    return { kind: "failed", error };
  }
  if (status === undefined || status.observedGeneration < generation) return { kind: "waiting", detail };
  // During a restart, a VM is stopped for a moment, which is not a failure.
  const restartPending =
    goal === "restarted" && status.observedRestartGeneration <= (asked.status?.observedRestartGeneration ?? 0n);
  if (GOAL_STATES[goal] === VmState.RUNNING && vm.programsWaiting !== "") return judgePrograms(vm);
  if (restartPending) return { kind: "waiting", detail };
  if (goal === "suspended" && state === VmState.STOPPED && status.reason !== SUSPENDED)
    return failed(vm, `${vm.name} stopped before its memory was saved`);
  if (state === GOAL_STATES[goal]) return { kind: "reached" };
  if (GOAL_STATES[goal] === VmState.RUNNING && status.reason === UNHEALTHY) {
    const other = `\`blixard vm update ${vm.name} --ready-command COMMAND\` replaces a check that does not fit, also with \`true\``;
    return failed(vm, `${vm.name} is not ready${why}`, `Its guest keeps running, and may still pass. ${other}.`);
  }
  // A failed VM with a scheduled restart has not finally failed.
  if (state === VmState.FAILED && status.nextRestartTime === undefined) return failed(vm, `${vm.name} failed${why}`);
  const exitTimeMs = timestampMs(status.lastExit?.time);
  const askedTimeMs = timestampMs(asked.operations[0]?.time ?? asked.createTime) ?? 0;
  // An exit that is dated after the present state is an earlier one, from a clock that was ahead.
  const stateTimeMs = timestampMs(status.stateTime) ?? Infinity;
  const isNewExit = exitTimeMs !== undefined && exitTimeMs >= askedTimeMs && !isInFuture(exitTimeMs, stateTimeMs);
  const hasEnded = GOAL_STATES[goal] === VmState.RUNNING && isNewExit;
  const cause = hasEnded ? status.lastExit?.cause : undefined;
  // A short job may end before it counts as running.
  if (cause === "completed") return { kind: "reached" };
  // A start also fails while the node cannot reach a server.
  const isLasting = cause !== undefined && LASTING_FAILURES.has(cause) && !isPassing({ code: status.errorCode });
  if (isLasting && status.nextRestartTime !== undefined) return failed(vm, `${vm.name} cannot be started${why}`);
  if (hasEnded && state === VmState.STOPPED) return failed(vm, `${vm.name} stopped before it was ready${why}`);
  return { kind: "waiting", detail };
}

function judgePrograms(vm: Vm): Verdict {
  const { name, programsWaiting: detail, status } = vm;
  return status?.programRestart?.state === "failed" ? failed(vm, `${name}: ${detail}`) : { kind: "waiting", detail };
}

export const GOAL_STATES = {
  running: VmState.RUNNING,
  restarted: VmState.RUNNING,
  stopped: VmState.STOPPED,
  paused: VmState.PAUSED,
  suspended: VmState.STOPPED,
} as const;
const DESIRED_STATES = {
  [VmState.RUNNING]: DesiredVmState.RUNNING,
  [VmState.STOPPED]: DesiredVmState.STOPPED,
  [VmState.PAUSED]: DesiredVmState.PAUSED,
} as const;

export function failed({ name, project }: Vm, message: string, hint?: string): Verdict {
  hint ??= `See \`blixard vm get ${name}\` for details, and \`blixard vm logs ${name}\` for the output of the guest.`;
  // An apply can have VMs of several projects.
  hint = withCommandsIn(project, hint);
  return { kind: "failed", error: new BlixardError("VM_FAILED", message, { hint }) };
}
