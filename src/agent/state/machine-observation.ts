/** Updates the state of a VM with the steps and events of its machine, from its launch to its stop. Pure. */
import { isWithinLast, type Moment } from "#base/clock.ts";
import { PROGRAM_LOOP } from "#model/vm/crash-loop.ts";
import { exitMeanings, isPlannedExit, type VmExit } from "#model/vm/vm-exit.ts";
import { limitsOf, type VmLimits } from "#model/vm/vm-limits.ts";
import { CHECK_FAILS, PAUSED, type ReadinessSource, UNHEALTHY, type VmAssignment } from "#model/vm/vm.ts";
import type { DiskFault, MachineEvent } from "#runtime/runtime.ts";
import type { LaunchWait } from "../node/launch-gate.ts";
import { acknowledge, enterState, type NewMachine, type VmObservation } from "./vm-observation.ts";

export function launchBegan(
  observed: VmObservation,
  assignment: VmAssignment,
  byItself: boolean,
  nowMs: number,
): VmObservation {
  const isReboot = byItself && observed.lastExit?.cause === "reboot";
  const { lastExit } = observed;
  const isPlanned = lastExit !== undefined && (lastExit.routine === true || isPlannedExit(lastExit));
  const [reason, message] = whyLaunched(byItself, lastExit);
  return {
    ...enterState(acknowledge(observed, assignment), "preparing", reason, message, nowMs),
    observedRestartGeneration: assignment.restartGeneration,
    restarts: byItself && !isReboot && !isPlanned ? observed.restarts + 1 : observed.restarts,
    reboots: isReboot ? observed.reboots + 1 : observed.reboots,
    consecutiveEnds: byItself ? observed.consecutiveEnds : 0,
    consecutiveReboots: byItself ? observed.consecutiveReboots : 0,
    rest: undefined,
    completion: undefined,
    errorCode: undefined,
    retryAtMs: undefined,
    failedSteps: 0,
    copyCheckAtMs: undefined,
  };
}

const launchWaitMessages = {
  turn: "it waits for its turn, because the node is still launching other VMs",
  lease: "it waits until a server confirms the heartbeats of its node again",
} as const;

/** Only the message changes, because the reason says why the VM starts. @param began the result of `launchBegan` */
export function launchWaits(observed: VmObservation, wait: LaunchWait, began: VmObservation): VmObservation {
  const message = wait === undefined ? began.message : launchWaitMessages[wait];
  return observed.state !== "preparing" || observed.message === message ? observed : { ...observed, message };
}

function whyLaunched(byItself: boolean, lastExit: VmExit | undefined): readonly [reason: string, message: string] {
  if (!byItself) return ["start_requested", "preparing the image, the disks and the network"];
  const message = lastExit?.cause === "reboot" ? "the guest is rebooting" : "starting again after the guest ended";
  return [lastExit === undefined ? "recovering" : exitMeanings[lastExit.cause].reason, message];
}

export function machineLaunched(
  observed: VmObservation,
  { instanceId, startTimeMs, publishedPorts, hardware }: NewMachine,
  bootTimeoutMs: number,
  now: Moment,
): VmObservation {
  return {
    ...enterState(observed, "starting", "guest_booting", "the guest is booting", now.timeMs),
    hasDisks: true,
    machine: {
      instanceId,
      phase: "booting",
      startTimeMs,
      readyAtMs: undefined,
      bootTimeoutMs,
      bootUntilMs: now.monotonicMs + bootTimeoutMs,
      readiness: undefined,
      publishedPorts,
      hardware,
    },
  };
}

/** Events of a machine, except its exit. */
export function machineReported(
  observed: VmObservation,
  event: Exclude<MachineEvent, { kind: "exited" }>,
  now: Moment,
): VmObservation {
  switch (event.kind) {
    case "ready":
      return guestBecameReady(observed, event.source, now);
    case "paused":
      return event.fault === undefined
        ? machinePaused(observed, now.timeMs)
        : machineBlocked(observed, event.fault, now.timeMs);
    case "resumed":
      return machineResumed(observed, now);
    case "frozen":
    case "thawed":
      return machineFroze(observed, event.kind === "frozen", now);
    case "check_failed":
      return checkFailed(observed, event.message);
    case "warned":
      return machineWarned(observed, event.message);
    case "noticed":
      // Until the guest is ready, a program may just be waiting for another one. The guest itself ends if that lasts.
      return event.failure === undefined || observed.machine?.readyAtMs === undefined
        ? machineWarned(observed, event.message)
        : programFailed(observed, event.failure, now.timeMs);
    case "copy_waited":
      return observed;
  }
}

/** A guest that boots gets its whole time again. */
function machineFroze(observed: VmObservation, isFrozen: boolean, now: Moment): VmObservation {
  const { machine } = observed;
  if (machine === undefined) return observed;
  return { ...observed, machine: { ...machine, isFrozen, bootUntilMs: now.monotonicMs + machine.bootTimeoutMs } };
}

function checkFailed(observed: VmObservation, message: string): VmObservation {
  if (observed.state !== "starting" || observed.message === message) return observed;
  return { ...observed, reason: observed.reason === UNHEALTHY ? UNHEALTHY : CHECK_FAILS, message };
}

/** The health check of the image has not passed within the boot timeout. It may still do so. */
export function machineUnhealthy(observed: VmObservation): VmObservation {
  const { machine, state, reason } = observed;
  const waiting = { ...observed, machine: machine && { ...machine, bootUntilMs: Number.POSITIVE_INFINITY } };
  const message = reason === CHECK_FAILS ? observed.message : "the image's health check has not passed";
  return state === "starting" && reason !== UNHEALTHY ? { ...waiting, reason: UNHEALTHY, message } : waiting;
}

/** A guest may be able to cause warnings, and each one is written to the store. */
const MAXIMUM_WARNINGS = 4;

function machineWarned(observed: VmObservation, message: string): VmObservation {
  const { machine } = observed;
  const warnings = machine?.warnings ?? [];
  if (machine === undefined || warnings.includes(message) || warnings.length >= MAXIMUM_WARNINGS) return observed;
  return { ...observed, machine: { ...machine, warnings: [...warnings, message] } };
}

/** A guest can report failures at will, and each one is written to the store. So it gets one full list in this time. */
const PROGRAM_FAILURES_PERIOD_MS = 20_000;

function programFailed(observed: VmObservation, message: string, timeMs: number): VmObservation {
  const { machine } = observed;
  if (machine === undefined) return observed;
  const earlier = machine.programFailures ?? [];
  const oldest = earlier[PROGRAM_LOOP.failures - 1];
  if (oldest !== undefined && isWithinLast(PROGRAM_FAILURES_PERIOD_MS, oldest.timeMs, timeMs)) return observed;
  const programFailures = [{ message, timeMs }, ...earlier].slice(0, PROGRAM_LOOP.failures);
  return { ...observed, machine: { ...machine, programFailures } };
}

const READY = {
  guest: { reason: "guest_ready", message: "the guest reported that it is ready" },
  unchecked: { reason: "check_given_up", message: "the guest runs, although a ready command has not passed" },
  ssh: { reason: "ssh_ready", message: "the guest's ssh server can be reached" },
  qemu_agent: { reason: "qemu_agent_ready", message: "the QEMU guest agent answers" },
  port: { reason: "port_ready", message: "the guest accepts connections on its ready port" },
  hypervisor: {
    reason: "hypervisor_running",
    message: "the hypervisor runs the guest, which does not report whether it is ready",
  },
} as const satisfies Readonly<Record<ReadinessSource, { readonly reason: string; readonly message: string }>>;

export function guestBecameReady(observed: VmObservation, source: ReadinessSource, now: Moment): VmObservation {
  if (observed.machine === undefined) return observed;
  const { reason, message } = READY[source];
  const { phase, readiness, readyAtMs } = observed.machine;
  // It may report before the node knows that it runs.
  if (phase === "arriving") return { ...observed, machine: { ...observed.machine, readiness: source } };
  // The report of a booting guest may arrive after its halt, and is not repeated.
  if (phase !== "booting" && (phase !== "paused" || readyAtMs !== undefined)) {
    // The guest reported after its boot timeout.
    const isLate = phase === "ready" && observed.state === "running" && readiness !== source;
    return isLate ? { ...observed, reason, message, machine: { ...observed.machine, readiness: source } } : observed;
  }
  const ready: VmObservation = {
    ...observed,
    hasSavedMemory: false,
    machine: {
      ...observed.machine,
      phase: phase === "paused" ? phase : "ready",
      readiness: source,
      readyAtMs: now.monotonicMs,
    },
  };
  // If it is being stopped or was paused, its state does not change.
  if (observed.state !== "starting") return ready;
  const running = enterState(ready, "running", reason, message, now.timeMs);
  return { ...running, settledGeneration: Math.max(running.settledGeneration, running.observedGeneration) };
}

export function machinePaused(observed: VmObservation, timeMs: number): VmObservation {
  const { machine } = observed;
  if (machine === undefined || machine.phase === "paused" || machine.phase === "arriving") return observed;
  const paused: VmObservation = {
    ...observed,
    machine: { ...machine, phase: "paused" },
    retryAtMs: undefined,
    failedSteps: 0,
  };
  return observed.state === "starting" || observed.state === "running" || observed.state === "paused"
    ? enterState(paused, "paused", PAUSED, "paused on request", timeMs)
    : paused;
}

/** The host cannot use one of the disks. The hypervisor halts the guest, so that no data is lost. */
export function machineBlocked(observed: VmObservation, fault: DiskFault, timeMs: number): VmObservation {
  const { machine } = observed;
  if (machine === undefined) return observed;
  const blocked: VmObservation = { ...observed, machine: { ...machine, phase: "blocked" } };
  if (observed.state === "stopping") return blocked;
  const what =
    fault.reason === "disk_full"
      ? `the host has no space left for disk ${fault.disk}; the guest continues by itself when there is room`
      : fault.isRead === true
        ? `the host cannot read disk ${fault.disk} (${fault.message}); the guest has got the error, and continues in a moment`
        : `the host cannot write disk ${fault.disk} (${fault.message}); the guest continues by itself when it can`;
  return enterState(blocked, "paused", fault.reason, what, timeMs);
}

export function machineResumed(observed: VmObservation, now: Moment): VmObservation {
  const { machine } = observed;
  if (machine === undefined || (machine.phase !== "paused" && machine.phase !== "blocked")) return observed;
  const isBooting = machine.readyAtMs === undefined;
  const resumed: VmObservation = {
    ...observed,
    machine: {
      ...machine,
      phase: isBooting ? "booting" : "ready",
      bootUntilMs: now.monotonicMs + machine.bootTimeoutMs,
    },
    retryAtMs: undefined,
    failedSteps: 0,
  };
  if (observed.state !== "paused") return resumed;
  return isBooting
    ? enterState(resumed, "starting", "guest_booting", "the guest is booting", now.timeMs)
    : enterState(resumed, "running", "resumed", "resumed", now.timeMs);
}

export type StopPurpose = "stop" | "restart" | "suspend" | "delete";

export function stopBegan(
  observed: VmObservation,
  assignment: VmAssignment,
  purpose: StopPurpose,
  nowMs: number,
): VmObservation {
  const message = {
    stop: "asking the guest to shut down",
    restart: "asking the guest to shut down, to start it again",
    suspend: "its memory is saved, and its hypervisor ends",
    delete: "asking the guest to shut down, to remove the VM",
  }[purpose];
  const stopping = enterState(acknowledge(observed, assignment), "stopping", `${purpose}_requested`, message, nowMs);
  return { ...stopping, hasSavedMemory: purpose === "suspend" };
}

/** The node ended the machine on purpose. */
export function machineStopped(observed: VmObservation, exit: VmExit): VmObservation {
  const lastExit = { ...exit, requested: true };
  return { ...observed, machine: undefined, rest: undefined, lastExit, retryAtMs: undefined, failedSteps: 0 };
}

export function previousRootsDeleted(observed: VmObservation): VmObservation {
  const { machine } = observed;
  return { ...observed, machine: machine && { ...machine, hasOnlyOneRoot: true } };
}

/** @param whyNoCpuLimit undefined: all limits apply */
export function machineLimited(observed: VmObservation, limits: VmLimits, whyNoCpuLimit?: string): VmObservation {
  const { machine, failedSteps } = observed;
  if (machine === undefined) return observed;
  const errorCode = failedSteps > 0 ? undefined : observed.errorCode;
  const others = machine.warnings?.filter((warning) => warning !== machine.cpuLimitWarning);
  const cpuLimitWarning = whyNoCpuLimit === undefined ? undefined : `the CPU limit does not apply: ${whyNoCpuLimit}`;
  const warnings = cpuLimitWarning === undefined ? others : [...(others ?? []), cpuLimitWarning];
  return {
    ...observed,
    machine: { ...machine, limits: limitsOf(limits), warnings, cpuLimitWarning },
    errorCode,
    retryAtMs: undefined,
    failedSteps: 0,
  };
}
