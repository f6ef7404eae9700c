/**
 * Collects the resource usage of all VMs of the node in the background. Each VM has its own deadline, so one that hangs
 * does not delay others. Its last values are kept, and `blixard.vm.usage.age` shows how old they are. Series end when
 * the VM is no longer assigned to this node.
 */
import {
  vmCpuTime,
  vmDiskIo,
  vmDiskOperations,
  vmMemoryLimit,
  vmMemoryUsage,
  vmUptime,
  vmUsageAge,
  vmVcpuLimit,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";
import type { Machine, MachineUsage } from "#runtime/runtime.ts";
import type { Observer, Telemetry } from "#telemetry/port.ts";
import type { AgentVm } from "../agent.ts";
import { createSlots } from "#base/slots.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";

export interface VmUsageMetricsOptions {
  readonly vms: () => readonly AgentVm[];
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** Default 10 s. */
  readonly intervalMs?: number;
  /** Per VM. Default 2 s. */
  readonly vmTimeoutMs?: number;
}

interface Sample {
  readonly instanceId: string;
  readonly usage: MachineUsage;
  readonly timeMs: number;
}

const DEFAULT_INTERVAL_MS = 10_000;
const DEFAULT_VM_TIMEOUT_MS = 2000;
const CONCURRENT_QUESTIONS = 16;

export function observeVmUsage(options: VmUsageMetricsOptions): Disposable {
  const { clock } = options;
  const intervalMs = options.intervalMs ?? DEFAULT_INTERVAL_MS;
  const vmTimeoutMs = options.vmTimeoutMs ?? DEFAULT_VM_TIMEOUT_MS;
  const samples = new Map<string, Sample>();
  /** A VM that hangs is asked again only after it has answered. */
  const asking = new Set<string>();
  const questions = createSlots(CONCURRENT_QUESTIONS);
  const assigned = (): readonly AgentVm[] => options.vms().filter((vm) => vm.assignment !== undefined);

  async function ask(machine: Machine): Promise<void> {
    const { vmId, instanceId } = machine;
    if (asking.has(instanceId)) return;
    asking.add(instanceId);
    const answer = machine
      .usage()
      .then((usage) => void samples.set(vmId, { instanceId, usage, timeMs: clock.now() }))
      // The machine has ended or does not answer, which its age shows.
      .catch(() => undefined)
      .finally(() => asking.delete(instanceId));
    await atMost(clock, vmTimeoutMs, answer);
  }

  async function collect(observer: Observer, signal: AbortSignal): Promise<void> {
    const machines = assigned().flatMap((vm) => vm.machine ?? []);
    await Promise.all(machines.map((machine) => questions.run(signal, () => ask(machine))));
    const alive = new Map(assigned().map((vm) => [vm.vmId, vm]));
    for (const [vmId, sample] of samples) {
      if (alive.get(vmId)?.machine?.instanceId !== sample.instanceId) samples.delete(vmId);
    }
    for (const vm of alive.values()) observeVm(observer, vm, samples.get(vm.vmId), clock.now());
  }

  return options.telemetry.metrics.observeGroup({
    name: "vm_resources",
    metrics: [vmUptime, vmCpuTime, vmVcpuLimit, vmMemoryLimit, vmMemoryUsage, vmDiskIo, vmDiskOperations, vmUsageAge],
    intervalMs,
    timeoutMs: intervalMs + vmTimeoutMs,
    collect,
    subjects: { attribute: "blixard.vm.id", present: () => new Set(assigned().map(({ vmId }) => vmId)) },
  });
}

function observeVm(observer: Observer, vm: AgentVm, sample: Sample | undefined, nowMs: number): void {
  const attributes = vmAttributes(vm);
  if (vm.assignment !== undefined) {
    observer.observe(vmVcpuLimit, vm.assignment.spec.vcpus, attributes);
    observer.observe(vmMemoryLimit, vm.assignment.spec.memoryBytes, attributes);
  }
  if (vm.machine === undefined) return;
  observer.observe(vmUptime, Math.max(0, nowMs - vm.machine.startTimeMs) / 1000, attributes);
  if (sample === undefined) {
    observer.observe(vmUsageAge, Math.max(0, nowMs - vm.machine.startTimeMs) / 1000, attributes);
    return;
  }
  const { cpuSeconds, memoryResidentBytes, guestMemory, disks } = sample.usage;
  observer.observe(vmUsageAge, Math.max(0, nowMs - sample.timeMs) / 1000, attributes);
  // Guests keep running while their node restarts, so their totals can be older than this process.
  const { startTimeMs } = vm.machine;
  observer.observe(vmCpuTime, cpuSeconds.user, { ...attributes, "cpu.mode": "user" }, startTimeMs);
  observer.observe(vmCpuTime, cpuSeconds.system, { ...attributes, "cpu.mode": "system" }, startTimeMs);
  observer.observe(vmMemoryUsage, memoryResidentBytes, { ...attributes, "blixard.vm.memory_state": "resident" });
  if (guestMemory !== undefined) {
    const used = Math.max(0, guestMemory.totalBytes - guestMemory.availableBytes);
    observer.observe(vmMemoryUsage, used, { ...attributes, "blixard.vm.memory_state": "guest_used" });
    const available = { ...attributes, "blixard.vm.memory_state": "guest_available" } as const;
    observer.observe(vmMemoryUsage, guestMemory.availableBytes, available);
  }
  for (const disk of disks) {
    const read = { ...attributes, "blixard.vm.disk_name": disk.name, "disk.io.direction": "read" } as const;
    const write = { ...read, "disk.io.direction": "write" } as const;
    observer.observe(vmDiskIo, disk.readBytes, read, startTimeMs);
    observer.observe(vmDiskIo, disk.writtenBytes, write, startTimeMs);
    observer.observe(vmDiskOperations, disk.readOperations, read, startTimeMs);
    observer.observe(vmDiskOperations, disk.writeOperations, write, startTimeMs);
  }
}
