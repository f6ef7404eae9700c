/**
 * The agent's interface to the control plane. On a server, `control/cluster/node-gateway.ts` implements it in the same process.
 * Other nodes call a server (`peer/`). The agent never uses the store.
 */
import type { DiskCopyChange } from "#disks/rules/disk-copy.ts";
import type { ConfirmedHeartbeat } from "#model/cluster/fencing.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { ImageManifest, ImageReference } from "#model/image/image.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { ConnectChannel } from "#runtime/other-hosts.ts";
import type { GuestState } from "#runtime/runtime.ts";
import type { LogDestination, LogPart, LogPiece } from "#model/vm/vm-log.ts";
import type { MigrationEnd } from "#model/vm/vm-migration.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import type { ObjectUpdate } from "#kinds/delivered-object.ts";
import type { VolumeChange } from "#disks/rules/vm-volumes.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";
import type { UpgradePeer } from "#model/cluster/rolling-upgrade.ts";

export interface Heartbeat extends ConfirmedHeartbeat {
  /** Wall-clock time, only for display. */
  readonly sentTimeMs: number;
}

export interface StatusReport {
  readonly status: VmStatus;
  /** Increases with every report of this daemon, so that an older report never replaces a newer one. */
  readonly sequence: number;
}

export type AssignmentEvent =
  /** All assignments of the node. Sent first, and again after an interruption of the stream. */
  | { readonly kind: "snapshot"; readonly assignments: readonly VmAssignment[]; readonly statuses: readonly VmStatus[] }
  | { readonly kind: "assigned"; readonly assignment: VmAssignment }
  /**
   * The assignment no longer exists. This deletes nothing. A node only removes a VM whose assignment has the role
   * `former`.
   */
  | { readonly kind: "withdrawn"; readonly vmId: string };

export interface ControlPlane {
  /**
   * Registers the node with a new lease and revokes its earlier ones.
   * @param absenceMs the lease lasts at least this long, because the daemon stops, or its guests have a deadline that far away
   */
  register(registration: NodeRegistration, absenceMs?: number): Promise<LeaseGrant>;
  /**
   * Renews the lease.
   * @param onLate gets a confirmation that arrives after the call has given up waiting for it
   * @throws BlixardError LEASE_LOST: register again
   */
  heartbeat(leaseId: string, onLate?: (grant: LeaseGrant) => void): Promise<LeaseGrant>;
  /** The first snapshot includes all earlier decisions. */
  watchAssignments(signal: AbortSignal): AsyncIterable<AssignmentEvent>;
  /** Resolves when this report or a newer one is stored. */
  reportStatus(report: StatusReport, signal?: AbortSignal): Promise<void>;
  /**
   * The node has sent the guest of a VM to another node, or could not. Repeat this until there is an answer: whether the
   * VM stays on this node, which may only then run the guest.
   */
  endMigration(vmId: string, epoch: number, end: MigrationEnd): Promise<boolean>;
  /**
   * The copy of a VM's disks on a second node is complete, or the guest is about to write without any copy. Repeat this
   * until there is an answer: whether the node may act on the change.
   */
  changeDiskCopy(vmId: string, change: DiskCopyChange): Promise<boolean>;
  /** This node has done its part for a volume. The answer says whether that still counts. */
  changeVolume(change: VolumeChange): Promise<boolean>;
  /** Resolves with whether the guest of a job may start, which it may only once. Repeat this until there is an answer. */
  permitJobStart(vmId: string, instanceId: string): Promise<boolean>;
  /** A member of a group has failed its liveness check for this long. `hold` says why its restart must wait. */
  readonly askRestartTurn: (vmId: string, failedMs: number) => Promise<{ readonly hold?: string | undefined }>;
  /**
   * Returns where this node sends its parts of the serial log of a VM that is not here.
   * @param senderId asks about the parts that this other node offers. They are discarded if it has never had the VM
   */
  findLogDestination(vmId: string, senderId?: string): Promise<LogDestination>;
  /** @param generation of the assignment @throws BlixardError VM_NOT_ON_NODE, SECRET_UNAVAILABLE */
  readVmSecrets(vmId: string, generation: number): Promise<SecretValues>;
  /** @throws BlixardError IMAGE_NOT_FOUND */
  resolveImage(qualifiedName: string, digest?: string): Promise<ImageManifest>;
  listImages(): Promise<readonly ImageManifest[]>;
  /** The images of the VMs that this node may have to take over, by qualified name. The most used one comes first. */
  listSpareImages(): Promise<readonly { readonly name: string; readonly digest: string }[]>;
  /** Images that were deleted, so that the node can delete its files. */
  listImageDeletions(): Promise<readonly ImageReference[]>;
  /** The objects that this node needs: a snapshot, then every change. */
  watchObjects(signal: AbortSignal): AsyncIterable<ObjectUpdate>;
}

/** Other nodes, which receive guests of this one and copies of their disks. */
export interface PeerNodes {
  /** Rejects if the node at this address cannot be reached. */
  ping(address: string, signal: AbortSignal): Promise<UpgradePeer>;
  /** Resolves when the node has a machine for the guest. @throws BlixardError VM_NOT_ON_NODE if it does not expect it yet */
  prepareMigration(vmId: string, migration: VmMigration, state: GuestState, signal: AbortSignal): Promise<void>;
  /** Connections to that machine, to a copy of the VM's disks, or to the file of a volume. */
  connect(ownerId: string, route: Pick<VmMigration, "toNodeId" | "toAddress">): ConnectChannel;
  /** Calls `Agent.appendLog` of the node at this address. */
  appendLog(
    vmId: string,
    address: string,
    piece: LogPiece | undefined,
    signal: AbortSignal,
  ): Promise<readonly LogPart[]>;
}
