/**
 * The agent's interface to machines, for every kind of hypervisor.
 *
 * Drivers: `qemu/` runs real guests, and `simulated/` none, for simulations and tests. A driver launches, observes and
 * ends machines. It does not know the desired state, restart policies, timeouts or the store. It creates spans for its
 * own steps (disks, network, guardian, hypervisor), and reports the boot marks of a guest as events.
 *
 *   launch ─► Machine ─► events: ready? ─► (paused ⇄ resumed)* ─► exited
 *   recover ─► Machine (after a restart of the daemon)
 */
import type { Duplex } from "node:stream";
import type { ClusterAddressBits } from "#model/cluster/address-width.ts";
import type { GuestFreeze, GuestLease, NodeLease } from "#model/cluster/guest-lease.ts";
import type { Processor } from "#model/cluster/processor.ts";
import type { ImageFileRole, MaterializedImage, SavedGuest, SavedMachine } from "#model/image/image.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmLimits } from "#model/vm/vm-limits.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import type { SnapshotChange, VmSnapshot } from "#disks/rules/vm-snapshot.ts";
import type { DiskDifference } from "#model/vm/vm-placement.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type {
  Accelerator,
  DiskSetReport,
  KeptVm,
  ReadinessSource,
  RuntimeDriver,
  VmDescription,
  SnapshotEvent,
} from "#model/vm/vm.ts";
import type { DiskBackups } from "./disk-backups.ts";
import type { GuestNotice } from "./guest/guest-events.ts";
import type { GuestChannel } from "./guest-channel.ts";
import type { LogFiles } from "./log-files.ts";
import type { ConnectChannel, CopyRoute } from "./other-hosts.ts";
import type { Volumes } from "#disks/protocol/volumes.ts";
import type { DiskLimits } from "#disks/rules/copy-limits.ts";
import type { GuestRuntime } from "#model/runtime-version.ts";
import type { MachinePrograms, ProgramRequest } from "./machine-programs.ts";

export interface RuntimeCapabilities {
  readonly driver: RuntimeDriver;
  readonly accelerator: Accelerator;
  readonly acceleratorReason: string;
  /** True if a guest ran with KVM. It is undefined if KVM is disabled, and so was not tested. */
  readonly kvmUsable: boolean | undefined;
  /** The host could have KVM, but guests are emulated. */
  readonly lacksKvm?: boolean;
  /** Names the limits of guests that do not apply, with the reason. It is absent or empty if all apply. */
  readonly missingLimits?: string | undefined;
  readonly hypervisorVersion: string;
  /** Absent: unknown. */
  readonly processor?: Processor | undefined;
  /** Frequency of the time stamp counter that emulated guests see. Absent: unknown, or the node has KVM. */
  readonly tscKhz?: number | undefined;
  /** Containers that boot now get it. */
  readonly guestRuntime?: GuestRuntime | undefined;
  /** "q35" or "microvm"; "none" when simulated. */
  readonly machineType: string;
}

export interface LaunchRequest extends ClusterAddressBits, Omit<ProgramRequest, "runs"> {
  /** New for every launch. Identifies this run of the guest. */
  readonly instanceId: string;
  /** A guest boots with this processor if its spec names none. Default: the best of this host. */
  readonly commonCpu?: string | undefined;
  /** Passed to the guest (fw_cfg), as the parent of its boot spans. */
  readonly trace: TraceContext | undefined;
  /** Boots a suspended guest instead of continuing it. */
  readonly forgetsMemory: boolean;
  /** A guest of this VM has run here. If a persistent disk is missing, the launch fails instead of creating a new one. */
  readonly hasDisks: boolean;
  /** Provides the image of a root disk that is replaced. It resolves with undefined if that disk has no volumes. */
  readonly findFormerImage?: ((former: VmDescription) => Promise<MaterializedImage | undefined>) | undefined;
  /** Every start begins with the image's root disk, or continues the template again, whatever kind of image it is. */
  readonly startsFresh?: boolean | undefined;
  /** The machine waits for this guest, which another host sends. It runs only after `arrive`. It uses the copy here. */
  readonly arriving?: GuestState | undefined;
  /** This copy still counts as complete. The guest's writes wait until `MachineDiskCopy.begin` or `end`. */
  readonly copy?: CopyAtRest | undefined;
  /** The guest's link is down until `Machine.connectNetwork`. */
  readonly holdsNetwork?: boolean | undefined;
}

/** A guest has ended or was suspended, and has left its disks equal to their copy. */
export interface CopyAtRest {
  readonly epoch: number;
  /** Shows the runtime whether a disk has changed since. The keys are the names of the disks. */
  readonly fingerprints: ReadonlyMap<string, string>;
}

/** The copy of a VM's disks. `hasDisks`: it was kept here before. */
export interface CopyRequest extends Pick<
  LaunchRequest,
  "vmId" | "project" | "vmName" | "spec" | "image" | "hasDisks" | "rootResetTimeMs"
> {
  /** Distinguishes it from other copies of the same VM. */
  readonly epoch: number;
  /** Each disk of a new copy begins as a clone from the first of these idle sets that has it. */
  readonly seedSetIds?: readonly string[];
  /** This idle set was the last complete copy, so it comes before all of them. */
  readonly earlierSetId?: string | undefined;
}

/** A guest needs this state to continue on another host. */
export type GuestState = Pick<SavedGuest, "machine" | "bootMs">;

export interface Runtime {
  readonly driver: RuntimeDriver;
  /**
   * Tests the host and creates directories. Call this first. The result stays up to date, so read it when it is needed:
   * KVM may become usable later, and the hypervisor may be upgraded.
   */
  start(): Promise<RuntimeCapabilities>;
  /** Machines that an earlier daemon launched, and their exits. */
  recover(): Promise<readonly RecoveredMachine[]>;
  /**
   * Creates disks and network and starts the hypervisor. Resolves when it answers.
   * @throws BlixardError HYPERVISOR_FAILED, DISK_FULL, PORT_TAKEN, GUARDIAN_UNAVAILABLE; then nothing is left
   */
  launch(request: LaunchRequest, signal: AbortSignal): Promise<Machine>;
  /**
   * Keeps a copy of the disks of a VM whose guest runs on another host. Creates them if no copy was kept before,
   * from idle disk sets if there are any. Call it again when the VM's volumes change: the copy takes those that have
   * arrived, and drops those that the VM has given up. It ends with `launch`, which uses its disks, or with `remove`.
   * @throws BlixardError DISK_FULL, DISK_MISSING, TOOL_MISSING
   */
  keepCopy(request: CopyRequest, signal: AbortSignal): Promise<void>;
  /** The other end of `COPY_CHANNEL`. It reads the limits for each request. @throws BlixardError VM_NOT_ON_NODE */
  openCopy(vmId: string, limits: DiskLimits): Promise<Duplex>;
  /** Says whether the relay of the other host is connected to the lease server of this copy. */
  isCopyLeaseHeld(vmId: string): boolean;
  /** The other host can no longer write to the copy, and its guest gets no further lease. */
  endCopyServers(vmId: string): Promise<void>;
  /** The copy becomes the disks of a guest that has arrived. The other host can no longer write to it. */
  closeCopy(vmId: string): Promise<void>;
  /**
   * Returns what is wrong with the files of a copy, or undefined. A damaged copy accepts no more writes.
   * @param when `start`: a guest is about to start from it, so the check may take longer, and ends all writes
   */
  checkCopy(vmId: string, when: "idle" | "start", onlyDisks?: readonly string[]): Promise<string | undefined>;
  /** Returns what is wrong with the files of these disks of the VM, which must have no machine, or undefined. */
  checkDisks(vmId: string, disks: readonly string[]): Promise<string | undefined>;
  /** Writes a little to the drive that has the disks, and syncs it. Resolves with the error, and not while it hangs. */
  probeDrive(): Promise<DriveError | undefined>;
  /** Returns how many writes that drive has completed, or always 0 if the host does not say. It never waits. */
  countDriveWrites(): number;
  /** Works like `MachineDiskCopy.atRest`, also for a guest that an earlier daemon has seen end. */
  readCopyAtRest(vmId: string): Promise<CopyAtRest | undefined>;
  readonly diskSets: DiskSets;
  readonly backups: DiskBackups;
  readonly volumes: Volumes;
  /** IDs of the VMs that have data here, with or without a machine. */
  keptVmIds(): Promise<readonly string[]>;
  /** Description of a VM's data. Undefined: there is none. */
  describe(vmId: string): Promise<KeptVm | undefined>;
  /** Resolves with whether the disks in the VM's directory are, or have been, the copy of a guest on another host. */
  wasCopy(vmId: string): Promise<boolean>;
  /** Removes a VM's disks and own log files, but not its idle disk sets. The machine must have exited. Idempotent. */
  remove(vmId: string): Promise<void>;
  /**
   * Saves a running guest for a template. The guest is halted during this time.
   * @throws BlixardError VM_STATE_CONFLICT, GUEST_CHANNEL_UNAVAILABLE if its identity could not be renewed,
   * TEMPLATE_UNSUPPORTED, HYPERVISOR_FAILED, DISK_FULL; the signal's reason
   */
  save(vmId: string, signal: AbortSignal): Promise<GuestSave>;
  /**
   * Saves the memory of a running guest, which is halted from then on. If its machine ends then, the next launch
   * continues the guest. Resuming it instead forgets what was saved. If this fails, the guest runs on.
   * @throws BlixardError VM_STATE_CONFLICT, HYPERVISOR_FAILED, DISK_FULL
   */
  suspend(vmId: string): Promise<void>;
  /** Returns whether the guest's memory is saved, so that the next launch continues from it. */
  isSuspended(vmId: string): Promise<boolean>;
  /** The oldest comes first. */
  listSnapshots(vmId: string): Promise<readonly VmSnapshot[]>;
  listSnapshotEvents(vmId: string): Promise<readonly SnapshotEvent[]>;
  /**
   * Creates or deletes a snapshot of all disks of a VM, or brings them back to one. Happens completely or not at all:
   * the VM does not start before that.
   * @throws BlixardError SNAPSHOT_*, OPERATION_ID_REUSED, DISK_FULL, HYPERVISOR_FAILED; VM_STATE_CONFLICT if the VM is
   * suspended, or has a machine and should be restored; NODE_UNREACHABLE if the copy cannot follow
   * @param copy a complete one, which gets the same change. Without it, no copy may be under way
   */
  changeSnapshots(vmId: string, change: SnapshotChange, copy?: CopyRoute): Promise<VmSnapshot>;
  readonly logFiles: LogFiles;
  /**
   * When the lease ends, the guests that depend on it are frozen, and none of them starts until it is renewed. This
   * works without the daemon. Resolves with the witnesses that do not answer.
   * @throws BlixardError GUARDIAN_UNAVAILABLE: the lease is unchanged
   */
  setLease(lease: NodeLease): Promise<readonly string[]>;
  /** Returns the guardian's public key. Undefined: it cannot sign the packets of leases. */
  leaseKey(): string | undefined;
  /** Ends all guests whose VMs may start on other nodes, or be replaced there. */
  endFencedGuests(): Promise<void>;
  /**
   * Returns for how long the guardian of another node has had no answer from this one.
   * @param refuses it gets none in the next seconds either
   */
  readSilenceMs(nodeId: string, refuses: boolean): Promise<number>;
  /** Stops observing machines. Guests keep running. */
  stop(): Promise<void>;
}

/** A label lies beside the disks of a set. */
export interface DiskLabel extends Pick<DiskSetReport, "id" | "hasRun"> {
  /** No launch has made all disks of this set yet, so those that are missing were not lost. */
  readonly isUnfinished?: true;
}

/** Keeps the disk sets of a VM on this host apart (`disks/node/claim-disks.ts`). Every change is durable. */
export interface DiskSets {
  /** Reads the label of the active set, which is in the VM's directory. */
  readLabel(vmId: string): Promise<DiskLabel | undefined>;
  writeLabel(vmId: string, label: DiskLabel): Promise<void>;
  /** Says whether the VM's directory contains a disk. A staged volume counts, because the VM may have taken it. */
  hasDisks(vmId: string): Promise<boolean>;
  /** Returns the names of these disks. A file that a volume has replaced counts as the disk `NAME.replaced`. */
  listDisks(vmId: string): Promise<readonly string[]>;
  /** Moves the VM's directory away, as the idle set with this ID. The VM must have no machine. */
  deactivate(vmId: string, setId: string): Promise<void>;
  /** An idle set replaces the VM's directory, which must contain no disk. */
  activate(vmId: string, setId: string): Promise<void>;
  listIdle(vmId: string): Promise<readonly DiskLabel[]>;
  /** Deletes an idle set. Repeating it has no effect. */
  remove(vmId: string, setId: string): Promise<void>;
}

/** A saved guest. Disposing of it removes its temporary files. */
export interface GuestSave extends AsyncDisposable {
  readonly guest: Pick<SavedGuest, "machine" | "bootMs">;
  /** A program in it has sent telemetry, so its clones may repeat its trace IDs. The agent sets this. */
  readonly hasSentTelemetry?: boolean;
  readonly files: readonly { readonly role: ImageFileRole; readonly sizeBytes: number }[];
  /** Content of all files in order, in pieces of at most 1 MiB. Can be read once. */
  readonly data: AsyncIterable<Uint8Array>;
}

export type RecoveredMachine =
  | { readonly kind: "running"; readonly vmId: string; readonly machine: Machine }
  /** It ended while no daemon ran. */
  | { readonly kind: "exited"; readonly vmId: string; readonly instanceId: string; readonly exit: VmExit };

export interface Machine {
  readonly vmId: string;
  readonly instanceId: string;
  readonly startTimeMs: number;
  /** Returns the time since the start, on a clock that cannot jump. */
  uptimeMs(): number;
  readonly pid: number | undefined;
  readonly publishedPorts: readonly PublishedPort[];
  /** The guest was given this virtual hardware. It is absent if that is unknown. */
  readonly hardware?: SavedMachine | undefined;
  /** The guest has an agent, or a port that must answer. If it does not report, its boot has failed. */
  readonly mustReport: boolean;
  /** The health check of its image decides when it is ready. As in Docker, that never ends it. */
  readonly hasHealthCheck?: boolean | undefined;
  /** Best known source for a guest whose expected source did not report. */
  readonly readinessSoFar: ReadinessSource;
  /** Events since the launch or the recovery, for one consumer. Ends after `exited`. */
  readonly events: AsyncIterable<MachineEvent>;
  readonly migration: MachineMigration;
  readonly diskCopy: MachineDiskCopy;
  readonly guest: GuestChannel;
  /** Absent: the guest runs other programs only after a boot. */
  readonly programs?: MachinePrograms | undefined;
  /** Only a guest that was launched with `holdsNetwork` has it. Idempotent. It has no effect after the exit. */
  readonly connectNetwork?: (() => Promise<void>) | undefined;
  /** The last time that its lease ended. A frozen guest neither runs nor answers, and is killed without a thaw. */
  readonly freeze: GuestFreeze | undefined;
  /** A frozen guest thaws if it gets no lease, or a deadline that is still to come. */
  setLease(lease: GuestLease): Promise<void>;
  /**
   * Thaws a guest with the lease of its node, unless that lease has ended since the store was asked.
   * @param askedUptimeMs after this time, the store has said that the VM is still here
   */
  thaw(askedUptimeMs: number): Promise<void>;
  pause(): Promise<void>;
  resume(): Promise<void>;
  /**
   * Asks the guest to power off (agent, then ACPI), and kills it after `timeoutMs`. Resolves after the exit, with
   * whether it was killed.
   */
  shutdown(options: { readonly timeoutMs: number; readonly force: boolean }): Promise<MachineShutdown>;
  /** Kills a guest that was not ready in time or hangs, which becomes the cause of its exit. Resolves after the exit. */
  kill(cause: "boot_timeout" | "liveness_failed"): Promise<VmExit>;
  /** Takes effect at once. Idempotent. If this host cannot enforce the CPU limit, it resolves with the reason. */
  setLimits(limits: VmLimits): Promise<string | undefined>;
  /** Deletes the root disks that the present one has replaced. Until then, earlier settings get theirs again. */
  deletePreviousRoots(): Promise<void>;
  usage(): Promise<MachineUsage>;
  /** Says what the host does at this moment that may keep the guest from answering. */
  hindrance(): Promise<Hindrance | undefined>;
  /** `cpuThrottledSeconds` alone, which is cheap enough to read every second. Absent: the driver has no limits. */
  readonly throttledSeconds?: () => Promise<number | undefined>;
  /** Attaches to the serial console. Several clients may be attached. */
  console(signal: AbortSignal): Promise<MachineConsole>;
  /**
   * Connects to the guest's ssh server without its network. The output begins with a line that contains the user and
   * the host keys.
   * @throws BlixardError GUEST_CHANNEL_UNAVAILABLE if the guest does not support ssh
   */
  ssh(signal: AbortSignal): Promise<MachineConsole>;
}

/** `frozen`: its file systems are frozen. `disk`: its hypervisor waits for a disk of the host. */
export type Hindrance = "halted" | "frozen" | "disk";

/** Moves the guest of a machine to another host, or from there to this one. */
export interface MachineMigration {
  readonly state: GuestState;
  /** If so, the other host must have a complete copy of them, or `send` fails and leaves the guest halted. */
  hasDisks(): boolean;
  /**
   * Sends the guest to a machine on another host that waits for it. Then it is complete there, and is halted here
   * until `resume`. If this fails, it runs on. Resolves with the time since when it is halted.
   * @throws BlixardError HYPERVISOR_FAILED, HYPERVISOR_UNRESPONSIVE; the signal's reason
   */
  send(connect: ConnectChannel, signal: AbortSignal): Promise<number>;
  /** The other end of these connections. @throws if the machine waits for no guest */
  openArrival(channel: number): Promise<Duplex>;
  /** Runs the guest that has arrived. */
  arrive(): Promise<void>;
  /** Opens the ports of a guest that has arrived. */
  publishPorts(): Promise<void>;
}

/** The store knows this about a copy. */
export interface CopyStart {
  /** Others rely on it, so it must only be continued. */
  readonly isComplete?: boolean;
  /** The snapshots that the other host has may be damaged. */
  readonly isRepair?: boolean;
  /** Names the next copy that the store has. Any other ends, unless the route makes it the copy. */
  readonly nextEpoch?: number | undefined;
  /** Names the last complete copy, if the other host begins from its disks. */
  readonly earlierEpoch?: number | undefined;
}

export interface ScrubResult extends Pick<DiskDifference, "disk" | "bytes"> {
  /** The drive of this side cannot read them. Absent: both sides can, and have different data. */
  readonly unreadableSide?: "source" | "copy";
}

/** Resolves when the store answers. Until then a complete copy cannot end, and its host may return. */
export type AwaitStore = (signal: AbortSignal) => Promise<unknown>;

/** Copies the disks of a machine to another host while its guest runs. */
export interface MachineDiskCopy {
  /**
   * Sends what the other host lacks, including snapshots. From then on, each write of the guest completes only when the
   * other host has it. An earlier daemon may have begun this copy.
   * @returns the bytes that were exchanged to compare and to send
   * @throws BlixardError HYPERVISOR_FAILED, NODE_UNREACHABLE; VM_STATE_CONFLICT if the disks changed while no guest
   * ran; the signal's reason. Writes may wait until `end`
   */
  begin(route: CopyRoute, start: CopyStart, signal: AbortSignal): Promise<number>;
  /**
   * Works like `begin`, for a copy that is to replace the complete one. Both get every write, also after a failure,
   * until `begin` says which one stays. The snapshots must not change meanwhile.
   */
  beginNext(route: CopyRoute, options: { readonly isRepair?: boolean }, signal: AbortSignal): Promise<number>;
  /** As `keep`, for that copy. */
  keepNext(route: CopyRoute, signal: AbortSignal): Promise<never>;
  /** Makes `takeOver` faster. */
  prepare(): Promise<void>;
  /** The guest has arrived, and the disks that it has left are its complete copy. Its writes wait until `begin`. */
  takeOver(epoch: number): Promise<void>;
  /**
   * Compares the complete copy with the disks, and changes nothing.
   * @param isUrgent otherwise, it rests most of the time
   * @returns the disks that differ
   */
  scrub(options: { readonly isUrgent: boolean }, signal: AbortSignal): Promise<readonly ScrubResult[]>;
  /** Call this after the guest has ended. Undefined: the copy may differ, as after a crash. */
  atRest(): Promise<CopyAtRest | undefined>;
  /** Returns whether `end` may have something to do. */
  wasBegun(): Promise<boolean>;
  /** Resolves with whether this copy has got all data, also from an earlier daemon. */
  isFilled(epoch: number): Promise<boolean>;
  /** Rejects when the other host is gone, when the guest has waited too long for it, or when the signal is aborted. */
  keep(signal: AbortSignal, awaitStore?: AwaitStore): Promise<never>;
  /** The guest continues without the copy, which is incomplete from then on. */
  end(): Promise<void>;
}

export interface MachineShutdown {
  /** The guest did not power off in time. */
  readonly forced: boolean;
  readonly exit: VmExit;
}

export type MachineEvent =
  | {
      readonly kind: "ready";
      readonly source: ReadinessSource;
      readonly boot: GuestBoot | undefined;
      readonly timeMs: number;
    }
  /** If `fault` is set, the guest resumes automatically when the fault is over. */
  | { readonly kind: "paused"; readonly timeMs: number; readonly fault?: DiskFault }
  | { readonly kind: "resumed"; readonly timeMs: number }
  | { readonly kind: "frozen" | "thawed"; readonly timeMs: number }
  /** Writes of the guest have waited until now for the copy of its disks on this node. */
  | {
      readonly kind: "copy_waited";
      readonly startTimeMs: number;
      readonly timeMs: number;
      readonly copy: Pick<CopyRoute, "nodeId" | "trace">;
    }
  /** The guest is not ready yet, and knows why. */
  | { readonly kind: "check_failed"; readonly message: string; readonly timeMs: number }
  /** Something does not work as it should, although the guest runs. */
  | { readonly kind: "warned"; readonly message: string; readonly timeMs: number }
  | ({ readonly kind: "noticed"; readonly timeMs: number } & GuestNotice)
  /** `boot`: the guest has booted, but has ended before it was ready. */
  | { readonly kind: "exited"; readonly exit: VmExit; readonly boot?: GuestBoot };

export interface DriveError {
  readonly reason: "disk_full" | "disk_error";
  /** Message of the operating system. */
  readonly message: string;
}

/** A guest's request to a disk has failed on the host. */
export interface DiskFault extends DriveError {
  /** Name of the disk in the VM's spec, or "root". */
  readonly disk: string;
  /** Default: it was a write or a flush. */
  readonly isRead?: boolean;
}

/** Times of boot marks (`init`, `modules`, `network`, `agent`) in seconds since the guest's kernel started. */
export interface GuestBoot {
  readonly bootId: string;
  readonly uptimeSeconds: number;
  readonly marks: Readonly<Record<string, number>>;
  /** The guest has read this from fw_cfg. */
  readonly traceparent: string | undefined;
  /** Baggage, unless there was none or it was too long. */
  readonly baggage?: string | undefined;
  /** Time at which the virtual CPUs started, by the host's clock. Unix time in ms. */
  readonly hypervisorStartTimeMs: number;
  /** Time at which the report arrived. Unix time in ms. */
  readonly receivedTimeMs: number;
  /** Duration of the boot that a template replaced. Undefined for other guests. */
  readonly replacedBootMs?: number | undefined;
}

export interface MachineUsage {
  /** CPU time of the hypervisor process by mode. */
  readonly cpuSeconds: { readonly user: number; readonly system: number };
  readonly memoryResidentBytes: number;
  /** Time in which its virtual CPUs could have run, but waited for a CPU of the host. Undefined: unknown. */
  readonly cpuWaitSeconds?: number | undefined;
  /** Time in which its CPU limit held it back. Undefined: this host cannot limit it. */
  readonly cpuThrottledSeconds?: number | undefined;
  /** The directions are those of the guest. Only a tap interface has these figures. */
  readonly network?: { readonly receivedBytes: number; readonly sentBytes: number } | undefined;
  readonly disks: readonly DiskUsage[];
}

export interface DiskUsage {
  readonly name: string;
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly readOperations: number;
  readonly writeOperations: number;
  /** Time that all these operations took together. */
  readonly readSeconds: number;
  readonly writeSeconds: number;
}

export interface MachineConsole extends AsyncDisposable {
  readonly output: AsyncIterable<Uint8Array>;
  /** @throws BlixardError GUEST_CHANNEL_UNAVAILABLE if the guest has ended */
  write(data: Uint8Array): Promise<void>;
}
