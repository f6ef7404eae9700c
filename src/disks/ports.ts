/**
 * The protocol of copies (`protocol/`) reaches a host only through these ports. `qemu/` implements them with processes and
 * files, and `memory/` for the simulator. A port does one step, and decides nothing.
 */
import type { VmDescription } from "#model/vm/vm.ts";
import type { ByteRange, NbdClient } from "#nbd/nbd-client.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import type { DriveTrouble } from "./rules/copy-drive.ts";
import type { SnapshotRecord } from "./rules/vm-snapshot.ts";
import type { VolumeDisk } from "./rules/vm-volumes.ts";

export type BlockDevice = Pick<NbdClient, "sizeBytes" | "read" | "write" | "writeZeros" | "ranges">;

export type ByteRanges = Iterable<ByteRange> | AsyncIterable<ByteRange>;

export interface DiskFacts {
  readonly sizeBytes: number;
  /** The disk contains these snapshots. */
  readonly tags: readonly string[];
}

export interface SourceDisk extends DiskFacts {
  readonly name: string;
  /** Reads a snapshot. Without a tag, it reads the present content, which must not change. */
  open(tag?: string): Promise<BlockDevice & Disposable>;
}

// --- The node on which the guest runs.

export interface SenderPorts {
  readonly jobs: BlockJobs;
  readonly relay: RelayProcess;
  readonly files: SenderFiles;
}

/**
 * The hypervisor's part. While a disk has a job, each write goes to the disk and then to the relay, and completes only when
 * the relay has confirmed it. Jobs outlive the daemon.
 */
export interface BlockJobs {
  /** While there are jobs, the guest keeps these disks. */
  diskNames(): readonly string[];
  inspectDisks(): Promise<readonly SourceDisk[]>;
  list(): Promise<readonly BlockJob[]>;
  /** Starts the jobs that are missing. The relay must know the disks. */
  start(epoch: number): Promise<void>;
  /**
   * The guest writes here alone from then on. This waits until the relay has confirmed the writes that are under way.
   * @param options.force needs no relay. It is the last resort, for a host on which no relay can start
   */
  end(options?: { readonly force?: boolean }): Promise<void>;
  /** A guest that was loaded from saved memory or from another host cannot have jobs before this. */
  activateDisks(): Promise<void>;
  /** Tracks which ranges of the present disks change from now on. What was tracked before is forgotten. */
  trackChanges(): Promise<void>;
  forgetChanges(): Promise<void>;
  /**
   * From now on, the first write to each region waits until the relay has logged it. The disks must have jobs. Earlier
   * writes have reached the copies when this resolves with true. False: the guest does not run, is being sent away, or has a
   * write that failed halfway.
   */
  announceAnew(): Promise<boolean>;
  /** This waits for the writes that are under way. */
  endAnnouncing(): Promise<void>;
  /** Makes the writes durable that the guest has finished. */
  syncDisks(): Promise<void>;
  /** Only one disk can be read at a time. */
  read(disk: string, signal: AbortSignal): Promise<DiskReading>;
  /** Also ends the reads of an earlier daemon, which keep their disk open. */
  endReads(): Promise<void>;
}

export interface DiskReading extends AsyncDisposable {
  /** It has what the guest sees. */
  readonly source: BlockDevice;
  /** These ranges were tracked before the reading began. Absent: this disk is not tracked. */
  readonly changes?: (() => ByteRanges) | undefined;
}

export interface BlockJob {
  /** It was started for this copy, and keeps that number when another copy replaces this one. */
  readonly epoch: number;
  /** Only a job that is `ready` certainly passes each write on. */
  readonly state: "starting" | "ready" | "failed";
  readonly error?: string | undefined;
}

/** One guest has at most one relay (`protocol/relay.ts`). It outlives the daemon, and ends with the guest. */
export interface RelayProcess {
  /** Undefined: none runs. */
  connect(): Promise<RelayLink | undefined>;
  /** Ends the previous one first. @throws BlixardError HYPERVISOR_FAILED */
  start(settings: RelaySettings): Promise<RelayLink>;
  /** Returns the last settings, even after a crash of the relay. */
  readSettings(): RelaySettings | undefined;
  /** Returns whether one was started, and `end` has not been called since. */
  wasStarted(): Promise<boolean>;
  end(): Promise<void>;
}

export interface RelaySettings {
  readonly disks: readonly { readonly name: string; readonly sizeBytes: number }[];
}

/**
 * Calls the methods of `Relay`. They reject with BlixardError HYPERVISOR_FAILED if it has ended or hangs. Disposing of the
 * link ends its lock, and leaves the relay running.
 */
export interface RelayLink extends Disposable {
  readonly isOpen: boolean;
  configure(settings: RelaySettings): Promise<void>;
  setCopies(epochs: readonly number[]): Promise<void>;
  status(epoch: number): Promise<RelayStatus>;
  connect(epoch: number, disk: string, ticket: Ticket): Promise<void>;
  /** Resolves with false if the relay is of a release in which each write waits for such a copy. */
  beginFill(epoch: number): Promise<boolean>;
  finishFill(epoch: number): Promise<FillProgress | undefined>;
  /** A link has one lock at a time. */
  lock(epoch: number, disk: string, range: ByteRange): Promise<void>;
  /** Its success proves that the lock has held all the time. */
  unlock(): Promise<readonly ByteRange[]>;
  release(): Promise<void>;
  listUnconfirmed(): Promise<readonly DiskRanges[]>;
  inspectLog(): Promise<LogStatus>;
  ageLog(): Promise<void>;
  trimLog(): Promise<boolean>;
}

export interface FillProgress {
  /** The copy has missed nothing since the last answer, and each write waits for it from now on. */
  readonly isDone: boolean;
  /** The guest has written to these ranges without the copy since the last answer. */
  readonly missed: readonly DiskRanges[];
}

export interface LogStatus {
  readonly loggedBytes: number;
  /** The guest has written so often since the relay began. A large write counts as several. */
  readonly writes: number;
}

export interface DiskRanges {
  readonly disk: string;
  readonly ranges: readonly ByteRange[];
}

export interface RelayStatus {
  /** The oldest write that is not confirmed has waited for this long. */
  readonly waitingMs: number;
  readonly isConnected: boolean;
  readonly needTickets: RelaySettings["disks"];
  /** Explains why the last connection or write failed. It is empty if a write has succeeded since. */
  readonly problem: string;
  /** The copy has refused a write at some time. */
  readonly refusal?: DriveTrouble | undefined;
  /** The copy has confirmed this much since the relay began. */
  readonly confirmed?: { readonly quickWrites: number; readonly bytes: number } | undefined;
  /** The guest does not wait for this copy. */
  readonly isFilling?: boolean | undefined;
  /** Long waits that have ended since the last status. */
  readonly waits: readonly { readonly startTimeMs: number; readonly timeMs: number }[];
  /** Absent: the relay has had no ticket for this copy yet. */
  readonly lease?: LeaseStatus | undefined;
}

/** The relay knows this about the lease server of one copy (`protocol/relay-lease.ts`). */
export interface LeaseStatus {
  /** `open`: it has answered a probe. `stalled` and `closed` need a new ticket. */
  readonly connection: "opening" | "open" | "stalled" | "closed";
  /** The last probe that it has answered was sent this long ago. */
  readonly silentMs: number;
  /** Not even the kernel of its host answers. */
  readonly isHostSilent: boolean;
}

/** Gives access to one server, for as long as that process lives. */
export interface ServerTicket {
  readonly host: string;
  readonly port: number;
  /** Hexadecimal. */
  readonly key: string;
}

/** Gives access to the server of one disk, and to the lease server of the same copy. */
export interface Ticket extends ServerTicket {
  readonly lease: ServerAddress;
}

/** A fingerprint changes when its disk is replaced or written to, also by hand. The keys are the names of the disks. */
export type Fingerprints = ReadonlyMap<string, string>;

/** The progress of one guest's copy. */
export interface SenderState {
  readonly epoch: number;
  /** `detached`: it is complete, the guest is halted, and jobs may be missing. */
  readonly phase: "copying" | "complete" | "detached";
  /** The guest has just started, and its writes wait. With other disks than the copy has, they wait until it has ended. */
  readonly start?: "same_disks" | "other_disks" | undefined;
  /** This copy gets every write, too. Once it is complete, the store may make it the copy at any time. */
  readonly next?: { readonly epoch: number; readonly isComplete: boolean } | undefined;
}

/** A guest has finished all its writes, and has left its disks like this. */
export interface Rest {
  readonly instanceId: string;
  readonly fingerprints: Fingerprints;
}

/** Disks have the data that the copy with this epoch had while it was complete. One that is not listed may have anything. */
export interface Divergence {
  readonly epoch: number;
  /** They may differ in these ranges. */
  readonly suspects: readonly DiskRanges[];
}

/** The guest's disks may also differ in the ranges that its hypervisor has tracked. */
export interface ChangeRecord extends Divergence {
  readonly instanceId: string;
}

/** This lasting record lies beside the disks of a copy, and beside those of a guest whose copy is complete. */
export interface Baseline extends Divergence {
  /** The suspects are the activity log of this guest. Absent: the disks are that copy. */
  readonly instanceId?: string | undefined;
}

export interface NewBaseline extends Omit<Baseline, "suspects"> {
  /** For a guest, these are the relay's, because their order and sizes give the layout of its log. */
  readonly disks: readonly { readonly name: string; readonly sizeBytes?: number }[];
}

/** The records beside a VM's disks. A power cut may undo each write, unless it is called durable. */
export interface SenderFiles {
  readState(): Promise<(SenderState & { readonly instanceId: string }) | undefined>;
  writeState(state: (SenderState & { readonly instanceId: string }) | undefined): Promise<void>;
  readChanges(): Promise<ChangeRecord | undefined>;
  writeChanges(record: ChangeRecord | undefined): Promise<void>;
  readBaseline(): Promise<Baseline | undefined>;
  /** This and the removal are durable. */
  writeBaseline(baseline: NewBaseline): Promise<void>;
  removeBaseline(): Promise<void>;
  readRest(): Promise<Rest | undefined>;
  /** This and `takeFingerprints` are synchronous, so that nothing can come between the end of a guest and its record. */
  writeRest(rest: Rest): void;
  /** The removal is durable. */
  removeRest(): Promise<void>;
  /** Undefined: one of the files cannot be inspected. */
  takeFingerprints(disks: Iterable<string>): Fingerprints | undefined;
  readSnapshotRecord(): Promise<SnapshotRecord>;
}

// --- The node that has the copy.

export interface ReceiverPorts {
  readonly files: ReceiverFiles;
  readonly servers: DiskServers;
}

/** The files of one VM's copy. Each change is durable. A disk with a server can only be read through that server. */
export interface ReceiverFiles extends Pick<SenderFiles, "writeBaseline" | "removeBaseline"> {
  /** Makes the VM's directory, and records that it is a copy and no VM. */
  describeAsCopy(request: CopyRequest): Promise<void>;
  /** Makes the staged file of a volume a disk, if there is one. */
  adoptStaged(disk: VolumeDisk): Promise<void>;
  readIdleDescription(setId: string): Promise<VmDescription | undefined>;
  /** Works like `findDamage`, for an idle set that has been a copy. */
  findIdleDamage(setId: string): Promise<string | undefined>;
  readIdleBaseline(setId: string): Promise<Baseline | undefined>;
  /** Works like `clone` without reading the data. It refuses in more cases. */
  share(setId: string, disk: string): Promise<boolean>;
  /** Resolves with false if the copy has this disk already, or if the idle set has no usable one. */
  clone(setId: string, disk: string, signal: AbortSignal): Promise<boolean>;
  /** Creates the disks that are missing, unless the copy has had them. @throws BlixardError DISK_MISSING, DISK_FULL */
  ensureDisks(request: CopyRequest, signal: AbortSignal): Promise<void>;
  /** `findDamage` checks these disks from now on. Resolves with the others that it has checked until now. */
  recordDisks(disks: readonly string[]): Promise<readonly string[]>;
  /** A guest may get other files, which is no damage if these disks are a copy again later. */
  forgetDisks(): Promise<void>;
  /** Call this before a change that may make the files smaller. */
  forgetSizes(): Promise<void>;
  /** Notices a file that is missing, replaced, truncated or unreadable. */
  findDamage(onlyDisks?: readonly string[]): Promise<string | undefined>;
  /** This check takes longer, and nobody may write meanwhile. */
  checkTables(onlyDisks?: readonly string[]): Promise<string | undefined>;
  inspect(disk: string): Promise<DiskFacts>;
  /** This works also while the disk has a server. */
  readSize(disk: string): Promise<number>;
  /** Returns the space that the file takes on this host. */
  readUsedBytes(disk: string): Promise<number>;
  resize(disk: string, sizeBytes: number): Promise<void>;
  changeSnapshot(disk: string, action: "take" | "restore" | "discard", tag: string): Promise<void>;
  remove(disk: string): Promise<void>;
  /** It has no effect if the file exists. */
  createEmpty(disk: string, sizeBytes: number): Promise<void>;
  /** The incoming file of this volume becomes its staged one. */
  stage(volume: string): Promise<void>;
  /** Removes the incoming and staged files of volumes. */
  removeArrivals(isOver: (volume: string) => boolean): Promise<void>;
  readSnapshotRecord(): Promise<SnapshotRecord>;
  writeSnapshotRecord(record: SnapshotRecord): Promise<void>;
}

/**
 * Each server is a process that writes to one disk of a copy. It syncs each write, and outlives the daemon. The one with the
 * name `LEASE_SERVER` has no disk, and only answers probes.
 */
export interface DiskServers {
  /** Returns the disks that may have a server, also one of an earlier daemon. */
  list(): Promise<readonly string[]>;
  /** End the previous server of the disk first. @throws BlixardError PORT_TAKEN, TOOL_MISSING, DISK_FULL */
  start(disk: string): Promise<ServerAddress>;
  /** Undefined: none runs. */
  find(disk: string): ServerAddress | undefined;
  connect(server: ServerAddress): Promise<BlockDevice & Disposable>;
  /** Afterwards, it writes no more. Idempotent. @throws BlixardError HYPERVISOR_UNRESPONSIVE */
  end(disk: string): Promise<void>;
}

export type ServerAddress = Pick<Ticket, "port" | "key">;
