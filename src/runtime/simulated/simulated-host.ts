/**
 * A host without real guests. Its guests and disks outlive the daemon, as they do with a guardian and a file system.
 * The driver `simulated` uses it in a real daemon, and the simulator adds delays, faults and writes.
 *
 * The content of a disk is one number, which stands for its last write (`disks/memory/disk-data.ts`).
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import type { PartDestination, PartSource } from "#model/backup/archive.ts";
import type { GuestFreeze } from "#model/cluster/guest-lease.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import type { MemoryLogFiles } from "../log-files.ts";
import type { GuestNotice } from "../guest/guest-events.ts";
import type { DiskFault, DriveError, LaunchRequest, Runtime } from "../runtime.ts";
import type { Tasks } from "#base/tasks.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";
import type { ProgramRequest, ProgramStatus } from "../machine-programs.ts";

/** A new disk has this content. */
export const EMPTY = 0;
/** A disk has this content after its data has changed by itself. */
export const GARBAGE = -1;

export interface SimulatedHostOptions {
  /** The host's own clock. It keeps running when a daemon is killed. */
  readonly clock: Clock;
  /** The clock of leases. Default: the monotonic clock. */
  readonly readUptimeMs?: () => number;
  /** Default: nothing takes time. */
  readonly durationOf?: (work: SimulatedWork) => number;
  /** The host asks this at each chance for the fault. Default: nothing fails. */
  readonly happens?: (fault: SimulatedFault) => boolean;
  /**
   * The writes of guests go to their copies directly, not through the daemons. The result is undefined while that host
   * is off or cannot be reached. Without this function, guests do not write, and their copies never fall silent.
   */
  readonly reach?: (hostName: string) => SimulatedHost | undefined;
  /** Like `reach`, but for a single packet, whose answer may still be lost. Default: `reach`. */
  readonly sendTo?: (hostName: string) => SimulatedHost | undefined;
  /** The host calls this synchronously, after the change. */
  readonly onEvent?: (event: HostEvent) => void;
  /**
   * The host exists only in the memory of one daemon. It has lost the disks of earlier daemons, so it creates empty ones
   * instead of reporting that they are missing. Its lease ends with `Runtime.stop`.
   */
  readonly endsWithDaemon?: boolean;
  /** The guests of this VM never become ready, and their image is not known to report. */
  readonly isSilent?: (vmId: string) => boolean;
  /** The guest cannot make the roots of these programs. */
  readonly refusesPlan?: (request: ProgramRequest) => boolean;
  /** The saved memory of this VM does not fit the host any more. */
  readonly refusesMemory?: (vmId: string) => boolean;
}

/** `call`: a request to the hypervisor or the guardian. `file`: one durable change. `transfer`: disks or memory travel. */
export type SimulatedWork = "call" | "file" | "launch" | "boot" | "shutdown" | "transfer";

export type SimulatedFault = "launch_fails" | "boot_hangs" | "shutdown_is_ignored" | "call_fails" | "disk_is_full";

/**
 * - `failing`: every write and every change of a file fails, and a guest that writes is halted.
 * - `full`: that holds only for what needs space.
 * - `hanging`: writes and changes wait until the state changes.
 * - `crawling`: each of them takes `crawlMs`, by default `CRAWL_MS`.
 */
export type DriveState = "well" | "failing" | "full" | "hanging" | "crawling";

export type HostEvent =
  /** A guest can now read and write these disks. After `boot`, `resume` and `arrival`, they are all that it has. */
  | {
      readonly kind: "disks_opened";
      readonly vmId: string;
      readonly how: "boot" | "resume" | "arrival" | "plug";
      readonly disks: readonly GuestDisk[];
    }
  /** A running guest has given these programs new processes. */
  | { readonly kind: "programs_started"; readonly vmId: string; readonly programs: readonly SimulatedProgram[] }
  /** The guest has ended, for whatever reason. */
  | { readonly kind: "ended"; readonly vmId: string; readonly cause: VmExitCause; readonly wasFrozen: boolean }
  /** The guest has begun a write, which these disks now contain. */
  | { readonly kind: "written"; readonly vmId: string; readonly disks: readonly GuestDisk[] }
  /** The guest was told that this content is durable: after its own sync, a clean shutdown, or an unmount. */
  | { readonly kind: "synced"; readonly vmId: string; readonly disks: readonly GuestDisk[] }
  /** The lease of the guest has ended, or it runs again. */
  | { readonly kind: "frozen" | "thawed"; readonly vmId: string }
  /** The link of the guest is no longer held down. */
  | { readonly kind: "connected"; readonly vmId: string }
  /** Something other than a guest's write or a fault has deleted or overwritten a disk or the file of a volume. */
  | { readonly kind: "erased"; readonly what: string }
  /** A caller has broken a rule of the Runtime port. For example, it has removed the disks of a running guest. */
  | { readonly kind: "misused"; readonly message: string };

export interface GuestDisk {
  /** Its name in the VM's spec, or "root". */
  readonly name: string;
  readonly volumeId: string | undefined;
  readonly isPersistent: boolean;
  readonly content: number;
}

/** It is ready and listens from its start. A story can change that. */
export interface SimulatedProgram extends ProgramStatus {
  /** Each process on a host has another number. */
  readonly process: number;
  state: ProgramStatus["state"];
  exit?: ProgramStatus["exit"];
  isListening: boolean;
}

export interface SimulatedGuest {
  /** It has the programs of the last plan. */
  readonly request: LaunchRequest & ProgramRequest;
  readonly programs: ReadonlyMap<string, SimulatedProgram>;
  readonly vmId: string;
  /** `halted`: it is paused or saved, or has been sent to another host. `arriving`: it has not run here yet. */
  readonly state: "booting" | "ready" | "halted" | "arriving";
  readonly disks: readonly GuestDisk[];
  /**
   * Writes to all its disks at one moment. Has no effect while it is not ready, or while its writes wait for its copy.
   * A write without a sync can be lost when the host loses its power.
   */
  write(contentOf: (disk: GuestDisk) => number, options: { readonly sync: boolean }): void;
  /** Its open write has waited since this monotonic time, for its drive or for its copy. */
  readonly waitingSinceMs: number | undefined;
  /** Its lease has ended, so it is halted. */
  readonly isFrozen: boolean;
  readonly freeze: GuestFreeze | undefined;
  /** Its link is down, so nobody can see it. */
  readonly isNetworkHeld: boolean;
  /** Its ports and its shell do not answer. Otherwise, every port answers with the status 200. */
  isHung: boolean;
  /** It reports this about its file systems. */
  diskUse: readonly DiskUse[];
  /** The guest ends by itself. */
  end(cause: VmExitCause): void;
  /** It is halted because it was sent to another host, where it may run already. */
  readonly hasLeft: boolean;
  /** Its writes fail, so it is halted until `repairDisk`. */
  failDisk(fault: DiskFault): void;
  repairDisk(): void;
  /** It tells its node something, as its agent would. */
  notify(notice: GuestNotice): void;
  /** Connects to an OTLP port as a program in the guest. The result is undefined if nobody accepts the connection. */
  connectTelemetry(): Duplex | undefined;
}

/** The server of one disk of a copy, as the relay on another host sees it. */
export interface ServedFile {
  readonly sizeBytes: number;
  readonly hasEnded: boolean;
  /** It gets no processor time. */
  readonly isStalled: boolean;
  /** Says whether the drive lets a write wait on that has waited for this long. */
  delays(waitedMs: number): boolean;
  /** A client connects. The result disconnects it, and the server ends with the last one. */
  connect(): () => void;
  /** Writes and syncs a block. Returns the error of the drive, if it refuses. */
  write(write: { readonly index: number; readonly block: Block }): DriveError | undefined;
}

/** A block of a simulated disk. */
export interface Block {
  /** Counts the writes to the disk. 0: this block was never written. */
  readonly serial: number;
  readonly content: number;
  readonly checksum: number;
}

/** A disk of a VM, a copy of one, one that was set aside, or the file of a volume. Snapshots are not listed. */
export interface StoredDisk {
  /** It says where the disk is, for messages. */
  readonly path: string;
  /** Hard links to one file have the same ID, and a file keeps it when it is moved. */
  readonly fileId: number;
  readonly content: number;
  /** Returns the names of the snapshots that the file has, and that its directory lists for it. */
  readonly snapshots: () => readonly string[];
  /** The file is gone, which checks of the runtime notice. */
  destroy(): void;
  /** Its content becomes `GARBAGE`. Only a scrub notices that, and a guest that boots from it never becomes ready. */
  rot(): void;
  /** The file stays, but cannot be opened as a disk any more, which checks of the runtime notice. */
  corrupt(): void;
  /** The drive fails each read of this file by a comparison. A clone of the file can be read. */
  loseSector(): void;
}

export interface SimulatedHost {
  /** The runtime of one daemon. Its work waits on this clock, so it stops where it is when that daemon is killed. */
  createRuntime(daemonClock: Clock, tasks: Tasks): Runtime;
  readonly guests: ReadonlyMap<string, SimulatedGuest>;
  storedDisks(): readonly StoredDisk[];
  /** All guests end, and the disks lose what was not synced. */
  losePower(): void;
  /** The guardian ends with all guests. The disks lose nothing. @param next.cannotSign as in release 0.2.0 */
  loseGuardian(next?: { readonly cannotSign: boolean }): void;
  /** Its guardian answers those of other hosts. */
  readonly isWitness: boolean;
  /** The guardian of another host asks for its lease with this packet. Returns the answer. */
  answerGuardian(packet: string): string | undefined;
  /** Reads this part as a backup does. @throws BlixardError BACKUP_INTERRUPTED if the reading has given way */
  readPart(part: PartSource): number;
  writePart(part: PartDestination, content: number): void;
  /** The state outlives a power cut. Guests that the drive has halted run again as soon as it refuses no writes. */
  setDrive(state: DriveState, options?: { readonly crawlMs?: number }): void;
  readonly driveState: DriveState;
  /** Meanwhile, the servers of copies get no processor time. The kernel still answers. */
  setStarved(isStarved: boolean): void;
  /** The relays and the servers of copies crash. */
  killCopyProcesses(): void;
  /** The relays of other hosts call this with the key of a ticket. */
  findServer(key: string): ServedFile | undefined;
  /** Works like `Runtime.keptVmIds`. */
  keptVmIds(): readonly string[];
  readonly logFiles: MemoryLogFiles;
}
