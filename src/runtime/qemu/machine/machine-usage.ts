/** Resource usage of a machine: on the host from /proc, of its disks from QEMU, in the guest from its agent. */
import { BlixardError } from "#base/errors.ts";
import { readProcessStat } from "#process/identity.ts";
import type { DiskUsage, MachineUsage } from "../../runtime.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { isDiskNode } from "../plan/qemu-arguments.ts";

// USER_HZ, which is constant for programs, and the page size of x86-64.
const TICKS_PER_SECOND = 100;
const PAGE_BYTES = 4096;

/** @throws BlixardError HYPERVISOR_UNRESPONSIVE if the process has ended */
export async function readMachineUsage(
  pid: number | undefined,
  disks: readonly string[],
  execute: Execute,
): Promise<Pick<MachineUsage, "cpuSeconds" | "memoryResidentBytes" | "disks">> {
  const blockStats = disks.length === 0 ? [] : await execute("query-blockstats");
  const stat = pid === undefined ? undefined : readProcessStat(pid);
  if (stat === undefined) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor is gone");
  return {
    cpuSeconds: { user: stat.userTicks / TICKS_PER_SECOND, system: stat.systemTicks / TICKS_PER_SECOND },
    memoryResidentBytes: stat.residentPages * PAGE_BYTES,
    disks: parseBlockStats(blockStats, disks),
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

/** Parses the reply to `query-blockstats`. */
function parseBlockStats(answer: unknown, names: readonly string[]): DiskUsage[] {
  const blocks: readonly unknown[] = Array.isArray(answer) ? answer : [];
  return names.flatMap((name, index) => {
    const block = blocks.find((entry) => isDiskNode(asRecord(entry)["node-name"], index));
    const stats = asRecord(asRecord(block)["stats"]);
    if (block === undefined) return [];
    return {
      name,
      readBytes: asCount(stats["rd_bytes"]),
      writtenBytes: asCount(stats["wr_bytes"]),
      readOperations: asCount(stats["rd_operations"]),
      writeOperations: asCount(stats["wr_operations"]),
    };
  });
}

function asRecord(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? (value as Readonly<Record<string, unknown>>) : {};
}

function asCount(value: unknown): number {
  return typeof value === "number" && value >= 0 ? value : 0;
}
