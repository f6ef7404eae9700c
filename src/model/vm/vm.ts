/**
 * A virtual machine: the desired state (`VmIntent`), the scheduler's decision (`vm-placement.ts`), the task of the
 * node (`VmAssignment`), and the observed state (`VmStatus`). Plain values. The messages are in proto/ and are converted
 * by the store and the API.
 */
import type { LastWriter, ValueSources } from "../applied.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmLiveness } from "../liveness/liveness.ts";
import type { TrashExpiry, DiskSet } from "#disks/rules/disk-set.ts";
import type { VolumeReport, WantedVolume } from "./vm-disk.ts";
import type { VmExit, VmExitCause } from "./vm-exit.ts";
import type { VmSpecValues } from "./vm-fields.ts";
import type { PublishedPort } from "./vm-network.ts";
import type { CopyLimits, VmDiskCopy, VmMigration, VmPlacement } from "./vm-placement.ts";
import type { SecretVersions } from "../secret/vm-secrets.ts";
import type { GuestRuntime } from "../runtime-version.ts";
import type { ProgramChange, ProgramControl, ProgramRestart } from "../program-restart.ts";

export const vmStates = [
  "pending",
  "scheduled",
  "preparing",
  "starting",
  "running",
  "stopping",
  "stopped",
  "paused",
  "migrating",
  "failed",
  "lost",
] as const;
export type VmState = (typeof vmStates)[number];

export type DesiredVmState = "running" | "stopped" | "paused" | "deleted";
export type RestartPolicy = VmSpecValues["restartPolicy"];
export type NodeLossPolicy = "restart" | "hold";

/** Complete and validated. `vm-fields.ts` declares its fields. */
export type VmSpec = VmSpecValues & {
  readonly onNodeLoss: NodeLossPolicy;
  readonly rootDisk: "persistent" | "ephemeral";
};

export const vmOperationKinds = [
  "create",
  /** An orphan has this in place of `create`. */
  "adopt",
  "start",
  "stop",
  "restart",
  "pause",
  "resume",
  "suspend",
  /** The only one that leaves the desired state as it is. */
  "update",
  "delete",
] as const;
export type VmOperationKind = (typeof vmOperationKinds)[number];

export interface VmOperation {
  readonly operationId: string;
  readonly kind: VmOperationKind;
  /** Context of the span that accepted the call. */
  readonly trace: TraceContext | undefined;
  readonly timeMs: number;
  /** Names the caller as the audit log does. It is empty if the request had no caller. */
  readonly caller: string;
  /** A restart has only these effects, and needs no boot. */
  readonly programs?: ProgramChange | undefined;
}

export interface SnapshotEvent {
  /** `create`, `restore` or `delete`. */
  readonly kind: string;
  readonly name: string;
  readonly timeMs: number;
}

/** An update can change these settings. */
export interface VmSettings {
  readonly spec: VmSpec;
  readonly imageDigest: string;
  /** `spec.image` names a shared image, not one of the VM's project. */
  readonly isImageShared: boolean;
  /** Size of the VM's copy of the image's disk. 0 if there is none. */
  readonly imageDiskBytes: number;
  /** The image declares folders with `VOLUME`, which move to the next root disk. */
  readonly hasImageVolumes?: boolean | undefined;
  /** The user has not chosen `spec.onNodeLoss`, so it follows changes of the disks. */
  readonly isNodeLossDefault: boolean;
  /**
   * A user last asked for a new root disk at this time. A node replaces only older ones. It is not a counter, so that
   * it also grows after the store was restored. Absent: never.
   */
  readonly rootResetTimeMs?: number | undefined;
  /** The main program has got its image without a boot, so the root disk still lies on this other one. */
  readonly rootImage?: RootImage | undefined;
  /** The guest gets these values of the secrets in `spec`. It is absent if there are none. */
  readonly secretVersions?: SecretVersions | undefined;
}

export interface RootImage {
  readonly name: string;
  readonly digest: string;
  readonly isShared: boolean;
}

/** The leader has created a VM for this object, and deletes it when the object no longer needs it. */
export interface VmOwner {
  /** The name of a kind: `group` or `job`. */
  readonly kind: string;
  readonly id: string;
  readonly name: string;
  /** The version of the group, or the number of the job's run. */
  readonly version: number;
  /** The VM may still run when its group replaces it. See `guest-rule.ts`. */
  readonly mayOverlap?: boolean | undefined;
  /** See `ready-patience.ts`. */
  readonly mustPassCheck?: boolean | undefined;
}

/** A user has started a single VM with other settings. A release that has succeeded leaves nothing. */
export interface VmRelease {
  /**
   * In `waiting`, an apply has stopped the VM, and has yet to start it. After `undone`, the VM has its earlier settings
   * again. After `failed`, it has kept the new ones.
   */
  readonly state: "waiting" | "proving" | "undone" | "failed";
  /** It has its state since this time. */
  readonly timeMs: number;
  /** Says why it has failed, or why it has not proved itself in the usual time. */
  readonly reason: string;
  /** Names the kind of failure for programs, such as "member_exited". */
  readonly fault?: string | undefined;
  /** The guest before ran in this period. The requests of the new one are compared with its requests. */
  readonly predecessor?: { readonly startTimeMs: number; readonly endTimeMs: number } | undefined;
  /** The VM has served with these. They are kept only while the new ones prove themselves. */
  readonly earlier?: VmSettings | undefined;
  /** The programs of `earlier` had these revisions, at this restart generation. */
  readonly earlierPrograms?: ProgramControl | undefined;
  /** `earlier` names this fixed address. */
  readonly earlierAddress?: VmIntent["networkAddress"];
  /** The guest's last failure before the release has this time. The clocks of two nodes could not tell that. */
  readonly oldFailureTimeMs?: number | undefined;
  /** The VM served without passing their checks, as a replica does in a service for the primary. */
  readonly ignoredServiceIds: readonly string[];
  /** See `ready-patience.ts`. */
  readonly mustPassCheck?: boolean | undefined;
  /** Its program has completed with the earlier settings, so running for a while proves nothing. */
  readonly mustComplete?: boolean | undefined;
}

/** See `former-network.ts`. */
export interface FormerNetwork {
  readonly network: VmSpec["network"];
  readonly address?: VmIntent["networkAddress"];
  /** The guests from this one on no longer have them. */
  readonly restartGeneration: number;
}

/** vms/<id>. */
export interface VmIntent extends VmSettings {
  readonly id: string;
  readonly project: string;
  readonly name: string;
  readonly desiredState: DesiredVmState;
  readonly generation: number;
  readonly restartGeneration: number;
  readonly force: boolean;
  readonly createTimeMs: number;
  readonly origin: TraceContext | undefined;
  /** Newest first, at most `MAXIMUM_OPERATIONS`. The creation is always kept. */
  readonly operations: readonly VmOperation[];
  readonly createOperationId: string;
  /** The VM has this address in the private network of `spec`. */
  readonly networkAddress?: { readonly networkId: string; readonly address: string } | undefined;
  /** `pending` names this fixed address. The VM holds it already, so that its restart cannot fail. */
  readonly pendingAddress?: VmIntent["networkAddress"];
  readonly formerNetwork?: FormerNetwork | undefined;
  /** The guest has started with the other settings. These replace them when a user starts or restarts the VM. */
  readonly pending?: VmSettings | undefined;
  readonly release?: VmRelease | undefined;
  readonly programControl?: ProgramControl | undefined;
  /** Its last release has succeeded at this time. */
  readonly provedTimeMs?: number | undefined;
  /**
   * `requested`: the last request was to suspend it. `earlier`: it was only started or stopped since. A start can fail, so
   * only its node knows whether the memory is still saved.
   */
  readonly suspension?: "requested" | "earlier" | undefined;
  /** Number of changes of its settings, which do not count for `generation`. Absent: none. */
  readonly updateCount?: number | undefined;
  /** These are the volumes that `spec.volumes` names. */
  readonly volumes?: readonly WantedVolume[] | undefined;
  /** It is deleted, and has given up its name, address and image. The record remains for its disk sets. */
  readonly isDeletionComplete?: boolean | undefined;
  /** A user has deleted it, and its disks stay in the trash for this long. */
  readonly expiry?: TrashExpiry | undefined;
  /** Its project had this ID when it was deleted. A later project with the same name must not get its disks. */
  readonly trashProjectId?: string | undefined;
  /** It got its lifetime, or lost its protection, at this time. Undefined: it has had the lifetime since its creation. */
  readonly lifetimeSetTimeMs?: number | undefined;
  /** Its secrets had these IDs then. Later ones with the same names may not open its data. */
  readonly trashSecretIds?: Readonly<Record<string, string>> | undefined;
  /** The set of the `blixard apply` that created it. */
  readonly appliedFrom?: string | undefined;
  readonly valueSources?: ValueSources | undefined;
  /** Absent: it has had no update since its creation. See `lastWriterOfVm`. */
  readonly lastWriter?: LastWriter | undefined;
  /**
   * The job that has created it from a backup, until its disks are complete. Meanwhile, users can only delete it. A VM
   * that tests a backup keeps this. The leader deletes every VM whose job has ended.
   */
  readonly restoreJobId?: string | undefined;
  readonly owner?: VmOwner | undefined;
}
export const MAXIMUM_OPERATIONS = 16;

/** One of several programs has failed, and its guest starts it again by itself. */
export interface ProgramFailure {
  /** This is a clause such as "worker ended with exit code 1". */
  readonly message: string;
  readonly timeMs: number;
}

/** The guest has ended, and its restart policy leaves it down. No node starts it again for this generation. */
export interface VmCompletion {
  readonly generation: number;
  readonly cause: VmExitCause;
}

/** assign/<node>/<vm>. See `vm-assignments.ts`. */
export interface VmAssignment extends VmRequest, NodePart {}

/**
 * - `primary`: the node runs the guest.
 * - `copy`: it stores the copy of the disks.
 * - `receiver`: the guest is moving to it, and must not run there yet.
 * - `former`: it ends the guest, and has nothing to do but to keep or delete its disk sets.
 */
export type NodeRole = "primary" | "copy" | "receiver" | "former";

/** One node needs this part of a VM's placement. */
export interface NodePart {
  readonly role: NodeRole;
  /** The VM has this epoch, or gets it if it continues on this node. Older ones are outdated. */
  readonly epoch: number;
  readonly migration?: VmMigration | undefined;
  /** The node of the next copy finds that one here. */
  readonly diskCopy?: VmDiskCopy | undefined;
  /** Only the VM's own node gets it. */
  readonly nextDiskCopy?: VmDiskCopy | undefined;
  readonly diskSets: readonly DiskSet[];
  /** Only a node to which the VM's node sends disks gets them, and only if the store knows them. */
  readonly copyLimits?: CopyLimits | undefined;
  /** The store may have forgotten disks that the VM got before this time. */
  readonly recoveryTimeMs?: number | undefined;
}

/** Nodes get this form of a user's last request. Its spec is the effective one (`vm-volumes.ts`). */
export interface VmRequest {
  readonly vmId: string;
  readonly project: string;
  /** The VM's log outlives the VM, and a later project with the same name must not read it. */
  readonly projectId?: string | undefined;
  readonly vmName: string;
  readonly owner?: VmOwner | undefined;
  readonly spec: VmSpec;
  readonly desiredState: DesiredVmState;
  readonly generation: number;
  readonly restartGeneration: number;
  readonly force: boolean;
  /** Context of the span that caused this version. */
  readonly cause: TraceContext | undefined;
  /** Context of the request that has changed its limits or volumes since then. */
  readonly updateCause?: TraceContext | undefined;
  /** Trace context of the VM's creation, for links. */
  readonly origin: TraceContext | undefined;
  readonly operationId: string;
  readonly operationKind: VmOperationKind;
  readonly operationTimeMs: number;
  readonly imageDigest: string;
  readonly isImageShared?: boolean | undefined;
  readonly imageDiskBytes: number;
  readonly rootResetTimeMs?: number | undefined;
  readonly rootImage?: RootImage | undefined;
  readonly programControl?: ProgramControl | undefined;
  readonly secretVersions?: SecretVersions | undefined;
  /** The VM may return to its earlier settings, so the node keeps the root disk that it had with them. */
  readonly keepsPreviousRoot?: boolean | undefined;
  /** A restart before this request may not have happened, so the VM must still give up its saved memory. */
  readonly owesRestart?: boolean | undefined;
  /** See `ready-patience.ts`. */
  readonly mustPassCheck?: boolean | undefined;
  /** The guest has come to this node by this migration, and was halted for it at this time. */
  readonly arrival?: { readonly migration: VmMigration; readonly haltTimeMs: number } | undefined;
  /** The best processor that all suitable nodes can run, for a VM that names none. Absent: the node chooses. */
  readonly commonCpu?: string | undefined;
  /** See `ClusterAddressBits` for both. */
  readonly commonAddressBits?: number | undefined;
  readonly soleAddressBits?: number | undefined;
  /** The VM has completed this generation before it came to the node. */
  readonly completion?: VmCompletion | undefined;
  /** The scheduler chose the node at this time. The assignments of later operations lack it. */
  readonly placedTimeMs?: number | undefined;
}

/**
 * These sources show that a guest is ready, the most certain first: a port that the user named, Blixard's agent, that
 * agent after it has given up a ready command, its SSH server, the QEMU guest agent, or only the hypervisor that runs it.
 */
export const readinessSources = ["port", "guest", "unchecked", "ssh", "qemu_agent", "hypervisor"] as const;
export type ReadinessSource = (typeof readinessSources)[number];

/** Reason of a stopped VM whose node has its memory. */
export const SUSPENDED = "suspended";
/** A VM has this reason if a user has paused it. */
export const PAUSED = "pause_requested";
/** The reason of a VM that finishes its requests before it is stopped, suspended or paused, or its host shuts down. */
export const DRAINING = "draining";
/** The reason of a starting VM whose message says why it is not ready. */
export const CHECK_FAILS = "check_fails";
/** The same after the boot timeout, if the check is that of its image. The guest keeps running. */
export const UNHEALTHY = "unhealthy";

/** A VM that leaves a drive which has failed has this reason when its guest has ended. Its files may never be removed. */
export const GUEST_GONE = "guest_gone";
/** A frozen guest keeps its state, and has this warning. The leader knows it by these words, also from older nodes. */
export const FROZEN_WARNING =
  "the guest is frozen until its node knows that no other node takes it over; check the node of its copy, and the servers";

/** status/<node>/<vm>. For VMs without a node, readers create it. */
export interface VmStatus {
  readonly vmId: string;
  readonly nodeId: string | undefined;
  /** Epoch of the reported placement. 0: none (an orphan). */
  readonly epoch: number;
  readonly state: VmState;
  /** Machine-readable, for example "guest_ready", "insufficient_memory" or "guest_panicked". */
  readonly reason: string;
  readonly message: string;
  readonly stateTimeMs: number;
  readonly observedGeneration: number;
  readonly observedRestartGeneration: number;
  /** Number of automatic restarts after unexpected exits. */
  readonly restarts: number;
  readonly reboots: number;
  /** A guest has started on the node, so the VM's disks must exist there. */
  readonly hasDisks: boolean;
  /** The guest was suspended on the node, and has not continued yet. It stays true after a start that failed. */
  readonly hasSavedMemory: boolean;
  readonly driver: RuntimeDriver | undefined;
  readonly accelerator: Accelerator | undefined;
  /** Absent while no guest runs. */
  readonly machine?: GuestMachine | undefined;
  /** These problems do not keep the guest from running. The field is absent if there are none. */
  readonly warnings?: readonly string[] | undefined;
  /** This one of the warnings ends when the limits change. */
  readonly cpuLimitWarning?: string | undefined;
  /** These are the last failures since the present guest was ready. The newest comes first. */
  readonly programFailures?: readonly ProgramFailure[] | undefined;
  /** The programs of its guest can be restarted and replaced without a boot. */
  readonly acceptsPlans?: boolean | undefined;
  /** It is absent if no program was restarted since the guest has booted or moved. */
  readonly programRestart?: ProgramRestart | undefined;
  /** The guest was halted for this long when it migrated to this node. */
  readonly migrationPauseMs?: number | undefined;
  readonly readiness: ReadinessSource | undefined;
  readonly startTimeMs: number | undefined;
  readonly publishedPorts: readonly PublishedPort[];
  readonly lastExit: VmExit | undefined;
  /** Earlier exits, newest first. Added by the store. */
  readonly earlierExits?: readonly VmExit[];
  readonly completion?: VmCompletion | undefined;
  readonly nextRestartTimeMs: number | undefined;
  readonly errorCode: string | undefined;
  /** Names of the snapshots of its disks, oldest first. */
  readonly snapshots: readonly string[];
  /** The last changes of its snapshots, oldest first. */
  readonly snapshotEvents?: readonly SnapshotEvent[] | undefined;
  readonly volumes?: readonly VolumeReport[] | undefined;
  /** These are the checks of the services that select the VM. */
  readonly checks?: readonly VmCheck[] | undefined;
  /** It is absent unless a guest with a liveness check runs. */
  readonly liveness?: VmLiveness | undefined;
  /** The VM has left the node, which has nothing of it but its disk sets. */
  readonly removed: boolean;
  /** The set that the node uses for its role is left out. */
  readonly diskSets?: readonly DiskSetReport[] | undefined;
  /** Set if the cluster has no record of the VM: the node's own description of it. */
  readonly orphan?: KeptVm;
}

/** A node describes a disk set as it finds it. */
export interface DiskSetReport {
  readonly id: string;
  /** An active set is in the VM's directory, and an idle one is beside it. Only the assignment names a missing one. */
  readonly state: "active" | "idle" | "missing";
  /** A guest was started on it. Otherwise it is a copy, which may be incomplete. */
  readonly hasRun: boolean;
}

export type VmCounts = Pick<VmStatus, "restarts" | "reboots">;

/** A running guest was given this virtual hardware, and keeps it until it boots again. */
export interface GuestMachine {
  readonly machineType: "q35" | "microvm";
  /** Major and minor version of the hypervisor that it booted on. */
  readonly hypervisorVersion: string;
  /** See `processor.ts`. */
  readonly cpu: string;
  /** See `address-width.ts`. */
  readonly addressBits?: number | undefined;
  /** Absent: it has booted the kernel of its image. */
  readonly runtime?: GuestRuntime | undefined;
}

/** The result of a service's health check. */
export interface VmCheck {
  readonly serviceId: string;
  readonly serviceName: string;
  readonly isPassing: boolean;
  /** Explains why the check fails, for example "connection refused" or "status 503". */
  readonly message: string;
  /** It fails because the VM does not answer in time. */
  readonly timedOut?: boolean;
  /** It has passed or failed since this time. */
  readonly timeMs: number;
}

/** Description of a VM from the node's files. */
export interface KeptVm {
  /** Undefined if the description beside the disks is missing or damaged. */
  readonly description: VmDescription | undefined;
  /** Space that its disks take. */
  readonly diskBytes: number;
}

/** Everything that is needed to identify a VM and to create its record again without the store. */
export interface VmDescription {
  readonly project: string;
  readonly vmName: string;
  readonly spec: VmSpec;
  /** The root disk lies on this image. */
  readonly imageDigest: string;
  /** The main program runs from this other one. */
  readonly mainImageDigest?: string | undefined;
  readonly rootResetTimeMs?: number | undefined;
}

export type RuntimeDriver = "qemu" | "simulated";
export type Accelerator = "kvm" | "tcg" | "none";

/** All information about one VM, combined by readers. */
export interface Vm {
  readonly intent: VmIntent;
  readonly placement: VmPlacement | undefined;
  readonly status: VmStatus;
}
