/**
 * Declares what the API needs from the node of a VM. The agent implements it for the VMs of its own node, and
 * `peer/remote-machines.ts` for those of another node. Every method throws VM_NOT_ON_NODE if the VM is not there.
 */
import type { LogDeletion, LogQuery, NodeLogPage } from "#model/log/log-query.ts";
import type { NodeUsage, UsagePoint, VmUsage } from "#model/usage.ts";
import type { EarlierStay, LogPosition } from "#model/vm/vm-log.ts";
import type { SnapshotChange, VmSnapshot } from "#disks/rules/vm-snapshot.ts";
import type { GuestCommand, GuestFiles, GuestProcess } from "#runtime/guest-channel.ts";
import type { GuestSave, MachineConsole } from "#runtime/runtime.ts";
import type { Duplex } from "node:stream";
import type { Listener } from "#model/network/listeners.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";

export interface Machines {
  /** The stored serial log and, with `follow`, new output. */
  readLog(vmId: string, options: ReadLogOptions, signal: AbortSignal): AsyncIterable<LogChunk>;
  /** @throws BlixardError VM_STATE_CONFLICT if no guest runs, GUEST_CHANNEL_UNAVAILABLE */
  openConsole(vmId: string, signal: AbortSignal): Promise<MachineConsole>;
  /** Connects to the guest's SSH server, without using its network. @throws BlixardError as `openConsole` */
  openSsh(vmId: string, signal: AbortSignal): Promise<MachineConsole>;
  /** Saves a running guest for a template. @throws BlixardError as `Runtime.save` */
  saveGuest(vmId: string, signal: AbortSignal): Promise<GuestSave>;
  /** The oldest comes first. */
  listSnapshots(vmId: string): Promise<readonly VmSnapshot[]>;
  /** @throws BlixardError SNAPSHOT_UNSUPPORTED, and as `Runtime.changeSnapshots` */
  changeSnapshots(vmId: string, change: SnapshotChange): Promise<VmSnapshot>;
}

export interface ReadLogOptions {
  readonly follow: boolean;
  /** Number of bytes from the end. 0: everything. */
  readonly tailBytes: number;
  /** Number of lines from the end, instead of bytes. */
  readonly tailLines?: number | undefined;
  /** Continues at the end of an earlier chunk, instead of a tail. */
  readonly after?: LogPosition | undefined;
  /** The log should have a part from each of them. */
  readonly earlier?: readonly EarlierStay[] | undefined;
}

/** Its data may be empty. */
export interface LogChunk {
  readonly data: Uint8Array;
  /** Number of missing bytes before this chunk. */
  readonly skippedBytes: number;
  readonly end?: LogPosition | undefined;
  /** This node has not handed over the output that belongs here. */
  readonly missingNodeId?: string | undefined;
}

/** Reads one page from the logs of the present and deleted VMs of one node. */
export type SearchLogs = (query: LogQuery, signal: AbortSignal) => Promise<NodeLogPage>;

/** The logs of all VMs that one node has or had. */
export interface NodeLogs {
  readonly searchLogs: SearchLogs;
  /** Deletes the logs of deleted VMs, and returns their number. */
  readonly deleteLogs: (deletion: LogDeletion) => Promise<number>;
  /** Returns the number of logs that another node is still to get. It leaves out those of VMs that have no node. */
  readonly countUnsentLogs: () => number;
}

/** Reaches into the guests of one node. All but `findCommand` throw VM_NOT_ON_NODE, VM_STATE_CONFLICT, and as `GuestChannel`. */
export interface Guests {
  /** The command gets a span in the active trace, and that span as TRACEPARENT. */
  runCommand(vmId: string, command: GuestCommand, signal: AbortSignal): Promise<GuestProcess & { readonly id: string }>;
  /** Undefined: the VM has no command with this ID, or it has ended. */
  findCommand(vmId: string, id: string): GuestProcess | undefined;
  files(vmId: string, user: string | undefined, program: string | undefined): GuestFiles;
  connectPort(vmId: string, port: number, signal: AbortSignal): Promise<Duplex>;
  listListeners(vmId: string, signal: AbortSignal): Promise<readonly Listener[] | undefined>;
  measureDisks(vmId: string, signal: AbortSignal): Promise<readonly DiskUse[]>;
}

/** Reads the usage that one node has measured. Histories are oldest first, without the steps that have no figures. */
export interface UsageReader {
  /** Without the VMs that have no guest here, or whose hypervisor hangs. */
  currentVms(vmIds: ReadonlySet<string>, signal: AbortSignal): Promise<readonly VmUsage[]>;
  /** The mean of the last half minute, in CPUs. */
  recentCpu(vmId: string): number | undefined;
  vmHistory(vmId: string, historyMs: number): Promise<readonly UsagePoint[]>;
  currentNode(): NodeUsage;
  nodeHistory(historyMs: number): Promise<readonly UsagePoint[]>;
}
