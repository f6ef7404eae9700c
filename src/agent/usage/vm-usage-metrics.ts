/**
 * Measures the usage of all VMs in the background, and shows it as metrics. The last values of a VM that hangs are kept,
 * and `blixard.vm.usage.age` shows how old they are. Series end when the VM is no longer assigned to this node.
 */
import {
  vmCpuLoad1m,
  vmCpuThrottledTime,
  vmCpuTime,
  vmCpuWaitTime,
  vmDiskIo,
  vmDiskOperations,
  vmDiskOperationTime,
  vmFilesystemUsage,
  vmMemoryLimit,
  vmMemoryUsage,
  vmNetworkIo,
  vmUptime,
  vmUsageAge,
  vmVcpuLimit,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { recentUsage } from "#model/usage.ts";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import type { Observer, Telemetry } from "#telemetry/port.ts";
import { networkOf } from "./usage-rates.ts";
import type { MeasuredVm, UsageRecorder, VmReading } from "./usage-recorder.ts";

export interface VmUsageMetricsOptions {
  readonly vms: () => readonly MeasuredVm[];
  readonly recorder: Pick<UsageRecorder, "measure" | "lastReading">;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

export function observeVmUsage({ vms, recorder, clock, telemetry }: VmUsageMetricsOptions): Disposable {
  const assigned = (): readonly MeasuredVm[] => vms().filter((vm) => vm.assignment !== undefined);
  return telemetry.metrics.observeGroup({
    name: "vm_resources",
    metrics: [
      vmUptime,
      vmUsageAge,
      vmVcpuLimit,
      vmCpuTime,
      vmCpuWaitTime,
      vmCpuThrottledTime,
      vmCpuLoad1m,
      vmMemoryLimit,
      vmMemoryUsage,
      vmDiskIo,
      vmDiskOperations,
      vmDiskOperationTime,
      vmFilesystemUsage,
      vmNetworkIo,
    ],
    intervalMs: recentUsage.stepMs,
    timeoutMs: recentUsage.stepMs + 2000,
    async collect(observer, signal) {
      await recorder.measure(signal);
      for (const vm of assigned()) observeVm(observer, vm, recorder.lastReading(vm), clock);
    },
    subjects: { attribute: "blixard.vm.id", present: () => new Set(assigned().map(({ vmId }) => vmId)) },
  });
}

function observeVm(observer: Observer, vm: MeasuredVm, reading: VmReading | undefined, clock: Clock): void {
  const attributes = vmAttributes(vm);
  if (vm.assignment !== undefined) {
    observer.observe(vmVcpuLimit, vm.assignment.spec.vcpus, attributes);
    observer.observe(vmMemoryLimit, vm.assignment.spec.memoryBytes, attributes);
  }
  if (vm.machine === undefined) return;
  // Guests keep running while their node restarts, so their totals can be older than this process.
  const { startTimeMs } = vm.machine;
  const uptimeMs = vm.machine.uptimeMs();
  const readingAgeMs = reading === undefined ? uptimeMs : clock.monotonicMs() - reading.monotonicMs;
  observer.observe(vmUptime, uptimeMs / 1000, attributes);
  observer.observe(vmUsageAge, readingAgeMs / 1000, attributes);
  if (reading === undefined) return;
  const { cpuSeconds, cpuWaitSeconds, cpuThrottledSeconds: throttled, memoryResidentBytes, disks } = reading.usage;
  observer.observe(vmCpuTime, cpuSeconds.user, { ...attributes, "cpu.mode": "user" }, startTimeMs);
  observer.observe(vmCpuTime, cpuSeconds.system, { ...attributes, "cpu.mode": "system" }, startTimeMs);
  if (cpuWaitSeconds !== undefined) observer.observe(vmCpuWaitTime, cpuWaitSeconds, attributes, startTimeMs);
  if (throttled !== undefined) observer.observe(vmCpuThrottledTime, throttled, attributes, startTimeMs);
  observer.observe(vmMemoryUsage, memoryResidentBytes, { ...attributes, "blixard.vm.memory_state": "resident" });
  for (const disk of disks) {
    const read = { ...attributes, "blixard.vm.disk_name": disk.name, "disk.io.direction": "read" } as const;
    const write = { ...read, "disk.io.direction": "write" } as const;
    observer.observe(vmDiskIo, disk.readBytes, read, startTimeMs);
    observer.observe(vmDiskIo, disk.writtenBytes, write, startTimeMs);
    observer.observe(vmDiskOperations, disk.readOperations, read, startTimeMs);
    observer.observe(vmDiskOperations, disk.writeOperations, write, startTimeMs);
    observer.observe(vmDiskOperationTime, disk.readSeconds, read, startTimeMs);
    observer.observe(vmDiskOperationTime, disk.writeSeconds, write, startTimeMs);
  }
  const network = networkOf(reading);
  if (network !== undefined) {
    const receive = { ...attributes, "network.io.direction": "receive" } as const;
    const transmit = { ...attributes, "network.io.direction": "transmit" } as const;
    observer.observe(vmNetworkIo, network.receivedBytes, receive, startTimeMs);
    observer.observe(vmNetworkIo, network.sentBytes, transmit, startTimeMs);
  }
  if (reading.guest !== undefined) observeGuest(observer, attributes, reading.guest);
}

function observeGuest(observer: Observer, attributes: ReturnType<typeof vmAttributes>, guest: GuestFigures): void {
  const { totalBytes, availableBytes } = guest.memory;
  const usedBytes = Math.max(0, totalBytes - availableBytes);
  observer.observe(vmMemoryUsage, usedBytes, { ...attributes, "blixard.vm.memory_state": "guest_used" });
  observer.observe(vmMemoryUsage, availableBytes, { ...attributes, "blixard.vm.memory_state": "guest_available" });
  observer.observe(vmCpuLoad1m, guest.load[0], attributes);
  for (const each of guest.fileSystems) {
    const bytes = {
      used: each.usedBytes,
      free: each.availableBytes,
      reserved: Math.max(0, each.totalBytes - each.usedBytes - each.availableBytes),
    };
    for (const state of ["used", "free", "reserved"] as const) {
      const own = { "system.filesystem.mountpoint": each.mountPoint, "system.filesystem.state": state };
      observer.observe(vmFilesystemUsage, bytes[state], { ...attributes, ...own });
    }
  }
}
