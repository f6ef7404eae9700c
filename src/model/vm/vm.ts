/**
 * A virtual machine: the desired state (`VmIntent`), the scheduler's decision (`VmPlacement`), the task of the node
 * (`VmAssignment`), and the observed state (`VmStatus`). Plain values. The messages are in proto/ and are converted by
 * the store and the API.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { VmSpecValues } from "./vm-fields.ts";
import type { PublishedPort } from "./vm-network.ts";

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
  /** In place of `create`, for an orphan. */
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
  /** Who requested it, as in the audit log. Empty in records of older versions. */
  readonly caller: string;
}

/** What an update can change. */
export interface VmSettings {
  readonly spec: VmSpec;
  readonly imageDigest: string;
  /** `spec.image` names a shared image, not one of the VM's project. */
  readonly isImageShared: boolean;
  /** Size of the VM's copy of the image's disk. 0 if there is none. */
  readonly imageDiskBytes: number;
  /** The user has not chosen `spec.onNodeLoss`, so it follows changes of the disks. */
  readonly isNodeLossDefault: boolean;
  /**
   * When a user last asked for a new root disk. A node replaces only older ones. It is a time and not a counter, so that
   * it also grows after the store was restored. Absent: never.
   */
  readonly rootResetTimeMs?: number | undefined;
  /** What the user has chosen, where volumes have changed `spec` (`vm-volumes.ts`). */
  readonly beforeVolumes?: Pick<VmSpec, "diskCopies" | "onNodeLoss"> | undefined;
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
  /** In the private network of `spec`. */
  readonly networkAddress?: { readonly networkId: string; readonly address: string } | undefined;
  /** The guest has started with the other settings. These replace them when a user starts or restarts the VM. */
  readonly pending?: VmSettings | undefined;
  /** Number of changes of its settings, which do not count for `generation`. Absent: none. */
  readonly updateCount?: number | undefined;
  /** A user has deleted it. Until its volumes are detached, it is only stopped, so it can still start from its copy. */
  readonly isReleasingVolumes?: boolean | undefined;
  /** A user has deleted it, and its disks stay in the trash until then. Absent: they are deleted at once. */
  readonly purgeTimeMs?: number | undefined;
  /** The set of the `blixard apply` that created it. */
  readonly appliedFrom?: string | undefined;
  /** Where the last apply had its secrets from, as in `VmDeclaration`. */
  readonly secretReferences?: Readonly<Record<string, string>> | undefined;
  /**
   * The job that has created it from a backup, until its disks are complete. Meanwhile, users can only delete it. A VM
   * that tests a backup keeps this. The leader deletes every VM whose job has ended.
   */
  readonly restoreJobId?: string | undefined;
}
export const MAXIMUM_OPERATIONS = 16;

/** placements/<id>. */
export interface VmPlacement {
  readonly vmId: string;
  /** Undefined while pending. */
  readonly nodeId: string | undefined;
  readonly refusals: readonly PlacementRefusal[];
  readonly timeMs: number;
  readonly attempts: number;
  /** Increases with every placement on a node. 0 before the first. */
  readonly epoch: number;
  /** The last move to another node. */
  readonly move: VmMove | undefined;
  /** This decision and earlier ones, newest first. */
  readonly history: readonly PlacementEvent[];
  /** Exits of its guest on earlier nodes, newest first. */
  readonly exits: readonly VmExit[];
  /** Restarts and reboots on earlier nodes. Undefined: none. */
  readonly counts?: VmCounts | undefined;
  /** Under way, or called off. See `vm-migration.ts`. */
  readonly migration?: VmMigration | undefined;
  /** On a second node, or ended. See `disk-copy.ts`. */
  readonly diskCopy?: VmDiskCopy | undefined;
  /** Kept until their successor has proved good. See `older-disks.ts`. */
  readonly olderDisks?: readonly OlderDisks[] | undefined;
  /** Of its earlier placements, newest first. A guest has run on disks with other epochs only if the store forgot it. */
  readonly earlierEpochs?: readonly number[] | undefined;
  /** The VM continues from the older disks with this epoch on its node. */
  readonly restoredEpoch?: number | undefined;
  /** A guest has reported that it is ready, so a silent one has not booted. Only for VMs with two disk copies. */
  readonly guestReports?: boolean | undefined;
}

/** All disks of a VM on one node, which get no more writes. */
export interface OlderDisks {
  readonly nodeId: string;
  /** Of the placement or the copy that they belonged to. */
  readonly epoch: number;
  /** They lack what was written after this time. If they are unknown: when they were found. */
  readonly timeMs: number;
  /** Why they get no more writes. */
  readonly reason: string;
  /** The store has no record of them, so only a user deletes them. */
  readonly isUnknown: boolean;
  /** A scrub found that they differ from their successor. Either may be the right one, so only a user deletes them. */
  readonly differs?: boolean | undefined;
}

/** Disks of an earlier life of the VM, as their node finds them. */
export interface SetAsideDisks {
  readonly epoch: number;
  /** A guest was started on them. Otherwise they are a copy, which may be incomplete. */
  readonly hasRun: boolean;
}

export type VmCounts = Pick<VmStatus, "restarts" | "reboots">;

/** A copy of the VM's disks on a second node, which gets every write of the guest. */
export interface VmDiskCopy {
  readonly fromNodeId: string;
  readonly toNodeId: string;
  /** `host:port` of the second node's API. */
  readonly toAddress: string;
  /** Identifies this copy. The VM gets it as its epoch if it starts from the copy. */
  readonly epoch: number;
  readonly state: "copying" | "complete" | "ended";
  /** When it got this state. */
  readonly timeMs: number;
  /** Why it ended. */
  readonly reason: string;
  /** Number of the VM's copies that have failed in a row, including this one if it has. */
  readonly failures?: number | undefined;
  /** Because of these failures, the next copy does not begin earlier. */
  readonly retryTimeMs?: number | undefined;
  /** The guest has moved away from these disks, which had this epoch then. Absent once their node keeps them as the copy. */
  readonly formerEpoch?: number | undefined;
  /** It begins from older disks that differed, so their snapshots are not trusted. */
  readonly isRepair?: boolean | undefined;
  /** The last comparison of both copies. */
  readonly scrub?: DiskScrub | undefined;
  /** A user has requested a scrub at this time, which is not done yet. */
  readonly scrubRequestTimeMs?: number | undefined;
}

export interface DiskScrub {
  readonly timeMs: number;
  /** Empty: both copies are equal. */
  readonly differences: readonly DiskDifference[];
}

export interface DiskDifference {
  readonly disk: string;
  /** In whole blocks of 4 KiB. */
  readonly bytes: number;
}

/** The guest moves to another node while it runs. */
export interface VmMigration {
  readonly fromNodeId: string;
  readonly toNodeId: string;
  /** `host:port` of the new node's API. */
  readonly toAddress: string;
  /** Identifies this attempt. The VM gets it with its new node. In a swap, the copy on its old node gets it. */
  readonly epoch: number;
  /** The new node has the complete copy with this epoch, which the VM gets. The old node then has the copy, at this address. */
  readonly swap?: { readonly copyEpoch: number; readonly fromAddress: string } | undefined;
  /** The new node needs a copy of the disks with their snapshots before the guest is sent. */
  readonly sendsSnapshots?: boolean | undefined;
  readonly reason: VmMoveReason;
  readonly timeMs: number;
  /** Trace of the move. */
  readonly trace: TraceContext | undefined;
  /** Who requested it. Absent if the cluster decided it. */
  readonly caller?: string | undefined;
  /** Why it was called off. Empty: it is under way. */
  readonly failure: string;
  /** When it was called off. */
  readonly failureTimeMs?: number | undefined;
  /** Number of migrations of the same drain that have failed before this one. Default 0. */
  readonly earlierFailures?: number;
  /** Time at which the guest was halted to move. Only set for its new node. */
  readonly haltTimeMs?: number | undefined;
}

/** One decision of the scheduler. */
export interface PlacementEvent {
  /** While the VM is pending: since when. */
  readonly timeMs: number;
  /** Undefined: no node was suitable. */
  readonly nodeId: string | undefined;
  /** Of the placement that it made. Undefined: it made none, or an earlier version stored it. */
  readonly epoch?: number | undefined;
  /** Number of suitable nodes. */
  readonly choiceCount: number;
  /** Why other nodes were not suitable. */
  readonly refusals: readonly PlacementRefusal[];
  /** Why the VM left its previous node. */
  readonly move: VmMove | undefined;
}

export const vmMoveReasons = ["node_lost", "drained", "requested", "older_disks"] as const;
export type VmMoveReason = (typeof vmMoveReasons)[number];

export interface VmMove {
  readonly fromNodeId: string;
  readonly reason: VmMoveReason;
  readonly timeMs: number;
  /** Trace of the move. */
  readonly trace: TraceContext | undefined;
  /** Who requested it. Absent if the cluster decided it. */
  readonly caller?: string | undefined;
}

export interface PlacementRefusal {
  readonly nodeId: string;
  readonly reason: PlacementRefusalReason;
  readonly message: string;
}
export const placementRefusalReasons = [
  "no_nodes",
  "not_alive",
  "cordoned",
  "insufficient_vcpus",
  "insufficient_memory",
  "insufficient_disk",
  "too_many_vms",
  "leaving",
  "constraint",
  "affinity",
  "anti_affinity",
  "port_taken",
  "missing_address",
  "processor",
  "no_network",
] as const;
export type PlacementRefusalReason = (typeof placementRefusalReasons)[number];

/** assign/<node>/<vm>. */
export interface VmAssignment {
  readonly vmId: string;
  readonly project: string;
  readonly vmName: string;
  readonly spec: VmSpec;
  readonly desiredState: DesiredVmState;
  readonly generation: number;
  readonly restartGeneration: number;
  readonly force: boolean;
  /** Context of the span that caused this version. */
  readonly cause: TraceContext | undefined;
  /** Trace context of the VM's creation, for links. */
  readonly origin: TraceContext | undefined;
  readonly operationId: string;
  readonly operationKind: VmOperationKind;
  /** When the operation was accepted. */
  readonly operationTimeMs: number;
  readonly imageDigest: string;
  readonly isImageShared?: boolean | undefined;
  readonly imageDiskBytes: number;
  readonly rootResetTimeMs?: number | undefined;
  /** Epoch of the placement. Older ones are outdated. */
  readonly epoch: number;
  /** The node sends the guest, or receives it. The desired state of the receiver is `stopped`. */
  readonly migration?: VmMigration | undefined;
  /** The node sends the writes of the guest to a second node, or keeps the copy there. */
  readonly diskCopy?: VmDiskCopy | undefined;
  /** As in the placement. */
  readonly restoredEpoch?: number | undefined;
  /** Epochs of the disks that the node has set aside, and may delete now. */
  readonly obsoleteDisks?: readonly number[] | undefined;
  /** The best processor that all suitable nodes can run, for a VM that names none. Absent: the node chooses. */
  readonly commonCpu?: string | undefined;
  /** When the scheduler chose the node. Absent in the assignments of later operations. */
  readonly placedTimeMs?: number | undefined;
  /** As in `VmIntent`. The node sets the disks aside, and this assignment outlives the VM. */
  readonly purgeTimeMs?: number | undefined;
}

export const vmExitCauses = [
  "shutdown",
  /** The program of a container image ended with exit code 0. */
  "completed",
  /** It ended with another exit code, or by a signal. */
  "program_failed",
  /** The guest's kernel killed it for lack of memory. */
  "out_of_memory",
  "reboot",
  /** Another reboot after several in a short time. Only the restart policy reports it. */
  "reboot_loop",
  "panic",
  /** The kernel panicked before it started anything, so it would panic again. */
  "boot_panic",
  "no_bootable_device",
  "crash",
  "killed",
  "host_out_of_memory",
  "watchdog",
  "boot_timeout",
  "guardian_lost",
  /** An operator stopped the guardian, which shut its guests down. */
  "guardian_stopped",
  /** The same, because the host was shut down. */
  "host_shutdown",
  "host_rebooted",
  /** The node had lost contact with the cluster, and the VM may run on another one. */
  "fenced",
  "start_failed",
] as const;
export type VmExitCause = (typeof vmExitCauses)[number];

export interface VmExit {
  readonly cause: VmExitCause;
  /** How the program of a container image ended: with an exit code or by a signal. Never those of the hypervisor. */
  readonly exitCode: number | undefined;
  readonly signal: string | undefined;
  readonly timeMs: number;
  /** Description of the exit, followed by the end of the hypervisor's stderr. At most 4 KiB. */
  readonly detail: string;
}

/**
 * What shows that a guest is ready, the most certain first: a port that the user named, Blixard's agent, its SSH server,
 * the QEMU guest agent, or only the hypervisor that runs it.
 */
export const readinessSources = ["port", "guest", "ssh", "qemu_agent", "hypervisor"] as const;
export type ReadinessSource = (typeof readinessSources)[number];

/** Reason of a stopped VM whose node has its memory. */
export const SUSPENDED = "suspended";

/** status/<node>/<vm>. For VMs without a node, readers create it. */
export interface VmStatus {
  readonly vmId: string;
  readonly nodeId: string | undefined;
  /** Epoch of the reported placement. 0: none (an orphan), or an older version. */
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
  /** Number of reboots of the guest. */
  readonly reboots: number;
  /** A guest has started on the node, so the VM's disks must exist there. */
  readonly hasDisks: boolean;
  /** The guest was suspended on the node, and has not continued yet. It stays true after a start that failed. */
  readonly hasSavedMemory: boolean;
  readonly driver: RuntimeDriver | undefined;
  readonly accelerator: Accelerator | undefined;
  /** Absent while no guest runs. */
  readonly machine?: GuestMachine | undefined;
  /** What does not work as it should, although the guest runs. Absent: nothing. */
  readonly warnings?: readonly string[] | undefined;
  /** How long the guest was halted when it migrated to this node. */
  readonly migrationPauseMs?: number | undefined;
  readonly readiness: ReadinessSource | undefined;
  readonly startTimeMs: number | undefined;
  readonly publishedPorts: readonly PublishedPort[];
  readonly lastExit: VmExit | undefined;
  /** Earlier exits, newest first. Added by the store. */
  readonly earlierExits?: readonly VmExit[];
  readonly nextRestartTimeMs: number | undefined;
  readonly errorCode: string | undefined;
  /** Names of the snapshots of its disks, oldest first. */
  readonly snapshots: readonly string[];
  /** `volumesKeyOf` the last spec that the node has followed. Absent: it has no volumes. */
  readonly volumesKey?: string | undefined;
  /** Of the services that select it. Absent: there are none. */
  readonly checks?: readonly VmCheck[] | undefined;
  /** The VM has left the node, which has nothing of it but `setAsideDisks`. */
  readonly removed: boolean;
  /** Absent: there are none. */
  readonly setAsideDisks?: readonly SetAsideDisks[] | undefined;
  /** Set if the cluster has no record of the VM: the node's own description of it. */
  readonly orphan?: KeptVm;
}

/** What a running guest was given. It keeps this until it boots again. */
export interface GuestMachine {
  readonly machineType: "q35" | "microvm";
  /** Major and minor version of the hypervisor that it booted on. */
  readonly hypervisorVersion: string;
  /** See `processor.ts`. */
  readonly cpu: string;
}

/** The result of a service's health check. */
export interface VmCheck {
  readonly serviceId: string;
  readonly serviceName: string;
  readonly isPassing: boolean;
  /** Why not, for example "connection refused" or "status 503". */
  readonly message: string;
  /** Since when it passes or fails. */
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
  readonly imageDigest: string;
  /** As in `VmSettings`, when the root disk was last used. */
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
