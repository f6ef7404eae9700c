/**
 * Makes the serial log follow its VM (`model/vm/vm-log.ts`). The files say what is left to do, so a restarted daemon
 * continues, and every step can be repeated.
 *
 *   the VM is here ──► its log is trimmed; during a migration, or with a disk copy, the other node gets new output
 *   the VM leaves  ──► its own files become a part that has ended, and outlive its disks
 *   the VM is gone ──► all parts go to its node, and are deleted here when that node has stored them
 *   it is deleted  ──► its parts stay here for a while (`log-archive.ts`)
 *
 * The old node pushes its parts, because a drained node is switched off. The log has no record in the store: otherwise,
 * a drain or a move back would wait for a node that the VM does not have yet. A drained node therefore gives the log to
 * any other node, which passes it on.
 */
import { atMost, backoffMs } from "#base/waiting.ts";
import { chooserOf, type FormerVm } from "#model/log/kept-logs.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import {
  type LogFile,
  logFileName,
  type LogPart,
  type LogPiece,
  orderLogFiles,
  partsOf,
  planAppend,
  planTrim,
  successorAddressOf,
} from "#model/vm/vm-log.ts";
import { createVmQueues } from "#runtime/vm-queues.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { AssignmentEvent, ControlPlane, PeerNodes } from "../control-plane.ts";
import type { NodeLogs } from "../machines.ts";
import { createLogArchive, type LogArchiveOptions } from "./log-archive.ts";
import { readFrom } from "./read-log.ts";

export interface LogCourier extends Omit<NodeLogs, "searchLogs"> {
  /** Call it after the supervisors have followed the event. */
  follow(event: AssignmentEvent): void;
  /** Call it when the VM's last guest here has ended, before its files are removed. */
  leave(assignment: VmAssignment): Promise<void>;
  /** Stores a piece from another node, if there is one. Returns how much this node has of each part. */
  receive(vmId: string, piece: LogPiece | undefined): Promise<readonly LogPart[]>;
  /** Drops the oldest output if the log is beyond its limits. */
  trim(vmId: string): Promise<void>;
  /** No file of the log is renamed or handed over while `read` runs. */
  withFiles(vmId: string, read: (files: readonly LogFile[]) => Promise<void>, signal: AbortSignal): Promise<void>;
  /** Returns the deleted VMs of a project whose logs are here. */
  deletedVms(projectId: string): Promise<readonly FormerVm[]>;
}

export interface LogCourierOptions extends LogArchiveOptions {
  readonly controlPlane: Pick<ControlPlane, "findLogDestination">;
  readonly peerNodes: Pick<PeerNodes, "appendLog">;
  readonly telemetry: Pick<Telemetry, "logger" | "metrics" | "tasks">;
  readonly logBytes?: number;
  readonly stopped: AbortSignal;
}

type NextPass = "never" | "retry" | { readonly delayMs: number };

const MIRROR_INTERVAL_MS = 1_000;
const TRIM_INTERVAL_MS = 60_000;
const SWEEP_INTERVAL_MS = 10 * 60_000;
const RETRY = { initialMs: 100, maximumMs: 5_000 };
/** A drained node should be done before it reports that the VM has left. After this time, only the drain waits. */
const LEAVE_MS = 30_000;
const FAILURES_BEFORE_WARNING = 8;

export function createLogCourier(options: LogCourierOptions): LogCourier {
  const { logFiles, findVm, controlPlane, clock, stopped } = options;
  const { logger, tasks } = options.telemetry;
  const stored = createStoredLogs(options);
  const { archive } = stored;
  const passes = createVmQueues();
  const followed = new Map<string, { readonly replaced: AbortController; isInPass: boolean }>();
  /** Remembers what the successor of each VM was sent last. */
  const mirrored = new Map<string, string>();
  /** VMs about which another node has asked since their hand-over began. That node relies on the answer. */
  const asked = new Set<string>();
  const unsent = new Set<string>();
  const sweepTask = { name: "vm_log", warning: "could not drop the logs of deleted VMs" } as const;
  const sweep = (): Promise<number> => archive.sweep().then(() => SWEEP_INTERVAL_MS);
  tasks.repeat({ ...sweepTask, clock, backoff: SWEEP_INTERVAL_MS, signal: stopped }, sweep).start(SWEEP_INTERVAL_MS);

  async function keep(vmId: string, assignment: VmAssignment | undefined): Promise<NextPass> {
    if (assignment?.role === "former") return "retry";
    unsent.delete(vmId);
    await stored.trim(vmId);
    const files = await stored.listWithOwn(vmId);
    const address = assignment && successorAddressOf(assignment);
    if (address === undefined) {
      mirrored.delete(vmId);
      const mayShrink = files.some(({ kind }) => kind === "piece");
      return mayShrink ? { delayMs: TRIM_INTERVAL_MS } : "never";
    }
    const news = JSON.stringify([assignment?.migration?.epoch, assignment?.diskCopy, partsOf(files)]);
    if (mirrored.get(vmId) !== news) await send(options, vmId, files, address);
    mirrored.set(vmId, news);
    return { delayMs: MIRROR_INTERVAL_MS };
  }

  async function handOver(vmId: string): Promise<NextPass> {
    mirrored.delete(vmId);
    asked.delete(vmId);
    const files = await stored.list(vmId);
    const destination =
      files.length === 0 ? ({ kind: "discard" } as const) : await controlPlane.findLogDestination(vmId);
    if ("address" in destination) {
      unsent.add(vmId);
      await send(options, vmId, files, destination.address);
    }
    unsent.delete(vmId);
    if (destination.kind === "later" || destination.kind === "relay") return "retry";
    return stored.change(vmId, async () => {
      // The VM may be coming back, and two nodes must not both delete what the other one has.
      if (asked.has(vmId)) return "retry";
      if (destination.kind === "discard" && (await archive.keep(vmId))) tasks.run(sweepTask, archive.sweep);
      else await stored.discard(vmId, files);
      return "never";
    });
  }

  /** Replaces the earlier passes of this VM. @param left called after the first pass, for a VM that has left */
  function follow(vmId: string, delayMs = 0, left?: () => void): void {
    const own = { replaced: new AbortController(), isInPass: false };
    followed.get(vmId)?.replaced.abort();
    followed.set(vmId, own);
    const warning = "could not send the log of a VM to another node; trying again";
    const signal = AbortSignal.any([own.replaced.signal, stopped]);
    const task = { name: "vm_log", vmId, warning, toleratedFailures: FAILURES_BEFORE_WARNING, signal } as const;
    let retries = 0;
    const work = (): Promise<NextPass> => {
      const vm = left === undefined ? findVm(vmId) : undefined;
      return vm === undefined ? handOver(vmId) : keep(vmId, vm.assignment);
    };
    async function pass(): Promise<number | "done"> {
      own.isInPass = true;
      const next = await passes(vmId, work, stopped).finally(() => {
        own.isInPass = false;
        left?.();
        left = undefined;
      });
      if (next === "retry") return backoffMs(retries++, RETRY);
      retries = 0;
      if (next !== "never") return next.delayMs;
      if (followed.get(vmId) === own) followed.delete(vmId);
      return "done";
    }
    tasks.repeat({ ...task, clock, backoff: RETRY }, pass).start(delayMs);
  }

  async function deletedVms(projectId: string): Promise<readonly FormerVm[]> {
    return (await archive.vms()).filter((vm) => vm.projectId === projectId);
  }

  async function resume(): Promise<void> {
    await archive.sweep();
    for (const vmId of await logFiles.vmIds()) if (archive.filesOf(vmId) === undefined) follow(vmId);
  }

  return {
    follow(event) {
      if (event.kind === "withdrawn") return;
      for (const assignment of event.kind === "snapshot" ? event.assignments : [event.assignment]) {
        if (successorAddressOf(assignment) !== undefined) follow(assignment.vmId);
      }
      if (event.kind === "snapshot") tasks.run({ name: "vm_log", warning: "could not list the logs of VMs" }, resume);
    },
    async leave(assignment) {
      const { vmId } = assignment;
      // A full disk must not keep the VM here.
      await stored.close(assignment).catch((error: unknown) => {
        logger.warn("could not keep the log of a VM that leaves this node", { "blixard.vm.id": vmId }, error);
      });
      if (archive.filesOf(vmId) !== undefined) tasks.run(sweepTask, archive.sweep);
      else if (!stopped.aborted)
        await atMost(clock, LEAVE_MS, new Promise<void>((resolve) => follow(vmId, 0, resolve)));
    },
    async receive(vmId, piece) {
      asked.add(vmId);
      // A pass that has begun may not see what arrives now.
      if (followed.get(vmId)?.isInPass !== false) follow(vmId, RETRY.initialMs);
      return stored.append(vmId, piece);
    },
    trim: stored.trim,
    withFiles(vmId, read, signal) {
      const archived = () => (findVm(vmId) === undefined ? archive.filesOf(vmId) : undefined);
      return stored.change(vmId, async () => read(archived() ?? (await stored.listWithOwn(vmId))), signal);
    },
    deletedVms,
    async deleteLogs({ projectId, deleted, presentIds }) {
      let count = 0;
      for (const { id } of (await deletedVms(projectId)).filter(chooserOf(deleted)))
        if (!presentIds.includes(id) && (await archive.delete(id))) count++;
      return count;
    },
    countUnsentLogs: () => unsent.size,
  };
}

/** Changes the log files on this node, one change at a time for each VM. */
function createStoredLogs(options: LogCourierOptions) {
  const { logFiles, findVm } = options;
  const change = createVmQueues();
  const archive = createLogArchive(options, change);
  const epochHere = (vmId: string) => findVm(vmId)?.assignment?.epoch;
  const list = async (vmId: string, ownEpoch?: number) => orderLogFiles(await logFiles.list(vmId), ownEpoch);
  const listWithOwn = (vmId: string) => list(vmId, epochHere(vmId));
  const trim = (vmId: string) =>
    change(vmId, async () => remove(vmId, planTrim(await listWithOwn(vmId), options.logBytes)));

  async function remove(vmId: string, files: readonly LogFile[]): Promise<void> {
    for (const { name } of files) await logFiles.remove(vmId, name);
  }

  async function endOwnPart(vmId: string, epoch: number): Promise<void> {
    const files = await list(vmId, epoch);
    for (const file of files)
      if (file.kind === "own") await logFiles.rename(vmId, file.name, logFileName(file, "piece"));
    const end = partsOf(files).find((part) => part.epoch === epoch) ?? { epoch, offset: 0 };
    await logFiles.append(vmId, logFileName(end, "end"), new Uint8Array());
  }

  async function discard(vmId: string, files: readonly LogFile[]): Promise<void> {
    await remove(vmId, files);
    await archive.forget(vmId);
  }

  function close(assignment: VmAssignment): Promise<void> {
    const { vmId, epoch, operationKind } = assignment;
    return change(vmId, async () => {
      await endOwnPart(vmId, epoch);
      await archive.describe(assignment);
      if (operationKind === "delete" && !(await archive.keep(vmId))) await discard(vmId, await list(vmId));
    });
  }

  async function append(vmId: string, piece: LogPiece | undefined): Promise<readonly LogPart[]> {
    const ownEpoch = epochHere(vmId);
    await change(vmId, async () => {
      // The other node has these bytes from this one.
      if (piece === undefined || piece.epoch === ownEpoch) return;
      for (const [name, data] of planAppend(await list(vmId), piece)) await logFiles.append(vmId, name, data);
    });
    await trim(vmId);
    return partsOf(await list(vmId, ownEpoch));
  }

  return { archive, change, list, listWithOwn, trim, discard, close, append };
}

async function send(
  options: LogCourierOptions,
  vmId: string,
  files: readonly LogFile[],
  address: string,
): Promise<void> {
  const { logFiles, peerNodes, stopped } = options;
  const known = await peerNodes.appendLog(vmId, address, undefined, stopped);
  for (const { epoch, offset, isComplete } of partsOf(files)) {
    const theirs = known.find((part) => part.epoch === epoch) ?? { epoch, offset: 0, isComplete: false };
    if (theirs.offset >= offset && (theirs.isComplete || !isComplete)) continue;
    const part = files.filter((file) => file.epoch === epoch);
    for await (const block of readFrom({ logFiles, vmId }, part, theirs)) {
      await peerNodes.appendLog(vmId, address, { ...block, isLast: block.data.length === 0 }, stopped);
    }
  }
}
