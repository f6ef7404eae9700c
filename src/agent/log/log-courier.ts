/**
 * Makes the serial log follow its VM (`model/vm/vm-log.ts`). The files say what is left to do, so a restarted daemon
 * continues, and every step can be repeated.
 *
 *   the VM is here ──► its log is trimmed; during a migration, or with a disk copy, the other node gets new output
 *   the VM leaves  ──► its own files become a part that has ended, and outlive its disks
 *   the VM is gone ──► all parts go to its node, and are deleted here when that node has stored them
 */
import type { Clock } from "#base/clock.ts";
import { atMost, backoffMs, pause } from "#base/waiting.ts";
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
import type { LogFiles } from "#runtime/log-files.ts";
import { createVmQueues } from "#runtime/vm-queues.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { AssignmentEvent, ControlPlane, PeerNodes } from "../control-plane.ts";
import { readFrom } from "./read-log.ts";

export interface LogCourier {
  /** Call it after the supervisors have followed the event. */
  follow(event: AssignmentEvent): void;
  /** Call it when the VM's last guest here has ended, before its files are removed. Never rejects. */
  leave(assignment: VmAssignment): Promise<void>;
  /** Stores a piece from another node, if there is one. Returns how much this node has of each part. */
  receive(vmId: string, piece: LogPiece | undefined): Promise<readonly LogPart[]>;
  /** Drops the oldest output if the log is beyond its limits. */
  trim(vmId: string): Promise<void>;
}

export interface LogCourierOptions {
  readonly logFiles: LogFiles;
  /** Undefined: the node has nothing of the VM but its log. An orphan may have no assignment. */
  readonly findVm: (vmId: string) => { readonly assignment: VmAssignment | undefined } | undefined;
  readonly controlPlane: Pick<ControlPlane, "findLogDestination">;
  readonly peerNodes: Pick<PeerNodes, "appendLog">;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "logger" | "tracing">;
  readonly stopped: AbortSignal;
}

/** When a VM needs the next pass. */
type NextPass = "never" | "retry" | { readonly delayMs: number };

const MIRROR_INTERVAL_MS = 1_000;
const TRIM_INTERVAL_MS = 60_000;
const RETRY = { initialMs: 100, maximumMs: 5_000 };
/** A drained node should be done before it reports that the VM has left. After this time, it goes on in the background. */
const LEAVE_MS = 30_000;
const FAILURES_BEFORE_WARNING = 8;

export function createLogCourier(options: LogCourierOptions): LogCourier {
  const { logFiles, findVm, controlPlane, peerNodes, clock, stopped } = options;
  const { logger, tracing } = options.telemetry;
  const changes = createVmQueues();
  const passes = createVmQueues();
  const timers = new Map<string, AbortController>();
  /** By VM: what its successor was sent last. */
  const mirrored = new Map<string, string>();
  /** VMs about which another node has asked since their hand-over began. That node relies on the answer. */
  const asked = new Set<string>();

  const list = async (vmId: string, ownEpoch?: number): Promise<readonly LogFile[]> =>
    orderLogFiles(await logFiles.list(vmId), ownEpoch);

  function epochHere(vmId: string): number | undefined {
    return findVm(vmId)?.assignment?.epoch;
  }

  async function remove(vmId: string, files: readonly LogFile[]): Promise<void> {
    for (const { name } of files) await logFiles.remove(vmId, name);
  }

  const trim = (vmId: string): Promise<void> =>
    changes(vmId, async () => remove(vmId, planTrim(await list(vmId, epochHere(vmId)))));

  async function send(vmId: string, files: readonly LogFile[], address: string): Promise<void> {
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

  async function keep(vmId: string, assignment: VmAssignment | undefined): Promise<NextPass> {
    if (assignment?.desiredState === "deleted") return "retry";
    await trim(vmId);
    const files = await list(vmId, epochHere(vmId));
    const address = assignment && successorAddressOf(assignment);
    if (address === undefined) {
      mirrored.delete(vmId);
      const mayShrink = files.some(({ kind }) => kind === "piece");
      return mayShrink ? { delayMs: TRIM_INTERVAL_MS } : "never";
    }
    const news = JSON.stringify([assignment?.migration?.epoch, assignment?.diskCopy, partsOf(files)]);
    if (mirrored.get(vmId) !== news) await send(vmId, files, address);
    mirrored.set(vmId, news);
    return { delayMs: MIRROR_INTERVAL_MS };
  }

  async function handOver(vmId: string): Promise<NextPass> {
    mirrored.delete(vmId);
    asked.delete(vmId);
    const files = await list(vmId);
    if (files.length === 0) return "never";
    const destination = await controlPlane.findLogDestination(vmId);
    if ("address" in destination) await send(vmId, files, destination.address);
    if (destination.kind === "later" || destination.kind === "relay") return "retry";
    return changes(vmId, async () => {
      // The VM may be coming back, and two nodes must not both delete what the other one has.
      if (asked.has(vmId)) return "retry";
      await remove(vmId, files);
      return "never";
    });
  }

  /** Never rejects. */
  async function pass(vmId: string, failures = 0, hasLeft = false): Promise<void> {
    const work = (): Promise<NextPass> => {
      const vm = hasLeft ? undefined : findVm(vmId);
      return vm === undefined ? handOver(vmId) : keep(vmId, vm.assignment);
    };
    const next = await passes(vmId, work, stopped).catch((error: unknown): NextPass => {
      if (failures === FAILURES_BEFORE_WARNING && !stopped.aborted) {
        logger.warn("could not send the log of a VM to another node; trying again", { "blixard.vm.id": vmId }, error);
      }
      return "retry";
    });
    if (next === "retry") schedule(vmId, backoffMs(failures, RETRY), failures + 1);
    else if (next !== "never") schedule(vmId, next.delayMs);
  }

  function schedule(vmId: string, delayMs: number, failures = 0): void {
    const timer = new AbortController();
    timers.get(vmId)?.abort();
    timers.set(vmId, timer);
    // It outlives the call that caused it, so it belongs to no span.
    void tracing.run(undefined, async () => {
      if (!(await pause(clock, delayMs, AbortSignal.any([timer.signal, stopped])))) return;
      if (timers.get(vmId) === timer) timers.delete(vmId);
      await pass(vmId, failures);
    });
  }

  async function endOwnPart(vmId: string, epoch: number): Promise<void> {
    const files = await list(vmId, epoch);
    for (const file of files)
      if (file.kind === "own") await logFiles.rename(vmId, file.name, logFileName(file, "piece"));
    const end = partsOf(files).find((part) => part.epoch === epoch) ?? { epoch, offset: 0 };
    await logFiles.append(vmId, logFileName(end, "end"), new Uint8Array());
  }

  async function resume(): Promise<void> {
    for (const vmId of await logFiles.vmIds()) void pass(vmId);
  }

  return {
    follow(event) {
      if (event.kind === "withdrawn") return;
      for (const assignment of event.kind === "snapshot" ? event.assignments : [event.assignment]) {
        if (successorAddressOf(assignment) !== undefined) void pass(assignment.vmId);
      }
      if (event.kind === "snapshot")
        resume().catch((error: unknown) => logger.warn("could not list the logs of VMs", {}, error));
    },
    async leave(assignment) {
      const { vmId, operationKind } = assignment;
      const close = async (): Promise<void> =>
        operationKind === "delete" ? remove(vmId, await list(vmId)) : endOwnPart(vmId, assignment.epoch);
      // A full disk must not keep the VM here.
      await changes(vmId, close).catch((error: unknown) => {
        logger.warn("could not keep the log of a VM that leaves this node", { "blixard.vm.id": vmId }, error);
      });
      await atMost(clock, LEAVE_MS, pass(vmId, 0, true));
    },
    async receive(vmId, piece) {
      asked.add(vmId);
      if (!timers.has(vmId)) schedule(vmId, RETRY.initialMs);
      const ownEpoch = epochHere(vmId);
      await changes(vmId, async () => {
        // The other node has these bytes from this one.
        if (piece === undefined || piece.epoch === ownEpoch) return;
        for (const [name, data] of planAppend(await list(vmId), piece)) await logFiles.append(vmId, name, data);
      });
      await trim(vmId);
      return partsOf(await list(vmId, ownEpoch));
    },
    trim,
  };
}
