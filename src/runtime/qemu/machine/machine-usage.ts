/** Resource usage of a machine: on the host from /proc, of its disks from QEMU, in the guest from its agent. */
import { BlixardError } from "#base/errors.ts";
import { readProcessStat } from "#process/identity.ts";
import type { DiskUsage, MachineUsage } from "../../runtime.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { isDiskNode } from "../plan/qemu-arguments.ts";
import { type QmpReply, query } from "../monitor/qmp-query.ts";

// USER_HZ, which is constant for programs, and the page size of x86-64.
const TICKS_PER_SECOND = 100;
const PAGE_BYTES = 4096;

/** @throws BlixardError HYPERVISOR_UNRESPONSIVE if the process has ended */
export async function readMachineUsage(
  pid: number | undefined,
  disks: readonly string[],
  execute: Execute,
): Promise<Pick<MachineUsage, "cpuSeconds" | "memoryResidentBytes" | "disks">> {
  const blockStats = disks.length === 0 ? [] : await query(execute, "query-blockstats");
  const stat = pid === undefined ? undefined : readProcessStat(pid);
  if (stat === undefined) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor is gone");
  return {
    cpuSeconds: { user: stat.userTicks / TICKS_PER_SECOND, system: stat.systemTicks / TICKS_PER_SECOND },
    memoryResidentBytes: stat.residentPages * PAGE_BYTES,
    disks: usageOfDisks(blockStats, disks),
  };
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
  return names.flatMap((name, index) => {
    const stats = blocks.find((block) => isDiskNode(block["node-name"], index, name))?.stats;
    if (stats === undefined) return [];
    return {
      name,
      readBytes: stats.rd_bytes ?? 0,
      writtenBytes: stats.wr_bytes ?? 0,
      readOperations: stats.rd_operations ?? 0,
      writeOperations: stats.wr_operations ?? 0,
    };
  });
}
