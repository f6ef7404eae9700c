/**
 * Keeps the logs of deleted VMs within limits (`model/log/kept-logs.ts`). They stay where they are. Further files say
 * whose log it is, because the store forgets that, and how old it is:
 *
 *   left.json      the VM has left this node, and may turn out to be deleted
 *   deleted.json   the same file, once that is certain
 *   age            one byte for each hour for which a daemon has kept the log
 */
import { nodeVmLogDropped } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { matchJson } from "#base/json.ts";
import { createQueue } from "#base/slots.ts";
import {
  type Eviction,
  type FormerVm,
  formerVmOf,
  formerVmSchema,
  type KeptLog,
  type KeptLogLimits,
  keptLogLimits,
  planEviction,
} from "#model/log/kept-logs.ts";
import { findLatestTimeMs } from "#model/log/log-frames.ts";
import { type LogFile, logFileName, orderLogFiles } from "#model/vm/vm-log.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { LogFiles } from "#runtime/log-files.ts";
import type { VmQueues } from "#runtime/vm-queues.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { framesBefore } from "./read-frames.ts";

export interface LogArchiveOptions {
  readonly logFiles: LogFiles;
  /** Undefined: the node has nothing of the VM but its log. An orphan may have no assignment. */
  readonly findVm: (vmId: string) => { readonly assignment: VmAssignment | undefined } | undefined;
  readonly keptLimits?: KeptLogLimits;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "metrics">;
}

/** Call `describe`, `keep` and `forget` in the VM's turn, and the others outside of any turn. */
export interface LogArchive {
  describe(assignment: VmAssignment): Promise<void>;
  /** The VM is deleted. Returns false if its log is empty, or was not described. */
  keep(vmId: string): Promise<boolean>;
  /** Removes the description. */
  forget(vmId: string): Promise<void>;
  /** Undefined: the log is not in the archive. */
  filesOf(vmId: string): readonly LogFile[] | undefined;
  vms(): Promise<readonly FormerVm[]>;
  /** Returns false if the log is not in the archive, or its VM is back. */
  delete(vmId: string): Promise<boolean>;
  /** Drops what is beyond the limits. */
  readonly sweep: () => Promise<void>;
}

interface ArchivedLog extends KeptLog {
  /** Followers ask every second, and these files no longer change. */
  readonly files: readonly LogFile[];
  savedHours: number;
}

const LEFT = "left.json";
const DELETED = "deleted.json";
const AGE = "age";
const HOUR_MS = 3_600_000;

export function createLogArchive(options: LogArchiveOptions, inTurn: VmQueues): LogArchive {
  const { logFiles, findVm, clock, keptLimits = keptLogLimits } = options;
  const counterOf = (reason: string) => options.telemetry.metrics.bind(nodeVmLogDropped, { "error.type": reason });
  const dropped = { expired: counterOf("expired"), no_room: counterOf("no_room") };
  const logs = new Map<string, ArchivedLog>();
  const alone = createQueue();
  let isLoaded = false;

  async function admit(vmId: string, descriptions: readonly string[]): Promise<boolean> {
    const stored = await logFiles.list(vmId);
    const files = orderLogFiles(stored);
    const bytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const description = stored.find(({ name }) => descriptions.includes(name));
    if (description === undefined || bytes === 0) return false;
    const content = await logFiles.read(vmId, description.name, 0, description.sizeBytes);
    const vm = matchJson(formerVmSchema, Buffer.from(content).toString());
    if (vm?.id !== vmId) return false;
    if (description.name === LEFT) await logFiles.rename(vmId, LEFT, DELETED);
    const savedHours = stored.find(({ name }) => name === AGE)?.sizeBytes ?? 0;
    const sinceMs = logs.get(vmId)?.sinceMs ?? clock.monotonicMs() - savedHours * HOUR_MS;
    logs.set(vmId, { vm, bytes, files, sinceMs, savedHours });
    return true;
  }

  async function load(): Promise<void> {
    if (isLoaded) return;
    for (const vmId of await logFiles.vmIds()) await inTurn(vmId, () => admit(vmId, [DELETED]));
    isLoaded = true;
  }

  async function forget(vmId: string): Promise<void> {
    logs.delete(vmId);
    for (const name of [AGE, LEFT, DELETED]) await logFiles.remove(vmId, name);
  }

  /** The VM is back from the trash, and has its log again. */
  function isBack(vmId: string): boolean {
    return (findVm(vmId)?.assignment?.role ?? "former") !== "former";
  }

  async function deleteLog(vmId: string): Promise<boolean> {
    const log = logs.get(vmId);
    if (log === undefined || isBack(vmId)) return false;
    for (const { name } of log.files) await logFiles.remove(vmId, name);
    await forget(vmId);
    return true;
  }

  async function evict({ log, reason, keptBytes }: Eviction<ArchivedLog>): Promise<void> {
    const { id: vmId } = log.vm;
    if (logs.get(vmId) !== log) return;
    if (isBack(vmId)) return forget(vmId);
    let surplusBytes = log.bytes - keptBytes;
    dropped[reason].add(surplusBytes);
    for (const { name, epoch, offset, sizeBytes } of log.files) {
      if (surplusBytes <= 0 && keptBytes > 0) break;
      const restBytes = sizeBytes - surplusBytes;
      const rest = restBytes > 0 ? await logFiles.read(vmId, name, surplusBytes, restBytes) : undefined;
      // This comes first, so that it also works on a full disk.
      await logFiles.remove(vmId, name);
      const restName = logFileName({ epoch, offset: offset + surplusBytes }, "piece");
      if (rest !== undefined) await logFiles.append(vmId, restName, rest);
      surplusBytes -= sizeBytes;
    }
    if (!(await admit(vmId, [DELETED]))) await forget(vmId);
  }

  async function saveAge(log: ArchivedLog): Promise<void> {
    const hours = Math.floor((clock.monotonicMs() - log.sinceMs) / HOUR_MS);
    if (hours <= log.savedHours || logs.get(log.vm.id) !== log) return;
    await logFiles.append(log.vm.id, AGE, new Uint8Array(hours - log.savedHours));
    log.savedHours = hours;
  }

  async function sweep(): Promise<void> {
    await load();
    for (;;) {
      const eviction = planEviction([...logs.values()], keptLimits, clock.monotonicMs());
      if (eviction === undefined) break;
      await inTurn(eviction.log.vm.id, () => evict(eviction));
    }
    for (const log of logs.values()) await inTurn(log.vm.id, () => saveAge(log));
  }

  return {
    async describe(assignment) {
      const { vmId, epoch } = assignment;
      const files = orderLogFiles(await logFiles.list(vmId), epoch).filter((file) => file.epoch === epoch);
      // A search skips a VM that has left before its period, so no line may be later, whatever the clock shows now.
      const latestTimeMs = await findLatestTimeMs(framesBefore({ logFiles, vmId, files }, Infinity)).catch(() => 0);
      const vm = formerVmOf(assignment, Math.max(clock.now(), latestTimeMs));
      if (vm === undefined) return;
      await forget(vm.id);
      await logFiles.append(vm.id, LEFT, Buffer.from(JSON.stringify(vm)));
    },
    keep: (vmId) => admit(vmId, [LEFT, DELETED]),
    forget,
    filesOf: (vmId) => logs.get(vmId)?.files,
    async vms() {
      if (!isLoaded) await alone(load);
      return [...logs.values()].map(({ vm }) => vm);
    },
    delete: (vmId) => inTurn(vmId, () => deleteLog(vmId)),
    sweep: () => alone(sweep),
  };
}
