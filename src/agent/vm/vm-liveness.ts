/** Keeps the liveness check of a VM going while the VM is running, and ends a guest that hangs. */
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { NOT_NEEDED, succeeds, withDeadline } from "#base/waiting.ts";
import { vmLivenessFailures } from "#gen/telemetry/metrics.ts";
import { vmEndHung } from "#gen/telemetry/spans.ts";
import { isWatchedForLiveness, type VmLiveness, withChangeTime } from "#model/liveness/liveness.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { Machine } from "#runtime/runtime.ts";
import { watchLiveness } from "../liveness/watch-liveness.ts";
import { machineOf, type StepContext, type SupervisedVm, unlessStopped } from "./step-context.ts";
import type { StepOrder } from "./step-effects.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { pausesLiveness } from "../state/program-observation.ts";

const SYNC_TIMEOUT_MS = 5000;
const WATCH_RETRY = { initialMs: 1000, maximumMs: 60_000 };

/** Returns the function to call after each change of the VM. */
export function createLivenessFollower(environment: VmEnvironment, vm: SupervisedVm): () => void {
  let current: { readonly machine: Machine; readonly ended: AbortController } | undefined;
  return () => {
    const { goal, observed } = vm.life;
    const isRunning = observed.state === "running" && observed.machine?.isFrozen !== true;
    const isPaused = observed.machine !== undefined && pausesLiveness(observed.machine);
    const assignment = goal.kind === "assigned" && isRunning && !isPaused ? goal.assignment : undefined;
    const machine = assignment !== undefined && isWatchedForLiveness(assignment) ? vm.machine : undefined;
    if (machine === current?.machine) return;
    current?.ended.abort(NOT_NEEDED);
    current = undefined;
    if (machine === undefined || assignment === undefined) return;
    current = { machine, ended: new AbortController() };
    startWatch(environment, vm, assignment, AbortSignal.any([current.ended.signal, vm.stopped]));
  };
}

function startWatch(environment: VmEnvironment, vm: SupervisedVm, assignment: VmAssignment, signal: AbortSignal): void {
  const { clock, askRestartTurn, capabilities, vmTelemetry } = environment;
  const { tasks, tracing, metrics } = vmTelemetry.telemetry;
  const machine = machineOf(vm);
  const startTimeoutMs = bootTimeoutOf(assignment, capabilities.accelerator);

  function report(result: VmLiveness): void {
    const { state } = result;
    if (state !== "passing") metrics.bind(vmLivenessFailures, { "blixard.vm.liveness": state }).add(1);
    const { observed } = vm.life;
    const liveness = withChangeTime(observed.machine?.liveness, result, Math.round(clock.now()));
    if (observed.machine === undefined || hasSameContent(observed.machine.liveness, liveness)) return;
    vm.observe({ ...observed, machine: { ...observed.machine, liveness } });
  }

  const task = { name: "vm_liveness", vmId: assignment.vmId, clock, backoff: WATCH_RETRY, signal } as const;
  const watching = tasks.repeat(task, async () => {
    const hasPassed = vm.life.observed.machine?.liveness?.hasPassed === true;
    await watchLiveness({ clock, askRestartTurn, machine, assignment, startTimeoutMs, hasPassed, report }, signal);
    return "done";
  });
  // The watch lasts much longer than the boot in whose trace it begins.
  tracing.run(undefined, () => watching.start());
}

/** A program that hangs would not react to a shutdown. But its kernel may still be able to write out its data. */
export async function endHungGuest({ vm, environment }: StepContext, { assignment, trace }: StepOrder): Promise<void> {
  const { clock, vmTelemetry } = environment;
  const target = machineOf(vm);
  const reason = new BlixardError("GUEST_HUNG", vm.life.observed.machine?.liveness?.message ?? "");
  const options = { parent: trace.parent, links: trace.links, attributes: vmTelemetry.identify(assignment) };
  const sync = (signal: AbortSignal) => target.guest.freezeFileSystems(SYNC_TIMEOUT_MS, signal);
  await vmTelemetry.telemetry.tracing.span(vmEndHung, options, async (span) => {
    span.setError(reason);
    await succeeds(withDeadline(clock, SYNC_TIMEOUT_MS, vm.stopped, sync));
    vm.machineEnded(target, await unlessStopped(vm, target.kill("liveness_failed")));
  });
}
