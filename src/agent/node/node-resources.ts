/**
 * Resources of this machine that guests may use: processors, memory and disk space of the host, within the limits of
 * its container, minus what is reserved for the node. Sources: /proc/meminfo, `cpu.max` and `memory.max` of cgroup v2
 * and their v1 forms, statfs(2). Measured once at startup, so that a node's capacity does not change.
 */
import { readFile, statfs } from "node:fs/promises";
import { availableParallelism } from "node:os";
import type { NodeResources } from "#model/cluster/node.ts";

export interface NodeResourcesOptions {
  /** Directory of the VMs' disks. */
  readonly vmsDirectory: string;
  /** Space that files of VMs use on this file system. */
  readonly vmBytes: number;
  /** vCPUs per processor. */
  readonly vcpusPerProcessor: number;
  /** These resources are reserved for the node. vCPUs: processors of the machine. */
  readonly reserved: NodeResources;
  /** Resources of the machine, instead of measured ones. vCPUs: processors. */
  readonly configured?: { readonly [Name in keyof NodeResources]?: number | undefined };
  /** Tests replace the roots of proc and of the control groups. */
  readonly procDirectory?: string;
  readonly cgroupDirectory?: string;
}

export interface MeasuredResources {
  /** These resources are available to guests. */
  readonly capacity: NodeResources;
  /** These resources are reserved for the node. vCPUs: processors of the machine. */
  readonly reserved: NodeResources;
}

const MEBIBYTE = 1024 ** 2;

export async function measureNodeResources(options: NodeResourcesOptions): Promise<MeasuredResources> {
  const { configured = {}, reserved, vcpusPerProcessor } = options;
  const cgroup = options.cgroupDirectory ?? "/sys/fs/cgroup";
  const read = (name: string): Promise<string> => readFile(`${cgroup}/${name}`, "utf8").catch(() => "");
  const meminfo = await readFile(`${options.procDirectory ?? "/proc"}/meminfo`, "utf8");
  const disk = await statfs(options.vmsDirectory);
  // The second of each pair is the form of cgroup v1.
  const cpuLimit =
    parseCpuLimit(await read("cpu.max")) ??
    parseCpuLimit(`${await read("cpu/cpu.cfs_quota_us")} ${await read("cpu/cpu.cfs_period_us")}`);
  const memoryLimit =
    parseMemoryLimit(await read("memory.max")) ?? parseMemoryLimit(await read("memory/memory.limit_in_bytes"));
  return planNodeResources({
    processors: Math.min(configured.vcpus ?? availableParallelism(), cpuLimit ?? Infinity),
    memoryBytes: configured.memoryBytes ?? Math.min(parseMemoryTotal(meminfo), memoryLimit ?? Infinity),
    // VMs are counted with the full size of their disks, so the space that these already use must be added.
    diskBytes: configured.diskBytes ?? disk.bavail * disk.bsize + options.vmBytes,
    vcpusPerProcessor,
    reserved,
  });
}

export interface HostResources {
  readonly processors: number;
  readonly memoryBytes: number;
  /** Space that is free or used by VMs. */
  readonly diskBytes: number;
  readonly vcpusPerProcessor: number;
  readonly reserved: NodeResources;
}

/** Pure. */
export function planNodeResources({ reserved, vcpusPerProcessor, ...host }: HostResources): MeasuredResources {
  return {
    capacity: {
      vcpus: Math.max(1, Math.floor((host.processors - reserved.vcpus) * vcpusPerProcessor)),
      memoryBytes: wholeMebibytes(host.memoryBytes - reserved.memoryBytes),
      diskBytes: wholeMebibytes(host.diskBytes - reserved.diskBytes),
    },
    reserved: {
      vcpus: Math.min(host.processors, reserved.vcpus),
      memoryBytes: Math.min(host.memoryBytes, reserved.memoryBytes),
      diskBytes: Math.min(host.diskBytes, reserved.diskBytes),
    },
  };
}

/** Bytes of `MemTotal` in /proc/meminfo. 0 if it is missing. */
export function parseMemoryTotal(meminfo: string): number {
  const match = /^MemTotal:\s+(\d+) kB$/m.exec(meminfo);
  return match === null ? 0 : Number(match[1]) * 1024;
}

/** Number of processors from "quota period" in µs. Undefined if there is no limit ("max", -1 or nothing). */
export function parseCpuLimit(text: string | undefined): number | undefined {
  const match = /^(\d+)\s+(\d+)$/.exec(text?.trim() ?? "");
  if (match === null) return undefined;
  const processors = Number(match[1]) / Number(match[2]);
  return Number.isFinite(processors) && processors > 0 ? processors : undefined;
}

/** Bytes. Undefined if there is no limit: "max", or a very large number in v1. */
export function parseMemoryLimit(text: string | undefined): number | undefined {
  const trimmed = text?.trim() ?? "";
  if (!/^\d+$/.test(trimmed)) return undefined;
  const bytes = Number(trimmed);
  return bytes > 0 && bytes < 2 ** 53 ? bytes : undefined;
}

function wholeMebibytes(bytes: number): number {
  return Math.max(0, Math.floor(bytes / MEBIBYTE) * MEBIBYTE);
}
