/** Executes one step of a VM's plan and applies its result to the state of the VM. */
import { momentOf } from "#base/clock.ts";
import { causeChain, toBlixardError } from "#base/errors.ts";
import { NOT_NEEDED, succeeds, unlessAborted } from "#base/waiting.ts";
import { givesUpMemory } from "#model/vm/vm-assignments.ts";
import { CHECK_FAILS, type VmAssignment } from "#model/vm/vm.ts";
import { MAXIMUM_EXIT_DETAIL_LENGTH } from "#model/vm/vm-exit.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";
import { completedEarlier, endBeforeLaunch, guestEnded } from "../state/guest-end.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import {
  launchBegan,
  launchWaits,
  machineLaunched,
  machineLimited,
  machinePaused,
  machineResumed,
  machineUnhealthy,
  previousRootsDeleted,
  stopBegan,
} from "../state/machine-observation.ts";
import { continueGuest, dropArrival, migrate, receive } from "./move-steps.ts";
import type { LaunchWait } from "../node/launch-gate.ts";
import type { VmAction } from "../state/plan-vm-step.ts";
import { machineOf, type StepContext, unlessStopped } from "./step-context.ts";
import { acknowledge, awaitsSecrets, restStopped, settle, type VmObservation } from "../state/vm-observation.ts";
import {
  launchMachine,
  pauseMachine,
  resumeMachine,
  type StepOrder,
  stopMachine,
  suspendMachine,
} from "./step-effects.ts";
import { OwnDisksError } from "#disks/node/check-own-disks.ts";
import { copyUnusable, ownDisksDamaged } from "#disks/node/copy-observation.ts";
import { areDisksMade, markDisksAsMade, markDisksAsRun } from "#disks/node/claim-disks.ts";
import { chooseDisks, followDiskSets, keepCopy, removeVm, useOwnDisks } from "#disks/node/disk-steps.ts";
import {
  awaitsVolume,
  volumeReportsOf,
  WAITING_FOR_VOLUME,
  withMachineVolumes,
} from "#disks/node/volume-observation.ts";
import { drainGuest } from "./drain-step.ts";
import { endHungGuest } from "./vm-liveness.ts";
import { followVolumes } from "#disks/node/volume-steps.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";
import { checkPrograms, restartPrograms } from "./program-steps.ts";

/** @param superseded aborted when the VM should do something else */
export async function executeStep(
  context: StepContext,
  step: Exclude<VmAction, { kind: "keep" }>,
  order: StepOrder,
  superseded: AbortSignal,
): Promise<void> {
  const untilSuperseded = (): AbortSignal => AbortSignal.any([superseded, context.vm.stopped]);
  if (context.vm.machine === undefined) await context.vm.copies.takeOver(order.assignment);
  switch (step.kind) {
    case "launch":
      return launch(context, order, step.cause === "recovery", untilSuperseded());
    case "stop":
      return stop(context, order, step, superseded);
    case "restart_programs":
      return restartPrograms(context, order, untilSuperseded());
    case "check_programs":
      return checkPrograms(context, untilSuperseded());
    case "give_up":
      return giveUp(context);
    case "end_hung":
      return endHungGuest(context, order);
    case "pause":
      return pause(context, order, superseded);
    case "suspend":
      return suspend(context, order, superseded);
    case "resume":
      return resume(context, order);
    case "keep_copy":
      return keepCopy(context, order, untilSuperseded());
    case "migrate":
      return migrate(context, order, untilSuperseded());
    case "receive":
      return receive(context, order, untilSuperseded());
    case "drop_arrival":
      return dropArrival(context);
    case "continue":
      return continueGuest(context, order);
    case "remove":
      context.secrets.forget();
      context.environment.innerVms.release(order.assignment.vmId);
      return removeVm(context, order);
    case "follow_disk_sets":
      return followDiskSets(context, order.assignment);
    case "follow_volumes":
      return followVolumes(context, order, untilSuperseded());
    case "await_volume":
      return context.vm.observe(
        awaitsVolume(context.vm.life.observed, order.assignment, step.disk, context.environment.clock.now()),
      );
    case "delete_previous_roots":
      return deletePreviousRoots(context);
    case "limit":
      return limit(context, order);
    case "settle":
      return settleVm(context, order, step.state);
  }
}

async function launch(context: StepContext, order: StepOrder, byItself: boolean, signal: AbortSignal): Promise<void> {
  const { vm, environment, signals, image } = context;
  const { clock, runtime, vmTelemetry } = environment;
  const { assignment } = order;
  let ofCopy: Pick<LaunchRequest, "copy" | "holdsNetwork">;
  let secrets: SecretValues | undefined;
  try {
    secrets = await readSecrets(context, assignment, signal);
    ofCopy = await vm.copies.prepareLaunch(assignment, signal);
  } catch (error) {
    if (signal.aborted) return;
    if (error instanceof OwnDisksError) vm.observe(ownDisksDamaged(vm.life.observed, error.message, clock.now()));
    throw error;
  }
  const damage = await chooseDisks(context, assignment);
  if (damage !== undefined) return vm.observe(copyUnusable(vm.life.observed, assignment, damage, clock.now()));
  const hasDisks = vm.life.observed.hasDisks || (await areDisksMade(runtime.diskSets, assignment));
  // A restart gives up the saved memory. Otherwise, only the host knows whether an earlier start has used it.
  const mayContinue = hasDisks && !givesUpMemory(assignment);
  const hasSavedMemory = mayContinue && (await unlessStopped(vm, runtime.isSuspended(vm.life.vmId)));
  const startTimeMs = clock.now();
  const ended = byItself ? endBeforeLaunch(vm.life.observed, clock.monotonicMs()) : undefined;
  const began = launchBegan(vm.life.observed, assignment, byItself, startTimeMs);
  const { reason, stateTimeMs } = vm.life.observed;
  const volumeWaitTimeMs = reason === WAITING_FOR_VOLUME ? stateTimeMs : undefined;
  const boot = signals.beginBoot({ ...order, ended, restarts: began.restarts, startTimeMs, volumeWaitTimeMs });
  vm.observe({ ...began, hasSavedMemory });
  try {
    await markDisksAsRun(runtime.diskSets, assignment);
    const parts = { image, secrets, hasDisks, ...ofCopy };
    using waits = showLongWaits(context, began);
    const { onWait } = waits;
    const launched = await launchMachine(environment, order, parts, { boot: boot.context, onWait }, signal);
    boot.launched(launched);
    const bootTimeoutMs = bootTimeoutOf(assignment, environment.capabilities.accelerator);
    const { observed } = vm.life;
    const booting = machineLaunched(observed, launched, bootTimeoutMs, momentOf(clock));
    vm.observe(withMachineVolumes(booting, volumeReportsOf(observed)));
    vm.attach(launched);
    // The guest runs already. If this fails, the next launch repeats it.
    await succeeds(markDisksAsMade(runtime.diskSets, assignment.vmId));
  } catch (error) {
    boot.failed(error, clock.now());
    // A cancelled launch leaves nothing behind. The plan decides what comes next.
    if (signal.aborted) return;
    vmTelemetry.telemetry.tracing.run(boot.context, () => launchFailed(context, assignment, error));
  }
}

/** Most waits are too short to be worth a write to the store. */
const LONG_WAIT_MS = 2_000;

/** Puts the reason into the status of a VM whose launch cannot begin. @param began the result of `launchBegan` */
function showLongWaits({ vm, environment: { clock } }: StepContext, began: VmObservation) {
  let waiting = new AbortController();
  const show = (wait: LaunchWait): void => vm.observe(launchWaits(vm.life.observed, wait, began));
  return {
    onWait: (wait: LaunchWait): void => {
      waiting.abort(NOT_NEEDED);
      waiting = new AbortController();
      if (wait === undefined) show(wait);
      else
        clock.delay(LONG_WAIT_MS, waiting.signal).then(
          () => show(wait),
          () => undefined,
        );
    },
    [Symbol.dispose]: () => waiting.abort(NOT_NEEDED),
  };
}

/** A failure is not an exit of the guest, so the step is repeated under every restart policy. */
async function readSecrets({ vm, environment, secrets }: StepContext, assignment: VmAssignment, signal: AbortSignal) {
  try {
    return await unlessAborted(secrets.read(assignment), signal);
  } catch (error) {
    if (!signal.aborted) vm.observe(awaitsSecrets(vm.life.observed, toBlixardError(error), environment.clock.now()));
    throw error;
  }
}

function launchFailed({ vm, environment }: StepContext, assignment: VmAssignment, error: unknown): void {
  const now = momentOf(environment.clock);
  const failure = toBlixardError(error, "HYPERVISOR_FAILED");
  const lines = [causeChain(failure).join(": "), failure.hint ?? ""];
  const detail = lines.join("\n").trimEnd().slice(0, MAXIMUM_EXIT_DETAIL_LENGTH);
  const exit = { cause: "start_failed", exitCode: undefined, signal: undefined, timeMs: now.timeMs, detail } as const;
  environment.vmTelemetry.exited(assignment, undefined, exit);
  vm.observe(guestEnded(vm.life.observed, assignment, exit, now, failure.code));
}

async function stop(
  context: StepContext,
  order: StepOrder,
  step: Extract<VmAction, { kind: "stop" }>,
  superseded: AbortSignal,
): Promise<void> {
  const { vm, environment } = context;
  const target = machineOf(vm);
  vm.observe(stopBegan(vm.life.observed, order.assignment, step.purpose, environment.clock.now()));
  if (!step.force && !(await drainGuest(context, order, superseded))) return;
  vm.machineEnded(target, await unlessStopped(vm, stopMachine(environment, order, target, step, superseded)));
}

/** The guest was not ready in time. */
async function giveUp({ vm, environment }: StepContext): Promise<void> {
  const target = machineOf(vm);
  if (target.hasHealthCheck === true) return vm.observe(machineUnhealthy(vm.life.observed));
  if (target.mustReport) {
    const { reason, message } = vm.life.observed;
    const exit = await unlessStopped(vm, target.kill("boot_timeout"));
    return vm.machineEnded(target, reason === CHECK_FAILS ? { ...exit, detail: message } : exit);
  }
  // Its image may have no program that reports.
  const { readinessSoFar: source } = target;
  vm.onMachineEvent(target, { kind: "ready", source, boot: undefined, timeMs: environment.clock.now() });
}

async function pause(context: StepContext, order: StepOrder, superseded: AbortSignal): Promise<void> {
  const { vm, environment } = context;
  vm.observe(acknowledge(vm.life.observed, order.assignment));
  if (!(await drainGuest(context, order, superseded))) return;
  await unlessStopped(vm, pauseMachine(environment, order, machineOf(vm)));
  vm.observe(machinePaused(vm.life.observed, environment.clock.now()));
}

async function suspend(context: StepContext, order: StepOrder, superseded: AbortSignal): Promise<void> {
  const { vm, environment, signals } = context;
  const { clock } = environment;
  const { assignment } = order;
  const target = machineOf(vm);
  vm.observe(acknowledge(vm.life.observed, assignment));
  // A guest whose memory is saved already is halted, and its step only has to be completed.
  if (vm.life.observed.state !== "stopping" && !(await drainGuest(context, order, superseded))) return;
  const reason = "the VM was suspended";
  const saving = vm.copies.change("a suspension", () => {
    signals.guest.halted(reason, assignment.cause, clock.now());
    return environment.innerVms.without(target, vm.stopped, () => suspendMachine(environment, order, target));
  });
  saving.catch(() => signals.guest.continued(clock.now()));
  await unlessStopped(vm, saving);
  // Only now, because a guest whose memory cannot be saved keeps running.
  vm.observe(stopBegan(vm.life.observed, assignment, "suspend", clock.now()));
  const { exit } = await unlessStopped(vm, target.shutdown({ timeoutMs: 0, force: true }));
  vm.machineEnded(target, exit);
}

async function resume({ vm, environment }: StepContext, order: StepOrder): Promise<void> {
  vm.observe(acknowledge(vm.life.observed, order.assignment));
  await unlessStopped(vm, resumeMachine(environment, order, machineOf(vm)));
  const { observed } = vm.life;
  // The guest may have been halted again by a disk fault.
  if (observed.machine?.phase === "paused") vm.observe(machineResumed(observed, momentOf(environment.clock)));
}

async function limit({ vm }: StepContext, { assignment }: StepOrder): Promise<void> {
  const target = machineOf(vm);
  try {
    const whyNoCpuLimit = await unlessStopped(vm, target.setLimits(assignment.spec));
    vm.observe(machineLimited(vm.life.observed, assignment.spec, whyNoCpuLimit));
  } catch (error) {
    // A guest that has ended needs no limits, and its next start must not wait for a retry.
    if (vm.machine === target) throw error;
  }
}

async function deletePreviousRoots({ vm }: StepContext): Promise<void> {
  await unlessStopped(vm, machineOf(vm).deletePreviousRoots());
  vm.observe(previousRootsDeleted(vm.life.observed));
}

async function settleVm(context: StepContext, { assignment }: StepOrder, state: "stopped" | undefined): Promise<void> {
  const { vm, environment } = context;
  if (state === undefined) return vm.observe(settle(vm.life.observed, assignment));
  const { clock, runtime } = environment;
  context.secrets.forget();
  await vm.copies.awaitOldGuest(vm.stopped);
  await useOwnDisks(context, assignment);
  if (assignment.completion !== undefined) {
    return vm.observe(settle(completedEarlier(vm.life.observed, assignment.completion, clock.now()), assignment));
  }
  // Only the host knows it for certain: an earlier daemon may have ended before it reported that it saved the memory.
  const isSuspended = await unlessStopped(vm, runtime.isSuspended(vm.life.vmId));
  vm.observe(settle(restStopped(vm.life.observed, assignment, isSuspended, clock.now()), assignment));
}
