/**
 * The state of one VM on a node, as a value, and how its assignment changes it. The changes by its machine are in
 * `machine-observation.ts`, `guest-end.ts`, `migration-observation.ts` and `copy-observation.ts`. Pure.
 *
 * A VM on a node either has a machine (booting, ready, paused or blocked) or has none: it waits for its next start, or
 * it stays stopped. `settledGeneration` is the last generation whose operation is complete. Work for a newer generation
 * belongs to the trace of its operation; other work has its own traces.
 *
 * `…TimeMs` are Unix times for display. `…AtMs` and `…UntilMs` are monotonic times, so changes of the wall clock do not
 * affect delays.
 */
import type { BlixardError } from "#base/errors.ts";
import type { DiskSet } from "#disks/rules/disk-set.ts";
import type { SavedMachine } from "#model/image/image.ts";
import type { VolumeReport } from "#model/vm/vm-disk.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import type { VmLimits } from "#model/vm/vm-limits.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import { transition } from "#model/vm/vm-transitions.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VolumeDisk } from "#disks/rules/vm-volumes.ts";
import {
  type DiskSetReport,
  type ProgramFailure,
  type ReadinessSource,
  SUSPENDED,
  type VmAssignment,
  type VmCompletion,
  type VmState,
  type SnapshotEvent,
} from "#model/vm/vm.ts";
import type { VmLiveness } from "#model/liveness/liveness.ts";
import type { ProgramRestart } from "#model/program-restart.ts";

export interface MachineObservation {
  readonly instanceId: string;
  /**
   * `blocked`: the host cannot write to one of its disks. The guest continues when this is possible again.
   * `arriving`: another node sends its guest, which must not run here yet.
   */
  readonly phase: "booting" | "ready" | "paused" | "blocked" | "arriving";
  /** Its guest comes, or has come, by this migration. */
  readonly arrivesBy?: VmMigration | undefined;
  /** Another node has received its guest. */
  readonly isSent?: boolean | undefined;
  readonly startTimeMs: number;
  readonly readyAtMs: number | undefined;
  readonly bootTimeoutMs: number;
  readonly bootUntilMs: number;
  /** Its lease has ended. It keeps its phase. */
  readonly isFrozen?: boolean;
  /** Undefined: this daemon has not applied them yet. */
  readonly limits?: VmLimits | undefined;
  /** The root disks that the VM had before are deleted. */
  readonly hasOnlyOneRoot?: boolean | undefined;
  readonly readiness: ReadinessSource | undefined;
  readonly publishedPorts: readonly PublishedPort[];
  readonly hardware?: SavedMachine | undefined;
  readonly liveness?: VmLiveness | undefined;
  /** These problems do not keep the guest from running. */
  readonly warnings?: readonly string[] | undefined;
  /** This one of the warnings ends when the limits change. */
  readonly cpuLimitWarning?: string | undefined;
  readonly programFailures?: readonly ProgramFailure[] | undefined;
  /** The guest takes a new plan for its programs. That ends when it has failed to follow one. */
  readonly acceptsPlans?: boolean | undefined;
  readonly programRestart?: ProgramRestart | undefined;
  /** It is absent when the node has nothing more to find out about that restart. */
  readonly programWatch?: ProgramWatch | undefined;
  /** The guest could not follow the plan of this restart, and the leader is about to take that one back. */
  readonly refusedRestartGeneration?: number | undefined;
}

export interface ProgramWatch {
  readonly checkAtMs: number;
  readonly holdUntilMs: number;
  /** These services used the VM before, so requests wait until it passes their checks again. */
  readonly serviceIds: readonly string[];
}

/** The runtime supplies these fields of a machine. */
export type NewMachine = Pick<MachineObservation, "instanceId" | "startTimeMs" | "publishedPorts" | "hardware">;

/** Explains why the VM has no machine although it should run. */
export type Rest =
  /** The node restarts it automatically. */
  | {
      readonly kind: "waiting";
      readonly untilMs: number;
      /** This is the same moment as a Unix time. */
      readonly startTimeMs: number;
      readonly endedAtMs: number;
      readonly exit: VmExit;
      readonly generation: number;
    }
  /** It stays stopped until a user starts it. */
  | { readonly kind: "ended"; readonly generation: number };

export interface FollowedVolumes {
  readonly reports: readonly VolumeReport[];
  /** The VM had this machine then. */
  readonly instanceId: string | undefined;
  readonly failures: number;
  /** Disks whose reports have a problem are tried again at this time. */
  readonly retryAtMs: number | undefined;
}

export interface VmObservation {
  readonly state: VmState;
  readonly reason: string;
  readonly message: string;
  readonly stateTimeMs: number;
  readonly observedGeneration: number;
  readonly observedRestartGeneration: number;
  readonly settledGeneration: number;
  readonly restarts: number;
  readonly reboots: number;
  /** Number of exits without a healthy period in between. */
  readonly consecutiveEnds: number;
  /** This many of those exits were reboots. */
  readonly consecutiveReboots: number;
  /** A guest has started here, so the VM's disks must exist. */
  readonly hasDisks: boolean;
  /** The guest was suspended here, and has not continued yet. It stays true after a start that failed. */
  readonly hasSavedMemory: boolean;
  readonly machine: MachineObservation | undefined;
  readonly rest: Rest | undefined;
  /** It is still reported when the VM has left the node, because its next node must know it. */
  readonly completion?: VmCompletion | undefined;
  readonly lastExit: VmExit | undefined;
  readonly errorCode: string | undefined;
  /** Names of the snapshots of its disks, oldest first. */
  readonly snapshots: readonly string[];
  readonly snapshotEvents?: readonly SnapshotEvent[] | undefined;
  /** The last step failed and changed nothing. It is repeated at this time. */
  readonly retryAtMs: number | undefined;
  readonly failedSteps: number;
  /** Another node is ready to send the guest. */
  readonly isOffered: boolean;
  /** Epoch of the last migration that failed. The assignment may still contain it for a moment. */
  readonly failedMigration: number;
  /** The guest was halted for this long when it migrated to this node. */
  readonly migrationPauseMs?: number | undefined;
  /** The disks are a copy of those on another node, and are checked again at this time. Undefined: they are not ready. */
  readonly copyCheckAtMs: number | undefined;
  /** The copy was last prepared for these volumes. */
  readonly copiedVolumes?: readonly VolumeDisk[];
  /** The last time that the node followed the volumes of its assignment. Undefined: this daemon has not done so. */
  readonly volumes?: FollowedVolumes | undefined;
  readonly diskSets: readonly DiskSetReport[];
  /** The node has done what these records of its assignment ask for. */
  readonly followedDiskSets: readonly DiskSet[];
  readonly removed: boolean;
}

export function newObservation(nowMs: number): VmObservation {
  return {
    state: "scheduled",
    reason: "assigned",
    message: "waiting for the node to start it",
    stateTimeMs: nowMs,
    observedGeneration: 0,
    observedRestartGeneration: 0,
    settledGeneration: 0,
    restarts: 0,
    reboots: 0,
    consecutiveEnds: 0,
    consecutiveReboots: 0,
    hasDisks: false,
    hasSavedMemory: false,
    machine: undefined,
    rest: undefined,
    lastExit: undefined,
    errorCode: undefined,
    snapshots: [],
    retryAtMs: undefined,
    failedSteps: 0,
    isOffered: false,
    failedMigration: 0,
    copyCheckAtMs: undefined,
    diskSets: [],
    followedDiskSets: [],
    removed: false,
  };
}

/** Changes the state and its reason. @throws BlixardError VM_TRANSITION_ILLEGAL, by the table in the model */
export function enterState(
  observed: VmObservation,
  state: VmState,
  reason: string,
  message: string,
  nowMs: number,
): VmObservation {
  if (observed.state === state && observed.reason === reason && observed.message === message) return observed;
  return { ...observed, state: transition(observed.state, state), reason, message, stateTimeMs: nowMs };
}

/** The node begins to act on the assignment. */
export function acknowledge(observed: VmObservation, assignment: VmAssignment): VmObservation {
  if (observed.observedGeneration === assignment.generation) return observed;
  return { ...observed, observedGeneration: assignment.generation, retryAtMs: undefined, failedSteps: 0 };
}

/**
 * The store was recovered without the last requests. New requests get their generations again, and the assignment may be
 * such a request already.
 */
export function requestsLost(observed: VmObservation, assignment: VmAssignment, known: VmAssignment): VmObservation {
  const laterMs = assignment.operationTimeMs - known.operationTimeMs;
  const isNew = laterMs > 0 || (laterMs < 0 && assignment.generation >= known.generation);
  const generation = assignment.generation - Number(isNew);
  const restartGeneration = assignment.restartGeneration - Number(isNew && assignment.operationKind === "restart");
  const { rest, completion } = observed;
  return {
    ...observed,
    observedGeneration: Math.min(observed.observedGeneration, generation),
    observedRestartGeneration: Math.min(observed.observedRestartGeneration, restartGeneration),
    settledGeneration: Math.min(observed.settledGeneration, generation),
    rest: rest !== undefined && rest.generation > generation ? undefined : rest,
    completion: completion !== undefined && completion.generation > generation ? undefined : completion,
  };
}

/** The VM has no machine and needs none. @param isSuspended its memory is saved */
export function restStopped(
  observed: VmObservation,
  assignment: VmAssignment,
  isSuspended: boolean,
  nowMs: number,
): VmObservation {
  const [reason, message] = isSuspended
    ? [SUSPENDED, "its memory is saved; it continues from there when it starts"]
    : ["stop_requested", "stopped on request"];
  return {
    ...enterState(acknowledge(observed, assignment), "stopped", reason, message, nowMs),
    hasSavedMemory: isSuspended,
    rest: { kind: "ended", generation: assignment.generation },
    errorCode: undefined,
  };
}

/** The VM has reached its assigned state. */
export function settle(observed: VmObservation, assignment: VmAssignment): VmObservation {
  const acknowledged = acknowledge(observed, assignment);
  return {
    ...acknowledged,
    settledGeneration: Math.max(acknowledged.settledGeneration, assignment.generation),
    errorCode: acknowledged.state === "failed" ? acknowledged.errorCode : undefined,
  };
}

export function awaitsSecrets(observed: VmObservation, { message, hint }: BlixardError, nowMs: number): VmObservation {
  const why = hint === undefined ? message : `${message}. ${hint}`;
  return enterState(observed, "preparing", "waiting_for_secrets", `it waits for its secrets: ${why}`, nowMs);
}

/** A step failed and changed nothing. */
export function stepFailed(observed: VmObservation, errorCode: string, retryAtMs: number): VmObservation {
  return { ...observed, errorCode, retryAtMs, failedSteps: observed.failedSteps + 1 };
}

const ORPHANED = "orphaned";

/** The control plane has no record of the VM, so earlier requests are no longer valid. */
export function vmKept(observed: VmObservation, nowMs: number): VmObservation {
  return {
    ...observed,
    state: stateOfMachine(observed.machine),
    reason: ORPHANED,
    followedDiskSets: [],
    message: "the cluster has no record of this VM; its node keeps it until a user restores or purges it",
    stateTimeMs: nowMs,
    observedGeneration: 0,
    observedRestartGeneration: 0,
    settledGeneration: 0,
    rest: undefined,
    errorCode: undefined,
    retryAtMs: undefined,
    failedSteps: 0,
  };
}

/** Returns whether the VM is a known orphan whose machine has not changed since. */
export function isKept({ reason, state, machine }: VmObservation): boolean {
  return reason === ORPHANED && state === stateOfMachine(machine);
}

function stateOfMachine(machine: MachineObservation | undefined): VmState {
  return machine === undefined ? "stopped" : stateOfPhase[machine.phase];
}

/** Maps a machine's phase to the VM's state. It does not apply while the machine is being stopped. */
export const stateOfPhase = {
  booting: "starting",
  ready: "running",
  paused: "paused",
  blocked: "paused",
  arriving: "migrating",
} as const satisfies Readonly<Record<MachineObservation["phase"], VmState>>;

export function vmRemoved(observed: VmObservation): VmObservation {
  return {
    ...observed,
    hasDisks: false,
    hasSavedMemory: false,
    snapshots: [],
    machine: undefined,
    rest: undefined,
    migrationPauseMs: undefined,
    removed: true,
  };
}
