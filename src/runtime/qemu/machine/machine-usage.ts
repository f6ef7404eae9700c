/** Resource usage of a machine: on the host from /proc and its control group, of its disks from QEMU. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { CGROUP_ROOT } from "#guardian/control-groups.ts";
import { tapNameOf } from "#network/guest-interface.ts";
import { parseProcessStat, readProcessStat } from "#process/identity.ts";
import { readOrEmpty } from "#process/read-file.ts";
import type { DiskUsage, Hindrance, MachineUsage } from "../../runtime.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { isDiskNode } from "../plan/disk-arguments.ts";
import { type QmpReply, query } from "../monitor/qmp-query.ts";

// USER_HZ, which is constant for programs, and the page size of x86-64.
const TICKS_PER_SECOND = 100;
const PAGE_BYTES = 4096;

interface MeasuredMachine {
  readonly vmId: string;
  /** Undefined: it has ended. */
  readonly pid: number | undefined;
  readonly note: Pick<InstanceNote, "disks" | "tapName" | "isInPrivateNetwork">;
  readonly execute: Execute;
}

/** @throws BlixardError HYPERVISOR_UNRESPONSIVE if the process has ended */
export async function readMachineUsage(machine: MeasuredMachine): Promise<MachineUsage> {
  const { pid, note, execute } = machine;
  const blockStats = note.disks.length === 0 ? [] : await query(execute, "query-blockstats");
  const stat = pid === undefined ? undefined : readProcessStat(pid);
  if (stat === undefined) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor is gone");
  return {
    cpuSeconds: { user: stat.userTicks / TICKS_PER_SECOND, system: stat.systemTicks / TICKS_PER_SECOND },
    cpuWaitSeconds: await readWaitSeconds(machine),
    cpuThrottledSeconds: await readThrottledSeconds(pid),
    memoryResidentBytes: stat.residentPages * PAGE_BYTES,
    network: await readNetwork(machine),
    disks: usageOfDisks(blockStats, note.disks),
  };
}

/** Undefined unless the guest has a control group of its own that can limit it. Source: admin-guide/cgroup-v2. */
export async function readThrottledSeconds(pid: number | undefined): Promise<number | undefined> {
  const [, group] = /^0::(.*\/blixard-guests\/.*)$/m.exec(await readOrEmpty(`/proc/${pid}/cgroup`)) ?? [];
  if (group === undefined) return undefined;
  const [, micros] = /^throttled_usec (\d+)$/m.exec(await readOrEmpty(join(CGROUP_ROOT, group, "cpu.stat"))) ?? [];
  return micros === undefined ? undefined : Number(micros) / 1e6;
}

/**
 * Only the virtual CPUs count: other threads come and go, and take their totals along. Source: scheduler/sched-stats.
 */
async function readWaitSeconds({ pid, execute }: MeasuredMachine): Promise<number | undefined> {
  const threadIds = new Set((await query(execute, "query-cpus-fast")).map((cpu) => cpu["thread-id"]));
  let nanos = 0;
  for (const task of await readdir(`/proc/${pid}/task`).catch(() => [])) {
    // QEMU knows the IDs of its own PID namespace, which come last in this line.
    const [, ownId] = /^NSpid:.*\t(\d+)$/m.exec(await readOrEmpty(`/proc/${pid}/task/${task}/status`)) ?? [];
    if (!threadIds.delete(Number(ownId))) continue;
    nanos += Number((await readOrEmpty(`/proc/${pid}/task/${task}/schedstat`)).split(" ")[1]);
    if (threadIds.size === 0) return Number.isNaN(nanos) ? undefined : nanos / 1e9;
  }
  return undefined;
}

/** QEMU's figures show a request to a disk only when it is complete, so this reads the states of its threads. */
export async function readHindrance(pid: number | undefined): Promise<Hindrance | undefined> {
  for (const task of await readdir(`/proc/${pid}/task`).catch(() => [])) {
    const state = parseProcessStat(await readOrEmpty(`/proc/${pid}/task/${task}/stat`))?.state;
    if (state === "T") return "halted";
    if (state === "D") return "disk";
  }
  return undefined;
}

async function readNetwork({ vmId, pid, note }: MeasuredMachine): Promise<MachineUsage["network"]> {
  if (note.tapName === undefined && !note.isInPrivateNetwork) return undefined;
  // The hypervisor runs in the namespace of its tap.
  return parseTapBytes(await readOrEmpty(`/proc/${pid}/net/dev`), tapNameOf(vmId));
}

/** The guest receives the bytes that the tap sends. @param interfaces the text of /proc/net/dev */
export function parseTapBytes(interfaces: string, tapName: string): MachineUsage["network"] {
  const [, sent, received] = new RegExp(String.raw`\b${tapName}: *(\d+)(?: +\d+){7} +(\d+)`).exec(interfaces) ?? [];
  return sent === undefined ? undefined : { receivedBytes: Number(received), sentBytes: Number(sent) };
}

/** CPU time of the hypervisor. 0 if it has ended. */
export function readCpuSeconds(pid: number | undefined): number {
  const stat = pid === undefined ? undefined : readProcessStat(pid);
  return stat === undefined ? 0 : (stat.userTicks + stat.systemTicks) / TICKS_PER_SECOND;
}

/** Memory that the hypervisor uses. 0 if it has ended. */
export function readResidentBytes(pid: number | undefined): number {
  const stat = pid === undefined ? undefined : readProcessStat(pid);
  return (stat?.residentPages ?? 0) * PAGE_BYTES;
}

function usageOfDisks(blocks: QmpReply<"query-blockstats">, names: readonly string[]): DiskUsage[] {
  return names.flatMap((name) => {
    const stats = blocks.find((block) => isDiskNode(block["node-name"], name))?.stats;
    if (stats === undefined) return [];
    return {
      name,
      readBytes: stats.rd_bytes ?? 0,
      writtenBytes: stats.wr_bytes ?? 0,
      readOperations: stats.rd_operations ?? 0,
      writeOperations: stats.wr_operations ?? 0,
      readSeconds: (stats.rd_total_time_ns ?? 0) / 1e9,
      writeSeconds: (stats.wr_total_time_ns ?? 0) / 1e9,
    };
  });
}
