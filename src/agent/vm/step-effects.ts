/**
 * The effects of the plan's steps. Each function does one thing to a VM in its own span and returns the result,
 * which `execute-step.ts` applies to the state of the VM.
 */
import { vmMigrationPause, vmOperationDuration } from "#gen/telemetry/metrics.ts";
import {
  vmMigratePause,
  vmPause,
  vmReceive,
  vmRecover,
  vmResume,
  vmStop,
  vmSuspend,
  vmWait,
} from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { retryWhile, unlessAborted } from "#base/waiting.ts";
import { planWaitSpan } from "#model/telemetry/vm-wait.ts";
import { isSender } from "#model/vm/vm-migration.ts";
import { outgoingCopyOf } from "#disks/rules/disk-copy.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { givesUpMemory } from "#model/vm/vm-assignments.ts";
import type { VmAssignment, VmDescription, VmState } from "#model/vm/vm.ts";
import type { GuestState, LaunchRequest, Machine } from "#runtime/runtime.ts";
import { stopTimeoutOf } from "#model/vm/guest-timeouts.ts";
import type { LaunchWait } from "../node/launch-gate.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import type { VmImage } from "./vm-image.ts";
import type { StopPurpose } from "../state/machine-observation.ts";
import type { StepTrace } from "./vm-operation.ts";
import { guestSpecOf } from "#disks/rules/vm-volumes.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { stoppedProgramsOf } from "#model/program-restart.ts";
import type { ProgramRequest } from "#runtime/machine-programs.ts";

const PERMIT_RETRY = { initialMs: 100, maximumMs: 2000 };

/** The assignment behind a step, and the trace of its span. */
export interface StepOrder {
  readonly assignment: VmAssignment;
  readonly trace: StepTrace;
}

/** @param signal cancels the launch and removes everything that it created */
export async function launchMachine(
  environment: VmEnvironment,
  { assignment, trace }: StepOrder,
  {
    image,
    secrets,
    hasDisks,
    ...ofCopy
  }: { readonly image: VmImage } & Pick<LaunchRequest, "secrets" | "hasDisks" | "copy" | "holdsNetwork">,
  {
    boot,
    arriving,
    onWait,
  }: { readonly boot: TraceContext; readonly arriving?: GuestState; readonly onWait?: (wait: LaunchWait) => void },
  signal: AbortSignal,
): Promise<Machine> {
  const { clock, launches, newInstanceId, runtime, vmTelemetry } = environment;
  const { tracing } = vmTelemetry.telemetry;
  const { vmId } = assignment;
  const queued = { vm: assignment, reason: "launch_slot", parent: boot, startTimeMs: clock.now() } as const;
  const launch = async (both: AbortSignal): Promise<Machine> => {
    const wait = planWaitSpan({ ...queued, endTimeMs: clock.now() });
    if (wait !== undefined) tracing.recordSpan(vmWait, wait);
    const files = await image.materialize(assignment, trace, both);
    const instanceId = newInstanceId();
    if (assignment.owner?.kind === "job" && arriving === undefined)
      await awaitPermit(environment, vmId, instanceId, both);
    const programs = programRequestOf(assignment, files, secrets);
    if (assignment.spec.runsIn !== "") return environment.innerVms.launch(programs, instanceId, both);
    const forgetsMemory = givesUpMemory(assignment);
    const request = { instanceId, trace: boot, forgetsMemory, hasDisks, arriving };
    const { commonCpu, commonAddressBits, soleAddressBits } = assignment;
    const ofCluster = { commonCpu, commonAddressBits, soleAddressBits };
    const root = {
      startsFresh: assignment.owner !== undefined,
      findFormerImage: (former: VmDescription) => image.findFormer(former, both),
    };
    return runtime.launch({ ...programs, ...request, ...ofCluster, ...root, ...ofCopy }, both);
  };
  return tracing.run(boot, () => launches.run(signal, launch, assignment, onWait));
}

export function programRequestOf(
  assignment: VmAssignment,
  image: MaterializedImage,
  secrets: LaunchRequest["secrets"],
): ProgramRequest {
  const { vmId, project, vmName, owner, mustPassCheck, programControl, rootResetTimeMs } = assignment;
  const spec = guestSpecOf(assignment.spec);
  // Only the main program would open the ready port.
  const lacksMain = stoppedProgramsOf(assignment).includes(MAIN_PROGRAM);
  return {
    ...{ vmId, project, vmName, image, secrets, owner, mustPassCheck, programControl, rootResetTimeMs },
    spec: lacksMain ? { ...spec, readyPort: 0 } : spec,
    hasFrequentMetrics: owner?.kind === "group",
  };
}

/** It comes as late as possible, because a run whose start is interrupted afterwards has an unknown result. */
async function awaitPermit(environment: VmEnvironment, vmId: string, instanceId: string, signal: AbortSignal) {
  const ask = () => unlessAborted(environment.permitJobStart(vmId, instanceId), signal);
  const isPermitted = await retryWhile({ clock: environment.clock, backoff: PERMIT_RETRY, signal }, () => true, ask);
  if (!isPermitted) throw new BlixardError("JOB_START_REFUSED", "the run of a job starts only once");
}

/** A machine for a guest that another node sends. */
export async function receiveMachine(
  environment: VmEnvironment,
  order: StepOrder,
  parts: { readonly image: VmImage } & Pick<LaunchRequest, "secrets">,
  arriving: GuestState,
  signal: AbortSignal,
): Promise<Machine> {
  const { tracing } = environment.vmTelemetry.telemetry;
  return tracing.span(vmReceive, migrationSpanOf(environment, order), async (span) =>
    launchMachine(environment, order, { ...parts, hasDisks: true }, { boot: span.context, arriving }, signal),
  );
}

/** The guest has arrived, and belongs to this node. Resolves with the time for which it was halted, in ms. */
export async function continueMachine(environment: VmEnvironment, order: StepOrder, machine: Machine): Promise<number> {
  const { clock, vmTelemetry } = environment;
  const { metrics, tracing } = vmTelemetry.telemetry;
  const { haltTimeMs = clock.now(), migration } = order.assignment.arrival ?? {};
  const timeMs = migration?.timeMs ?? haltTimeMs;
  const options = { ...migrationSpanOf(environment, order), startTimeMs: haltTimeMs };
  return tracing.span(vmMigratePause, options, async ({ context }) => {
    await environment.runtime.closeCopy(machine.vmId);
    // Only a swap gives the VM a copy before its guest runs.
    const copy = outgoingCopyOf(order.assignment);
    if (copy !== undefined) await machine.diskCopy.takeOver(copy.epoch);
    await machine.migration.arrive();
    // The clocks of the nodes may differ.
    const secondsSince = (sinceMs: number): number => Math.max(0, clock.now() - sinceMs) / 1000;
    const pauseSeconds = secondsSince(haltTimeMs);
    metrics.bind(vmMigrationPause, {}).record(pauseSeconds, context);
    metrics.bind(vmOperationDuration, { "blixard.vm.operation": "migrate" }).record(secondsSince(timeMs), context);
    return Math.round(pauseSeconds * 1000);
  });
}

/** Connections to the ports of a guest that has arrived went to its old node until now. */
export async function publishPorts({ vmTelemetry }: VmEnvironment, machine: Machine): Promise<void> {
  try {
    await machine.migration.publishPorts();
  } catch (error) {
    const { logger } = vmTelemetry.telemetry;
    logger.error("the ports of a VM could not be published", { "blixard.vm.id": machine.vmId }, error);
  }
}

/** @param hurry kills the guest without waiting for it to shut down */
export async function stopMachine(
  environment: VmEnvironment,
  order: StepOrder,
  machine: Machine,
  { purpose, force }: { readonly purpose: StopPurpose; readonly force: boolean },
  hurry: AbortSignal,
): Promise<VmExit> {
  const { tasks, tracing } = environment.vmTelemetry.telemetry;
  const { vmId } = order.assignment;
  const timeoutMs = force
    ? 0
    : stopTimeoutOf(order.assignment, (machine.hardware ?? environment.capabilities).accelerator);
  const warning = "could not kill a guest that was asked to shut down";
  const kill = (): void =>
    void tasks.run({ name: "hypervisor", vmId, warning }, () => machine.shutdown({ timeoutMs: 0, force: true }));
  return tracing.span(vmStop, spanOf(environment, order), async (span) => {
    span.setAttributes({
      "blixard.vm.instance_id": machine.instanceId,
      "blixard.vm.state_reason": `${purpose}_requested`,
    });
    environment.innerVms.expectEnd(machine);
    if (!force) hurry.addEventListener("abort", kill, { once: true });
    const { forced, exit } = await machine.shutdown({ timeoutMs, force });
    span.setAttributes({ "blixard.vm.stop_forced": forced || hurry.aborted, "blixard.vm.exit_cause": exit.cause });
    return exit;
  });
}

export async function pauseMachine(environment: VmEnvironment, order: StepOrder, machine: Machine): Promise<void> {
  const { tracing } = environment.vmTelemetry.telemetry;
  await tracing.span(vmPause, spanOf(environment, order), () => machine.pause());
}

/** The guest is halted after that. */
export async function suspendMachine(environment: VmEnvironment, order: StepOrder, machine: Machine): Promise<void> {
  const { tracing } = environment.vmTelemetry.telemetry;
  await tracing.span(vmSuspend, spanOf(environment, order), () => environment.runtime.suspend(machine.vmId));
}

export async function resumeMachine(environment: VmEnvironment, order: StepOrder, machine: Machine): Promise<void> {
  const { tracing } = environment.vmTelemetry.telemetry;
  await tracing.span(vmResume, spanOf(environment, order), () => machine.resume());
}

/** Takes over a guest that an earlier daemon started, and resumes it if it should run. */
export async function adoptMachine(
  environment: VmEnvironment,
  order: StepOrder,
  machine: Machine,
  state: VmState,
): Promise<void> {
  const { vmTelemetry } = environment;
  await vmTelemetry.telemetry.tracing.span(vmRecover, spanOf(environment, order), async (span) => {
    span.setAttributes({
      "blixard.vm.instance_id": machine.instanceId,
      "blixard.vm.state": state,
      "blixard.vm.state_reason": "adopted",
      "process.pid": machine.pid,
    });
    vmTelemetry.adopted(order.assignment, machine.instanceId, machine.pid);
    const { assignment: adopted } = order;
    // Another node may have the guest of a migration.
    if (adopted.role !== "primary" || isSender(adopted)) return;
    if (adopted.desiredState !== "running" || state === "paused") return;
    // The daemon may have crashed between the pause and its report. Resuming a running guest has no effect.
    await machine.resume().catch((error: unknown) => span.setError(error));
  });
}

/** On both nodes, the spans of a migration belong to its request. */
function migrationSpanOf(environment: VmEnvironment, order: StepOrder) {
  const { parent, ...span } = spanOf(environment, order);
  const { migration, arrival } = order.assignment;
  return { ...span, parent: (migration ?? arrival?.migration)?.trace ?? parent };
}

export function spanOf({ vmTelemetry }: VmEnvironment, { assignment, trace }: StepOrder) {
  const { operationId, parent, links } = trace;
  return {
    attributes: {
      ...vmTelemetry.identify(assignment),
      ...(operationId === undefined ? {} : { "blixard.operation.id": operationId }),
      "blixard.vm.generation": assignment.generation,
    },
    parent,
    links,
  };
}
