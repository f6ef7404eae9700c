/** Decides from a run's VM whether the run has ended, and how. Pure. */
import { constants } from "node:os";
import { type JobRun, JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { hasLostGuest } from "#model/cluster/node-loss.ts";
import { whyMoved } from "#model/vm/move-vm.ts";
import { newestOperation } from "#model/vm/vm-assignments.ts";
import { describeExit, exitMeanings, isCleanExit, type VmExit, type VmExitCause } from "#model/vm/vm-exit.ts";
import { exitsOf } from "#model/vm/vm-history.ts";
import type { Vm } from "#model/vm/vm.ts";

export type RunResult = Pick<JobRun, "state" | "message" | "exitCode">;

/** After any other bad exit, the host has ended a program that may have done its work. */
const FAILURES: ReadonlySet<VmExitCause> = new Set([
  "program_failed",
  "out_of_memory",
  "panic",
  "boot_panic",
  "no_bootable_device",
  "watchdog",
  "boot_timeout",
  "liveness_failed",
  "start_failed",
]);

/** Undefined: it goes on. */
export function judgeRun(run: JobRun, vm: Vm | undefined): RunResult | undefined {
  const exit = vm && finalExitOf(run, vm);
  if (exit !== undefined) return resultOfExit(exit);
  if (run.cancelled !== undefined) return cancelled(`${run.cancelled.caller} asked for that`);
  if (vm === undefined) return run.vmId === "" ? undefined : cancelled("its VM was deleted");
  const { desiredState } = vm.intent;
  if (desiredState === "stopped" || desiredState === "deleted")
    return cancelled(`${newestOperation(vm.intent).caller} ${desiredState} its VM`);
  const isGone = vm.status.completion !== undefined || vm.status.state === "pending" || hasLostGuest(vm);
  return run.state === JobRunState.RUNNING && isGone ? { state: JobRunState.UNKNOWN, message: whyGone(vm) } : undefined;
}

export function cancelled(message: string): RunResult {
  return { state: JobRunState.CANCELLED, message };
}

/** A guest that was asked to end, for example by a drain, has no completion, whatever its exit code is. */
function finalExitOf(run: JobRun, { status, placement }: Vm): VmExit | undefined {
  const exits = [...exitsOf(status), ...(placement?.exits ?? [])];
  const ofProgram = exits.find(
    ({ cause, requested }) => !requested && (cause === "completed" || cause === "program_failed"),
  );
  const exit = ofProgram ?? exits.find(({ cause }) => cause === status.completion?.cause);
  if (exit?.cause !== "start_failed") return exit;
  // A second start that fails says nothing about the first one.
  const mayBeSecond = run.state === JobRunState.RUNNING && (exits.length > 1 || placement?.move !== undefined);
  return mayBeSecond || status.errorCode === "JOB_START_REFUSED" ? undefined : exit;
}

function resultOfExit(exit: VmExit): RunResult {
  const signal = Object.entries(constants.signals).find(([name]) => name === exit.signal)?.[1];
  const exitCode = signal === undefined ? exit.exitCode : 128 + signal;
  if (isCleanExit(exit)) return { state: JobRunState.SUCCEEDED, message: "", exitCode };
  const message = (exit.cause === "program_failed" && exit.detail.split("\n", 1)[0]) || describeExit(exit);
  return FAILURES.has(exit.cause)
    ? { state: JobRunState.FAILED, message, exitCode }
    : { state: JobRunState.UNKNOWN, message };
}

function whyGone({ status, placement }: Vm): string {
  if (status.state === "lost") return `${status.nodeId} was lost`;
  const own = exitsOf(status).find(({ cause }) => cause !== "start_failed");
  if (own !== undefined) return exitMeanings[own.cause].message;
  const move = placement?.move;
  if (move === undefined) return "its node was interrupted while it started the guest";
  return move.reason === "drained" ? `${whyMoved(move)}, and the guest could not move` : whyMoved(move);
}
