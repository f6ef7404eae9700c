/** What the runtime knows of a guest, for tests that start none. */
import { TCG_CPU } from "#model/cluster/processor.ts";
import type { InstanceNote } from "#runtime/qemu/plan/instance-note.ts";
import type { QemuPlan } from "#runtime/qemu/plan/qemu-plan.ts";
import { aSavedMachine } from "./store-fixtures.ts";

export function aQemuPlan(changes: Partial<QemuPlan> = {}): QemuPlan {
  return {
    vmId: "vm",
    vmName: "web",
    hostname: "web",
    accelerator: "tcg",
    machineType: "q35",
    cpu: TCG_CPU,
    vcpus: 1,
    memoryBytes: 2 ** 28,
    kernel: undefined,
    firmware: "bios",
    disks: [],
    network: undefined,
    devices: aSavedMachine().devices,
    traceparent: undefined,
    hasBaggage: false,
    hasSeed: false,
    ...changes,
  };
}

export function anInstanceNote(changes: Partial<InstanceNote> = {}, plan: Partial<QemuPlan> = {}): InstanceNote {
  return {
    version: 1,
    vmName: "web",
    kernelCommandLine: undefined,
    memoryBytes: Infinity,
    expectsAgent: false,
    expectsSsh: false,
    hasSsh: true,
    mayReport: false,
    readyPort: undefined,
    mustReport: changes.expectsAgent ?? false,
    renewCommand: "",
    publishedPorts: [],
    disks: [],
    basePath: undefined,
    tapName: undefined,
    bridge: undefined,
    isInPrivateNetwork: false,
    isEgressGuarded: false,
    egressRanges: [],
    groupLimits: { memoryBytes: 2 ** 29, cpuWeight: 100, cpuLimit: undefined, reservedMemoryBytes: 0 },
    machine: { plan: aQemuPlan(plan), saved: aSavedMachine(), replacedBootMs: undefined },
    ...changes,
  };
}
