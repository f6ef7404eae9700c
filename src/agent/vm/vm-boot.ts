/**
 * One attempt to start a guest, as a trace. `vm.start` lasts from the first step until the guest is ready, and contains
 * the spans of the guest's own boot. When the node starts a guest again by itself, `vm.recover` is around it.
 */
import { vmOperationActive, vmOperationDuration } from "#gen/telemetry/metrics.ts";
import { guestBoot, guestInit, guestKernel, guestReady, vmRecover, vmStart, vmWait } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { ReadinessSource, VmAssignment } from "#model/vm/vm.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { planWaitSpan } from "#model/telemetry/vm-wait.ts";
import type { GuestBoot, Machine, MachineEvent, RuntimeCapabilities } from "#runtime/runtime.ts";
import type { ManualSpan } from "#telemetry/port.ts";
import { type BootPart, planBootTimeline, planUnreadyTimeline } from "./boot-spans.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import type { GuestEnd } from "../state/guest-end.ts";
import type { StepTrace } from "./vm-operation.ts";
import { errorType } from "./vm-telemetry.ts";

export interface BootAttempt {
  /** Context of `vm.start`: the parent of all work on this attempt. The guest gets it, too. */
  readonly context: TraceContext;
  /** True until the guest is ready or the attempt has ended. After that, `ready`, `exited` and `failed` have no effect. */
  readonly isOpen: boolean;
  launched(machine: Machine): void;
  /** Records the guest's boot. */
  ready(event: GuestReady): void;
  /** Records the boot of a guest that was never ready, if that is known. */
  exited(exit: VmExit, boot: GuestBoot | undefined): void;
  failed(error: unknown, timeMs: number): void;
}

type GuestReady = Extract<MachineEvent, { kind: "ready" }>;

export interface BootAttemptOptions {
  readonly environment: Pick<VmEnvironment, "vmTelemetry" | "capabilities" | "clock">;
  readonly assignment: VmAssignment;
  readonly trace: StepTrace;
  /** The end of the guest that this attempt recovers from. Undefined: a user requested the start. */
  readonly ended: GuestEnd | undefined;
  readonly restarts: number;
  readonly startTimeMs: number;
  /** The VM has waited for a volume since this time. */
  readonly volumeWaitTimeMs?: number | undefined;
}

export function beginBootAttempt(options: BootAttemptOptions): BootAttempt {
  const { assignment, ended, startTimeMs } = options;
  const { vmTelemetry, capabilities, clock } = options.environment;
  const isReboot = ended?.exit.cause === "reboot";
  const recoveryOf = isReboot ? undefined : ended;
  const beganAtMs = clock.monotonicMs();
  const { metrics, tracing } = vmTelemetry.telemetry;
  const identity = vmTelemetry.identify(assignment);
  const recovery = recoveryOf === undefined ? undefined : startRecovery(options, recoveryOf.exit);
  for (const wait of planWaitsBefore(options, recovery?.context))
    if (wait !== undefined) tracing.recordSpan(vmWait, wait);
  const start = tracing.startSpan(vmStart, {
    attributes: {
      ...identity,
      ...runtimeAttributes(capabilities),
      "blixard.operation.id": assignment.operationId,
      "blixard.vm.operation": isReboot ? "reboot" : recoveryOf === undefined ? assignment.operationKind : "recover",
      "blixard.vm.generation": assignment.generation,
      "blixard.image.name": assignment.spec.image,
      "blixard.image.digest": assignment.imageDigest,
    },
    startTimeMs,
    ...(recovery === undefined ? options.trace : { parent: recovery.context }),
  });
  let isOpen = true;
  const downForMs = (): number => (recoveryOf?.downForMs ?? 0) + clock.monotonicMs() - beganAtMs;

  function end(timeMs: number, error?: unknown): void {
    isOpen = false;
    if (error !== undefined) {
      start.setError(error);
      recovery?.setError(error);
    }
    start.end(timeMs);
    recovery?.end(timeMs);
    if (recoveryOf === undefined) return;
    metrics.bind(vmOperationActive, { "blixard.vm.operation": "recover" }).add(-1);
    metrics
      .bind(vmOperationDuration, { "blixard.vm.operation": "recover", ...errorType(error) })
      .record(downForMs() / 1000, start.context);
  }

  return {
    context: start.context,
    get isOpen() {
      return isOpen;
    },
    launched(machine) {
      const process = { "blixard.vm.instance_id": machine.instanceId, "process.pid": machine.pid };
      start.setAttributes(process);
      recovery?.setAttributes(process);
    },
    ready({ source, boot, timeMs }) {
      if (!isOpen) return;
      start.setAttributes({ "blixard.vm.readiness": source, "blixard.vm.state": "running" });
      if (boot !== undefined) recordGuestBoot(options, start.context, source, boot);
      end(timeMs);
      if (recoveryOf !== undefined) vmTelemetry.recovered(recoveryOf.exit, source, downForMs(), start.context);
    },
    exited({ cause, timeMs }, boot) {
      if (!isOpen) return;
      if (boot !== undefined) recordGuestBoot(options, start.context, undefined, boot);
      // A short program, such as that of a job, can succeed before its guest reports that it is ready.
      if (cause === "completed" && assignment.spec.restartPolicy !== "always") end(timeMs);
      else end(timeMs, new BlixardError("VM_FAILED", `the guest ended before it was ready: ${cause}`));
    },
    failed(error, timeMs) {
      if (isOpen) end(timeMs, error);
    },
  };
}

/** The waits begin with the end of the last guest, with the placement, or with the request to start. */
function planWaitsBefore(options: BootAttemptOptions, recovery: TraceContext | undefined) {
  const { assignment: vm, ended, trace, startTimeMs: endTimeMs, volumeWaitTimeMs = endTimeMs } = options;
  if (ended !== undefined)
    return [planWaitSpan({ vm, reason: "restart_delay", parent: recovery, startTimeMs: ended.exit.timeMs, endTimeMs })];
  const parent = trace.parent ?? undefined;
  const assignedTimeMs = vm.placedTimeMs ?? (vm.operationKind === "start" ? vm.operationTimeMs : endTimeMs);
  return [
    planWaitSpan({ vm, reason: "node", parent, startTimeMs: assignedTimeMs, endTimeMs: volumeWaitTimeMs }),
    planWaitSpan({ vm, reason: "volume", parent, startTimeMs: volumeWaitTimeMs, endTimeMs }),
  ];
}

/** Starts when the guest ended, so that the span includes the delay before the next start. */
function startRecovery(options: BootAttemptOptions, exit: VmExit): ManualSpan {
  const { assignment, restarts, startTimeMs, trace } = options;
  const { vmTelemetry, capabilities } = options.environment;
  vmTelemetry.telemetry.metrics.bind(vmOperationActive, { "blixard.vm.operation": "recover" }).add(1);
  return vmTelemetry.telemetry.tracing.startSpan(vmRecover, {
    attributes: {
      ...vmTelemetry.identify(assignment),
      ...runtimeAttributes(capabilities),
      "blixard.vm.generation": assignment.generation,
      "blixard.vm.exit_cause": exit.cause,
      "blixard.vm.restart_count": restarts,
      "blixard.vm.restart_policy": assignment.spec.restartPolicy,
      "blixard.vm.restart_delay": Math.max(0, startTimeMs - exit.timeMs) / 1000,
      "blixard.image.digest": assignment.imageDigest,
    },
    startTimeMs: Math.min(exit.timeMs, startTimeMs),
    ...trace,
  });
}

/** @param source undefined: the guest was never ready */
function recordGuestBoot(
  options: BootAttemptOptions,
  parent: TraceContext,
  source: ReadinessSource | undefined,
  boot: GuestBoot,
): void {
  const { assignment } = options;
  const { vmTelemetry, capabilities } = options.environment;
  const { tracing } = vmTelemetry.telemetry;
  const timeline = source === undefined ? planUnreadyTimeline(boot) : planBootTimeline(boot);
  const guest = { vmId: assignment.vmId, vmName: assignment.vmName, project: assignment.project };
  const bootId = { "blixard.guest.boot_id": boot.bootId };
  const context = tracing.recordSpan(guestBoot, {
    attributes: {
      ...vmTelemetry.identify(assignment),
      ...runtimeAttributes(capabilities),
      ...bootId,
      "blixard.vm.readiness": source,
      "blixard.guest.uptime": boot.uptimeSeconds,
      "blixard.guest.clock_offset": timeline.clockOffsetSeconds,
      ...(boot.replacedBootMs === undefined ? {} : { "blixard.guest.replaced_boot": boot.replacedBootMs / 1000 }),
    },
    parent,
    startTimeMs: timeline.startTimeMs,
    endTimeMs: timeline.endTimeMs,
    guest,
  });
  for (const { part, mark, startTimeMs, endTimeMs } of timeline.parts) {
    const { descriptor, phase } = signalsOf(part);
    tracing.recordSpan(descriptor, {
      attributes: {
        ...vmAttributes(assignment),
        ...bootId,
        "blixard.guest.mark": mark,
      },
      parent: context,
      startTimeMs,
      endTimeMs,
      guest,
    });
    vmTelemetry.phase(phase, endTimeMs - startTimeMs, undefined, context);
  }
}

function signalsOf(part: BootPart["part"]) {
  switch (part) {
    case "kernel":
      return { descriptor: guestKernel, phase: "kernel_boot" } as const;
    case "init":
      return { descriptor: guestInit, phase: "guest_init" } as const;
    case "ready":
      return { descriptor: guestReady, phase: "guest_ready" } as const;
  }
}

function runtimeAttributes({ driver, accelerator, machineType }: RuntimeCapabilities) {
  return {
    "blixard.runtime.driver": driver,
    "blixard.runtime.accelerator": accelerator,
    "blixard.runtime.machine_type": machineType,
  } as const;
}
