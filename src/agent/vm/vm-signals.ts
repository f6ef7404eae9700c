/**
 * Reports the changes of one VM: statuses for the control plane; traces, events and metrics for operators. Everything
 * is derived from the state before and after a change.
 */
import type { TraceContext } from "#base/trace-context.ts";
import { BlixardError } from "#base/errors.ts";
import { incomingCopyOf } from "#disks/rules/disk-copy.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import type { DiskFault, GuestBoot, Machine, MachineEvent } from "#runtime/runtime.ts";
import type { ManualSpan } from "#telemetry/port.ts";
import { createGuestSignals, type GuestSignals } from "../guest/guest-signals.ts";
import { type EndFreeze, reportFreeze } from "./freeze-signals.ts";
import { type BootAttempt, type BootAttemptOptions, beginBootAttempt } from "./vm-boot.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { endBeforeLaunch } from "../state/guest-end.ts";
import { createOperationTracker, ownTrace } from "./vm-operation.ts";
import { identityOf, isKnown, isWorthReporting, statusOf, type VmLife } from "./vm-status.ts";
import type { StepOrder } from "./step-effects.ts";

export interface VmSignals {
  readonly guest: GuestSignals;
  /** Reports what has changed. */
  follow(before: VmLife, after: VmLife): void;
  /** Reports the status again if the control plane has another one. */
  compareStatus(known: VmStatus | undefined, life: VmLife): void;
  /** Runs `report` in the current trace of the VM: that of its boot or of the current operation. */
  inCurrentTrace(report: () => void): void;
  /** A step for the assignment, in the trace that it belongs to. */
  orderOf(assignment: VmAssignment): StepOrder;
  /** Until the guest is ready, everything that happens to the VM belongs to the trace of this attempt. */
  beginBoot(options: Omit<BootAttemptOptions, "environment">): BootAttempt;
  /** Undefined: the VM has none any more. */
  machineChanged(machine: Machine | undefined): void;
  machineReported(life: VmLife, event: MachineEvent): void;
  exited(life: VmLife, machine: Machine, exit: VmExit, guestBoot: GuestBoot | undefined): void;
  /** The supervisor ends. The guest may keep running. */
  end(life: VmLife): void;
}

/** @param reported last status that the control plane has */
export function createVmSignals(environment: VmEnvironment, first: VmLife, reported: VmStatus | undefined): VmSignals {
  const { clock, reporter, vmTelemetry } = environment;
  const { tracing } = vmTelemetry.telemetry;
  const operation = createOperationTracker(vmTelemetry);
  let lastReport = reported;
  let boot: BootAttempt | undefined;
  let lastMove: TraceContext | undefined;
  let endBoot: ((timeMs: number) => void) | undefined;
  /** Lasts while the host cannot write to the guest's disks. */
  let faultSpan: ManualSpan | undefined;
  /** Reports the end of the guest's freeze. */
  let endFreeze: EndFreeze | undefined;
  let currentMachine: Machine | undefined;
  let { goal: currentGoal } = first;
  const guest = createGuestSignals(environment, () => currentGoal.assignment, vmTelemetry.telemetry);

  appear(first);
  report(first);

  function traceNow() {
    return tracing.active() ?? (boot?.isOpen === true ? boot.context : operation.context);
  }

  function inCurrentTrace(report: () => void): void {
    tracing.run(traceNow(), report);
  }

  function machineChanged(machine: Machine | undefined): void {
    currentMachine = machine;
    if (machine !== undefined) return tracing.run(undefined, () => guest.attach(machine));
    guest.exited();
    finishFreeze("ended", clock.now());
    endFault();
  }

  /** It belongs to a boot or an operation that it holds up. Otherwise, it is a trace of its own. */
  function beginFault(life: VmLife, fault: DiskFault, startTimeMs: number): void {
    endFault();
    const parent = traceNow();
    const { assignment } = life.goal;
    const place = parent === undefined && assignment !== undefined ? ownTrace(assignment) : { parent: parent ?? null };
    faultSpan = vmTelemetry.diskFault(identityOf(life), fault, { ...place, startTimeMs });
  }

  function beginFreeze(life: VmLife, startTimeMs: number): void {
    const { assignment } = life.goal;
    const { links } = assignment === undefined ? { links: [] } : ownTrace(assignment);
    const { end, context } = reportFreeze(vmTelemetry, identityOf(life), { parent: null, links, startTimeMs });
    endFreeze = end;
    guest.halted("its node had lost contact, so it was frozen", context, startTimeMs);
  }

  function finishFreeze(...outcome: Parameters<EndFreeze>): void {
    endFreeze?.(...outcome);
    endFreeze = undefined;
  }

  function endFault(): void {
    faultSpan?.end();
    faultSpan = undefined;
  }

  /** Only VMs with an assignment have their own series. */
  function appear(life: VmLife): void {
    if (!isCounted(life)) return;
    vmTelemetry.appeared(life.goal.kind === "assigned" ? identityOf(life) : undefined, life.observed);
    beginOperation(life);
  }

  function beginOperation({ goal, observed }: VmLife): void {
    if (goal.kind === "orphaned") operation.abandon(clock.now());
    else if (goal.assignment.role === "receiver") return;
    else if (goal.assignment.generation > observed.settledGeneration) operation.begin(goal.assignment, clock.now());
  }

  function followObservation(before: VmLife, after: VmLife): void {
    const { goal, observed } = after;
    const { settledGeneration, restarts, removed } = before.observed;
    if (!isCounted(after)) return;
    inCurrentTrace(() => {
      vmTelemetry.changed(identityOf(after), before.observed, observed);
      const ended = endBeforeLaunch(before.observed, clock.monotonicMs());
      if (observed.restarts === restarts || ended === undefined || goal.assignment === undefined) return;
      vmTelemetry.restarted(goal.assignment, ended, observed.restarts);
    });
    if (observed.settledGeneration > settledGeneration || (observed.removed && !removed)) {
      operation.settle(observed.settledGeneration, clock.now(), {
        error: outcomeError(after),
        readiness: observed.machine?.readiness,
      });
    }
  }

  function report(life: VmLife): void {
    if (!isWorthReporting(life, lastReport)) return;
    const status = statusOf(environment.identity, life);
    if (lastReport !== undefined && isKnown(status, lastReport)) return;
    lastReport = status;
    reporter.report(status, traceNow());
  }

  return {
    guest,
    inCurrentTrace,
    follow(before, after) {
      currentGoal = after.goal;
      if (after.goal.assignment !== undefined) guest.assigned(before.goal.assignment, after.goal.assignment);
      // An orphan was adopted.
      if (before.goal.kind !== after.goal.kind) machineChanged(currentMachine);
      if (before.goal.kind !== after.goal.kind || isCounted(before) !== isCounted(after)) {
        if (isCounted(before)) vmTelemetry.disappeared(before.vmId, before.observed);
        appear({ ...after, observed: before.observed });
      } else if (before.goal !== after.goal) {
        beginOperation(after);
      }
      if (before.observed !== after.observed) followObservation(before, after);
      report(after);
    },
    compareStatus(known, life) {
      lastReport = known;
      report(life);
    },
    orderOf(assignment) {
      const trace = operation.traceOf(assignment);
      const isLeaving = assignment.role === "former";
      if (!isLeaving) lastMove = assignment.migration?.trace;
      // The node that a guest has left ends its machine. In a trace of its own, that would look as if the VM had stopped.
      return { assignment, trace: isLeaving ? { ...trace, parent: trace.parent ?? lastMove ?? null } : trace };
    },
    beginBoot(options) {
      boot = beginBootAttempt({ environment, ...options });
      endBoot = guest.begin("boot", boot.context, options.startTimeMs);
      return boot;
    },
    machineChanged,
    machineReported(life, event) {
      if (event.kind === "paused" && event.fault !== undefined) beginFault(life, event.fault, event.timeMs);
      if (event.kind === "resumed") endFault();
      if (event.kind === "frozen") beginFreeze(life, event.timeMs);
      if (event.kind === "thawed") finishFreeze("thawed", event.timeMs);
      if (event.kind === "thawed" && life.observed.state !== "paused") guest.continued(event.timeMs);
      guest.follow(event, faultSpan?.context);
      if (event.kind !== "ready") return;
      endBoot?.(event.timeMs);
      boot?.ready(event);
    },
    exited(life, machine, exit, guestBoot) {
      inCurrentTrace(() => vmTelemetry.exited(identityOf(life), machine.instanceId, exit));
      boot?.exited(exit, guestBoot);
    },
    end(life) {
      guest.detach();
      finishFreeze(undefined, clock.now());
      endFault();
      operation.abandon(clock.now());
      if (isCounted(life)) vmTelemetry.disappeared(life.vmId, life.observed);
    },
  };
}

/** A VM with a copy of its disks here is on another node. */
function isCounted({ goal }: VmLife): boolean {
  return goal.kind === "orphaned" || incomingCopyOf(goal.assignment) === undefined;
}

function outcomeError(life: VmLife): BlixardError | undefined {
  const { state, removed, message } = life.observed;
  if (state !== "failed" || removed) return undefined;
  return new BlixardError("VM_FAILED", `VM ${identityOf(life).vmName} failed: ${message}`);
}
