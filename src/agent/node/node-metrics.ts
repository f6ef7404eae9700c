/** Metrics of the node's resources, allocations and state: `blixard.node.*`. */
import {
  nodeAllocationUtilization,
  nodeCpuAllocated,
  nodeCpuLimit,
  nodeCpuReserved,
  nodeDiskAllocated,
  nodeDiskLimit,
  nodeDiskReserved,
  nodeFragmentation,
  nodeHeartbeatAge,
  nodeKvmUsable,
  nodeMemoryAllocated,
  nodeMemoryLimit,
  nodeMemoryReserved,
  nodePressure,
  nodeSchedulable,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import type { NodeResources } from "#model/cluster/node.ts";
import { resourcesOf } from "#model/cluster/vm-resources.ts";
import type { Observer, Telemetry } from "#telemetry/port.ts";
import type { AgentVm } from "../agent.ts";
import type { Heartbeat } from "../control-plane.ts";
import type { PressureSample } from "./node-pressure.ts";
import type { MeasuredResources } from "./node-resources.ts";

export interface NodeMetricsOptions {
  readonly resources: MeasuredResources;
  readonly readPressure: () => Promise<readonly PressureSample[]>;
  /** Undefined: not tested. */
  readonly kvmUsable: () => boolean | undefined;
  readonly vms: () => readonly AgentVm[];
  readonly lastHeartbeat: () => Heartbeat | undefined;
  /** Undefined: unknown. */
  readonly schedulable: () => boolean | undefined;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

const INTERVAL_MS = 5000;

export function observeNode(options: NodeMetricsOptions): Disposable {
  const { resources, clock } = options;

  async function collect(observer: Observer): Promise<void> {
    const pressure = await options.readPressure();
    observeResources(observer, resources, allocatedTo(options.vms()));
    const schedulable = options.schedulable();
    if (schedulable !== undefined) observer.observe(nodeSchedulable, schedulable ? 1 : 0, {});
    const kvmUsable = options.kvmUsable();
    if (kvmUsable !== undefined) observer.observe(nodeKvmUsable, kvmUsable ? 1 : 0, {});
    const heartbeat = options.lastHeartbeat();
    if (heartbeat !== undefined) {
      observer.observe(nodeHeartbeatAge, Math.max(0, clock.now() - heartbeat.sentTimeMs) / 1000, {});
    }
    for (const { resource, kind, window, share } of pressure) {
      observer.observe(nodePressure, share, {
        "blixard.node.resource": resource,
        "blixard.node.pressure_kind": kind,
        "blixard.node.pressure_window": window,
      });
    }
  }

  return options.telemetry.metrics.observeGroup({
    name: "node_resources",
    metrics: [
      nodeCpuLimit,
      nodeCpuAllocated,
      nodeCpuReserved,
      nodeMemoryLimit,
      nodeMemoryAllocated,
      nodeMemoryReserved,
      nodeDiskLimit,
      nodeDiskAllocated,
      nodeDiskReserved,
      nodeAllocationUtilization,
      nodeFragmentation,
      nodeSchedulable,
      nodeHeartbeatAge,
      nodeKvmUsable,
      nodePressure,
    ],
    intervalMs: INTERVAL_MS,
    timeoutMs: 2000,
    collect,
  });
}

function observeResources(
  observer: Observer,
  { capacity, reserved }: MeasuredResources,
  allocated: NodeResources,
): void {
  observer.observe(nodeCpuLimit, capacity.vcpus, {});
  observer.observe(nodeCpuAllocated, allocated.vcpus, {});
  observer.observe(nodeCpuReserved, reserved.vcpus, {});
  observer.observe(nodeMemoryLimit, capacity.memoryBytes, {});
  observer.observe(nodeMemoryAllocated, allocated.memoryBytes, {});
  observer.observe(nodeMemoryReserved, reserved.memoryBytes, {});
  observer.observe(nodeDiskLimit, capacity.diskBytes, {});
  observer.observe(nodeDiskAllocated, allocated.diskBytes, {});
  observer.observe(nodeDiskReserved, reserved.diskBytes, {});
  const shares = {
    cpu: share(allocated.vcpus, capacity.vcpus),
    memory: share(allocated.memoryBytes, capacity.memoryBytes),
    disk: share(allocated.diskBytes, capacity.diskBytes),
  };
  for (const resource of ["cpu", "memory", "disk"] as const) {
    observer.observe(nodeAllocationUtilization, shares[resource], { "blixard.node.resource": resource });
  }
  observer.observe(nodeFragmentation, usableShare(shares.cpu, shares.memory), {});
}

/**
 * If VMs have other proportions of vCPUs and memory than the node, one resource runs out first, and the rest of the
 * other is unusable. 1: all free resources are usable. 0: no VM fits.
 */
export function usableShare(cpuAllocated: number, memoryAllocated: number): number {
  const free = [Math.max(0, 1 - cpuAllocated), Math.max(0, 1 - memoryAllocated)];
  const largest = Math.max(...free);
  return largest === 0 ? 0 : Math.min(...free) / largest;
}

/** Resources of all VMs, in any state, until they are removed. */
export function allocatedTo(vms: readonly AgentVm[]): NodeResources {
  let vcpus = 0;
  let memoryBytes = 0;
  let diskBytes = 0;
  for (const { assignment, olderDiskBytes = 0 } of vms) {
    diskBytes += olderDiskBytes;
    if (assignment === undefined) continue;
    const resources = resourcesOf(assignment);
    vcpus += resources.vcpus;
    memoryBytes += resources.memoryBytes;
    diskBytes += resources.diskBytes;
  }
  return { vcpus, memoryBytes, diskBytes };
}

function share(part: number, whole: number): number {
  return whole <= 0 ? 0 : part / whole;
}
