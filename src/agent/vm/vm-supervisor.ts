/**
 * One VM on this node: a loop that brings its machine to the assigned state. This is the only place where the state of
 * the VM changes. The agent creates a supervisor for each assignment, and for each machine without one.
 *
 *   assignment, machine events, time ──► goal + observation ──planVmStep──► one step ──► observation …
 *
 * `plan-vm-step.ts` decides what to do; it is pure, and contains the state diagram. `execute-step.ts` does it. Events
 * during a step only change the state, which the next plan uses. There are two exceptions: a new assignment can cancel a
 * launch, and can force a graceful stop. The loop never waits for the control plane, because status reports are queued.
 */
import { type Moment, momentOf } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { isBug, type Tasks } from "#base/tasks.ts";
import { isFrozen } from "#model/cluster/guest-lease.ts";
import { asFormer } from "#model/vm/vm-assignments.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VmAssignment, VmCheck, VmStatus } from "#model/vm/vm.ts";
import { isSameExit } from "#model/vm/vm-history.ts";
import type { VmSnapshot } from "#disks/rules/vm-snapshot.ts";
import type { VolumeFile } from "#disks/rules/vm-volumes.ts";
import { backoffMs, succeeds, unlessAborted } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { GuestBoot, Machine, MachineEvent, RecoveredMachine } from "#runtime/runtime.ts";
import { prepareForHostShutdown } from "./drain-step.ts";
import { createVmCopies, type VmCopies } from "#disks/node/vm-copies.ts";
import { executeStep } from "./execute-step.ts";
import { createGuestOffers, type GuestOffers } from "./guest-offer.ts";
import type { GuestSignals } from "../guest/guest-signals.ts";
import { arrivalFailed, hasGuestLeft } from "../state/migration-observation.ts";
import { mayThaw, supersedes, planVmStep, type VmAction, type VmGoal } from "../state/plan-vm-step.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { guestEnded } from "../state/guest-end.ts";
import { machineReported, machineStopped } from "../state/machine-observation.ts";
import {
  acknowledge,
  requestsLost,
  stepFailed,
  vmKept,
  type VmObservation,
  vmRemoved,
} from "../state/vm-observation.ts";
import { mayRelease } from "#disks/node/volume-observation.ts";
import { ownTrace } from "./vm-operation.ts";
import type { StepContext, SupervisedVm } from "./step-context.ts";
import { createVmImage } from "./vm-image.ts";
import { createLivenessFollower } from "./vm-liveness.ts";
import { createVmSignals } from "./vm-signals.ts";
import { identityOf, olderDiskBytesOf, statusOf, type VmLife } from "./vm-status.ts";
import { adoptMachine } from "./step-effects.ts";
import { describeOrphan, readDiskSets, readSnapshots } from "#disks/node/disk-steps.ts";
import { createHeldSecrets } from "../secret/held-secrets.ts";
import { machineAcceptsPlans } from "../state/program-observation.ts";

export interface VmSupervisor {
  readonly vmId: string;
  readonly vmName: string;
  readonly project: string;
  readonly status: VmStatus;
  readonly machine: Machine | undefined;
  /** Its guest was frozen with the lease of the node, and the last assignment still gives it to this node. */
  readonly thawableMachine: Machine | undefined;
  /** Assignment whose resources the VM uses on this node. Undefined if it uses none. */
  readonly assignment: VmAssignment | undefined;
  /** Its idle disk sets take this space, as the cluster counts it. */
  readonly olderDiskBytes: number;
  /**
   * Ignores older generations.
   * @returns false if the VM is being deleted here or has been on another node since. It then needs a new supervisor,
   * after this one has removed what is left
   */
  assign(assignment: VmAssignment): boolean;
  /** Implements `Agent.receiveGuest`. */
  readonly receive: GuestOffers["receive"];
  /**
   * Follows what the control plane has stored: it may have refused a report, or its store was recovered without the last
   * requests and reports.
   */
  compare(stored: { readonly assignment: VmAssignment | undefined; readonly status: VmStatus | undefined }): void;
  /** The assignment no longer exists. A `former` node completes the removal. Any other keeps the VM as an orphan. */
  release(): void;
  /** Implements `Agent.mayMakeFile`. */
  mayMakeFile(file: VolumeFile): boolean;
  /** The snapshots of its disks, oldest first. From then on, the status contains their names. */
  readonly readSnapshots: () => Promise<readonly VmSnapshot[]>;
  readonly copies: Pick<VmCopies, "change" | "without">;
  readonly guestSignals: GuestSignals;
  setChecks(checks: readonly VmCheck[]): void;
  /** Completes the steps that are due, prepares the guest, and takes no further step. @param late ends its drain */
  prepareForHostShutdown(late: AbortSignal): Promise<void>;
  /** Cancels a launch. A running guest keeps running. */
  stop(): Promise<void>;
}

export interface VmSupervisorOptions {
  readonly environment: VmEnvironment;
  readonly vmId: string;
  readonly goal: VmGoal;
  readonly observation: VmObservation;
  /** An earlier daemon left this machine on the host. */
  readonly recovered: RecoveredMachine | undefined;
  /** Last status that the control plane has. */
  readonly reported: VmStatus | undefined;
  /** Called once, when the VM has no assignment and nothing is left of it. */
  readonly onGone: () => void;
}

const STEP_RETRY = { initialMs: 500, maximumMs: 30_000 };

export function createVmSupervisor(options: VmSupervisorOptions): VmSupervisor {
  const { environment, vmId } = options;
  const stopped = new AbortController();
  const state = createVmState(options, stopped.signal);
  const { vm, signals } = state;
  const loop = startStepLoop(state, options);

  return {
    vmId,
    get vmName() {
      return identityOf(vm.life).vmName;
    },
    get project() {
      return identityOf(vm.life).project;
    },
    get status() {
      return statusOf(environment.identity, vm.life);
    },
    get machine() {
      return vm.machine;
    },
    get thawableMachine() {
      const { freeze } = vm.machine ?? {};
      return isFrozen(freeze) && freeze?.awaitsDaemon === true && mayThaw(vm.life.goal) ? vm.machine : undefined;
    },
    get assignment() {
      return vm.life.observed.removed ? undefined : vm.life.goal.assignment;
    },
    get olderDiskBytes() {
      return olderDiskBytesOf(vm.life);
    },
    assign(assignment) {
      const { goal, observed } = vm.life;
      const isReplaced = goal.kind === "assigned" && isAnotherPlacement(assignment, goal.assignment);
      if (observed.removed || loop.isRemoving() || isReplaced) {
        loop.removeAndEnd();
        return false;
      }
      if (goal.kind === "orphaned" || isNews(assignment, goal.assignment))
        loop.changeGoal({ kind: "assigned", assignment });
      return true;
    },
    receive: state.receive,
    mayMakeFile: (file) =>
      [vm.life.goal, loop.goalOfStep()].some(
        (goal) => goal?.kind === "assigned" && mayRelease(goal.assignment, vm.life.observed, file),
      ),
    readSnapshots: () => readSnapshots(state),
    copies: vm.copies,
    guestSignals: signals.guest,
    setChecks: (results) => state.update({ checks: results }),
    compare({ assignment, status }) {
      const { goal } = vm.life;
      if (assignment !== undefined && goal.kind === "assigned" && hasForgotten(assignment, goal.assignment)) {
        vm.observe(requestsLost(vm.life.observed, assignment, goal.assignment));
        loop.changeGoal({ kind: "assigned", assignment });
      }
      signals.compareStatus(status, vm.life);
    },
    release() {
      const { assignment } = vm.life.goal;
      if (assignment?.role === "former") loop.removeAndEnd();
      else loop.changeGoal({ kind: "orphaned", assignment });
    },
    prepareForHostShutdown: loop.prepareForHostShutdown,
    async stop() {
      stopped.abort(new BlixardError("SHUTTING_DOWN", "the node is stopping"));
      await loop.stop();
    },
  };
}

/** Holds the state of the VM, and follows the events of its machine. */
function createVmState(options: VmSupervisorOptions, stopped: AbortSignal) {
  const { environment, vmId, reported } = options;
  const { clock } = environment;
  const { tasks } = environment.vmTelemetry.telemetry;
  const wake = createWakeSignal(clock);
  const checks = environment.services.checksOf(vmId) ?? reported?.checks;
  let life: VmLife = { vmId, goal: options.goal, observed: options.observation, orphan: reported?.orphan, checks };
  let machine: Machine | undefined;
  const offers = createGuestOffers(() => life, observe, stopped);
  const signals = createVmSignals(environment, life, reported);
  const copies = createVmCopies(environment, options.goal.assignment, stopped);
  const vm: SupervisedVm = {
    stopped,
    copies,
    get life() {
      return life;
    },
    get machine() {
      return machine;
    },
    get offer() {
      return offers.current;
    },
    observe,
    attach,
    onMachineEvent,
    machineEnded,
  };
  const followLiveness = createLivenessFollower(environment, vm);
  // A user can change the snapshots before the first update, and the copy must follow that change.
  followCopy();

  /** The only function that changes the state. */
  function update(change: Partial<Omit<VmLife, "vmId">>): void {
    const before = life;
    life = { ...before, ...change };
    wake.wake();
    followCopy();
    signals.follow(before, life);
    followLiveness();
  }

  function followCopy(): void {
    copies.follow(life.goal.kind === "assigned" ? life.goal.assignment : undefined, unlessArriving(life, machine));
  }

  function observe(observed: VmObservation): void {
    if (observed !== life.observed) update({ observed });
  }

  function attach(next: Machine): void {
    machine = next;
    observe(machineAcceptsPlans(life.observed, next.programs !== undefined));
    followCopy();
    signals.machineChanged(next);
    followLiveness();
    listen(next, onMachineEvent, tasks);
  }

  function onMachineEvent(from: Machine, event: MachineEvent): void {
    if (event.kind === "exited") return machineEnded(from, event.exit, event.boot);
    if (event.kind === "paused") environment.drive.followGuest(vmId, event.fault);
    if (event.kind === "resumed") environment.drive.followGuest(vmId, undefined);
    observe(machineReported(life.observed, event, { ...momentOf(clock), timeMs: event.timeMs }));
    signals.machineReported(life, event);
  }

  /** Both the machine and the step that ended it report the end. The first report counts. */
  function machineEnded(gone: Machine, exit: VmExit, boot?: GuestBoot): void {
    if (machine !== gone) return;
    machine = undefined;
    environment.innerVms.onEnded(gone);
    environment.drive.followGuest(vmId, undefined);
    signals.machineChanged(undefined);
    // Its guest never ran here.
    if (life.observed.machine?.phase === "arriving") return observe(arrivalFailed(life.observed));
    try {
      const hasLeft = life.goal.kind === "assigned" && hasGuestLeft(life.observed, life.goal.assignment);
      if (!hasLeft) signals.exited(life, gone, exit, boot);
    } finally {
      if (!stopped.aborted) observe(observeEnd(life, exit, momentOf(clock)));
    }
  }

  const secrets = createHeldSecrets(environment.readVmSecrets);
  return {
    vm,
    environment,
    signals,
    secrets,
    image: createVmImage(environment),
    wake,
    update,
    receive: offers.receive,
  };
}

/** Plans and takes one step after the other, until nothing is left of the VM or the supervisor stops. */
function startStepLoop(context: ReturnType<typeof createVmState>, options: VmSupervisorOptions) {
  const { vm, environment, signals, wake, update } = context;
  const { vmId, reported } = options;
  const { clock, reporter } = environment;
  const { tasks } = environment.vmTelemetry.telemetry;
  let current: { readonly step: VmAction; readonly goal: VmGoal; readonly superseded: AbortController } | undefined;
  /** The supervisor ends as soon as nothing is left of the VM, without waiting for that report. */
  let isRemoving = false;
  let phase: "new" | "begun" | "gone" = "new";
  /** It is set when the host shuts down. */
  let shutdownIsLate: AbortSignal | undefined;
  const lastStepTaken = Promise.withResolvers<void>();
  const loop = tasks.repeat({ name: "vm_supervisor", vmId, clock, backoff: STEP_RETRY, signal: vm.stopped }, run);
  loop.start();

  /** After a bug, it is called again, and goes on from the current state. */
  async function run(signal: AbortSignal, onProgress: () => void): Promise<"done"> {
    if (phase === "new") {
      phase = "begun";
      // An earlier daemon may have crashed before it reported them.
      tasks.run({ name: "vm_snapshots", vmId, signal: vm.stopped }, () => readSnapshots(context));
      if (options.recovered !== undefined) await takeOver(context, options.recovered, reported);
      await succeeds(readDiskSets(context));
    }
    while (!signal.aborted) {
      const { goal, observed } = vm.life;
      if (observed.removed && (isRemoving || goal.kind === "orphaned")) break;
      const step = planVmStep(goal, observed, clock.monotonicMs());
      if (step.kind === "none" || (step.kind === "wait" && observed.failedSteps === 0)) onProgress();
      if (shutdownIsLate !== undefined && (step.kind === "none" || step.kind === "wait"))
        return takeLastStep(shutdownIsLate);
      if (step.kind === "none") await wake.wait(signal);
      else if (step.kind === "wait") await wake.wait(signal, step.untilMs);
      else await take(step, onProgress);
    }
    if (signal.aborted) return "done";
    signals.end(vm.life);
    // The last report of an orphan, which says that it is gone, must still be stored.
    if (vm.life.goal.kind === "assigned") reporter.forget(vmId);
    phase = "gone";
    lastStepTaken.resolve();
    options.onGone();
    return "done";
  }

  async function takeLastStep(late: AbortSignal): Promise<"done"> {
    const { goal } = vm.life;
    // If it fails, the guardian still asks the guest to shut down.
    if (goal.kind === "assigned")
      await succeeds(prepareForHostShutdown(context, signals.orderOf(goal.assignment), late));
    lastStepTaken.resolve();
    return "done";
  }

  async function take(step: VmAction, onProgress: () => void): Promise<void> {
    const superseded = new AbortController();
    current = { step, goal: vm.life.goal, superseded };
    try {
      if (step.kind === "keep") await keep();
      else await executeStep(context, step, signals.orderOf(assignmentOf(vm.life.goal)), superseded.signal);
      onProgress();
    } catch (error) {
      if (!vm.stopped.aborted) retryLater(context, step, toBlixardError(error));
      if (isBug(error)) throw error;
    } finally {
      current = undefined;
    }
  }

  /** Finds out what data the node has of an orphan. If there is none, it is no orphan. */
  async function keep(): Promise<void> {
    const kept = await unlessAborted(describeOrphan(context), vm.stopped);
    const { observed, orphan = { description: undefined, diskBytes: 0 } } = vm.life;
    const hasNothing = kept === undefined && vm.machine === undefined;
    update({ orphan: kept ?? orphan, observed: hasNothing ? vmRemoved(observed) : vmKept(observed, clock.now()) });
  }

  function changeGoal(goal: VmGoal): void {
    update({ goal });
    if (current === undefined || !supersedes(goal, current.step)) return;
    const why = current.step.kind === "migrate" ? "the cluster called it off" : "a newer request replaced this one";
    current.superseded.abort(new BlixardError("CANCELLED", why));
  }

  /** Removes everything that the node has of the VM, then ends. */
  function removeAndEnd(): void {
    const { goal } = vm.life;
    isRemoving = true;
    wake.wake();
    if (goal.kind === "orphaned" || goal.assignment.role === "former") return;
    changeGoal({ kind: "assigned", assignment: asFormer(goal.assignment) });
  }

  async function stop(): Promise<void> {
    await loop.stop();
    if (phase !== "gone") signals.end(vm.life);
  }

  return {
    changeGoal,
    removeAndEnd,
    isRemoving: () => isRemoving,
    goalOfStep: () => current?.goal,
    prepareForHostShutdown(late: AbortSignal): Promise<void> {
      shutdownIsLate = late;
      wake.wake();
      return lastStepTaken.promise;
    },
    stop,
  };
}

function retryLater({ vm, environment, signals }: StepContext, step: VmAction, failure: BlixardError): void {
  const { vmId, goal, observed } = vm.life;
  const { clock, vmTelemetry } = environment;
  const message = `cannot ${step.kind.replaceAll("_", " ")} VM ${identityOf(vm.life).vmName} now`;
  signals.inCurrentTrace(() => vmTelemetry.telemetry.logger.warn(message, { "blixard.vm.id": vmId }, failure));
  const retryAtMs = clock.monotonicMs() + backoffMs(observed.failedSteps, STEP_RETRY);
  const acknowledged = goal.kind === "assigned" ? acknowledge(observed, goal.assignment) : observed;
  vm.observe(stepFailed(acknowledged, failure.code, retryAtMs));
}

/** Takes over the machine of an earlier daemon, or reports how it ended. */
async function takeOver(
  { vm, environment, signals }: StepContext,
  recovered: RecoveredMachine,
  reported: VmStatus | undefined,
): Promise<void> {
  const { vmTelemetry } = environment;
  const { goal, observed } = vm.life;
  if (recovered.kind === "exited") {
    const { instanceId, exit } = recovered;
    if (!isSameExit(reported?.lastExit, exit)) vmTelemetry.exited(identityOf(vm.life), instanceId, exit);
    return;
  }
  const found = recovered.machine;
  vm.attach(found);
  if (goal.kind === "orphaned") return vmTelemetry.adopted(identityOf(vm.life), found.instanceId, found.pid);
  const { assignment } = goal;
  if (observed.state === "starting") {
    // The guest is still booting for the operation that started it.
    const { restarts } = observed;
    const { startTimeMs } = found;
    signals.beginBoot({ ...signals.orderOf(assignment), ended: undefined, restarts, startTimeMs }).launched(found);
  }
  await adoptMachine(environment, { assignment, trace: ownTrace(assignment) }, found, observed.state);
}

/** Until its guest is here, the disks are not those of the machine. */
function unlessArriving({ observed }: VmLife, machine: Machine | undefined): Machine | undefined {
  return observed.machine?.phase === "arriving" ? undefined : machine;
}

function observeEnd({ goal, observed }: VmLife, exit: VmExit, now: Moment): VmObservation {
  const isAsWanted = observed.state === "stopping" || goal.kind === "orphaned";
  return isAsWanted ? machineStopped(observed, exit) : guestEnded(observed, goal.assignment, exit, now);
}

function listen(machine: Machine, onEvent: (from: Machine, event: MachineEvent) => void, tasks: Tasks): void {
  const task = {
    name: "vm_events",
    vmId: machine.vmId,
    warning: "an event of a VM is ignored",
    isUrgent: true,
  } as const;
  tasks.run(task, async () => {
    // After a failure, the next events must still be heard, above all the end of the guest.
    for await (const event of machine.events) tasks.run(task, async () => onEvent(machine, event));
  });
}

function assignmentOf(goal: VmGoal): VmAssignment {
  if (goal.kind === "assigned") return goal.assignment;
  throw new BlixardError("INTERNAL", "an orphan is only kept");
}

function isAnotherPlacement(assignment: VmAssignment, before: VmAssignment): boolean {
  if (assignment.role === "former") return false;
  return before.role === "former" || assignment.epoch > before.epoch;
}

function hasForgotten(assignment: VmAssignment, known: VmAssignment): boolean {
  const isBehind = assignment.generation < known.generation || assignment.epoch < known.epoch;
  const isRecovered = assignment.recoveryTimeMs !== known.recoveryTimeMs;
  return (isBehind || isRecovered) && !isAnotherPlacement(assignment, known);
}

/** Limits, volumes and the node's part change without a new generation. */
function isNews(assignment: VmAssignment, before: VmAssignment): boolean {
  return assignment.generation >= before.generation && !hasSameContent(assignment, before);
}
