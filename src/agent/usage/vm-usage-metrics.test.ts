import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  vmCpuTime,
  vmCpuWaitTime,
  vmDiskIo,
  vmDiskOperations,
  vmDiskOperationTime,
  vmFilesystemUsage,
  vmMemoryUsage,
  vmNetworkIo,
  vmUptime,
  vmUsageAge,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import type { Machine, MachineUsage } from "#runtime/runtime.ts";
import type { Metrics, Observer } from "#telemetry/port.ts";
import { aMachine, anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { noCharts } from "#test/support/memory-history.ts";
import type { AgentVm } from "../agent.ts";
import { readHostTotals } from "./host-totals.ts";
import { createUsageRecorder } from "./usage-recorder.ts";
import { observeVmUsage } from "./vm-usage-metrics.ts";

const usage = (cpu: number): MachineUsage => ({
  cpuSeconds: { user: cpu, system: 1 },
  memoryResidentBytes: 4096,
  cpuWaitSeconds: 2,
  disks: [
    {
      name: "root",
      readBytes: 1,
      writtenBytes: 2,
      readOperations: 3,
      writeOperations: 4,
      readSeconds: 0,
      writeSeconds: 0.5,
    },
  ],
});

const figures: GuestFigures = {
  load: [1.5, 0, 0],
  memory: { totalBytes: 1000, availableBytes: 400 },
  fileSystems: [{ mountPoint: "/", device: "vda", type: "ext4", totalBytes: 100, usedBytes: 30, availableBytes: 60 }],
  network: { receivedBytes: 7, sentBytes: 8 },
};

function withFigures(machine: Machine): Machine {
  machine.guest.figures = async () => figures;
  return machine;
}

const vm = (vmId: string, ask: () => Promise<MachineUsage>): AgentVm => ({
  vmId,
  project: "default",
  vmName: vmId,
  status: aStatus({ vmId, state: "running" }),
  assignment: anAssignment({ vmId }),
  machine: withFigures(aMachine({ vmId, usage: ask })),
});
const series = (vmId: string) => ({
  "blixard.project.name": "default",
  "blixard.vm.id": vmId,
  "blixard.vm.name": vmId,
});

function recording(vms: readonly AgentVm[], clock: Clock) {
  return {
    vms: () => vms,
    clock,
    recorder: createUsageRecorder({ vms: () => vms, readHost: readHostTotals, charts: noCharts, clock }),
  };
}

function createBench(vms: AgentVm[]) {
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry();
  const group = observeVmUsage({ ...recording(vms, clock), telemetry });
  return {
    clock,
    telemetry,
    group,
    async collect() {
      const collected = telemetry.collect();
      await clock.advance(2500);
      await collected;
    },
  };
}

describe("usage metrics of VMs", () => {
  test("contain each VM with its name", async () => {
    const bench = createBench([vm("a", async () => usage(5))]);
    await bench.collect();
    assert.equal(bench.telemetry.value(vmCpuTime, { ...series("a"), "cpu.mode": "user" }), 5);
    assert.equal(
      bench.telemetry.value(vmMemoryUsage, { ...series("a"), "blixard.vm.memory_state": "guest_used" }),
      600,
    );
    const written = { ...series("a"), "blixard.vm.disk_name": "root", "disk.io.direction": "write" } as const;
    assert.equal(bench.telemetry.value(vmDiskIo, written), 2);
    assert.equal(bench.telemetry.value(vmDiskOperationTime, written), 0.5);
    assert.equal(bench.telemetry.value(vmCpuWaitTime, series("a")), 2);
    assert.equal(bench.telemetry.value(vmNetworkIo, { ...series("a"), "network.io.direction": "transmit" }), 8);
    const reserved = { "system.filesystem.mountpoint": "/", "system.filesystem.state": "reserved" } as const;
    assert.equal(bench.telemetry.value(vmFilesystemUsage, { ...series("a"), ...reserved }), 10);
    assert.ok((bench.telemetry.value(vmUptime, series("a")) ?? 0) >= 1000);
  });

  test("have the true uptime of a guest that was started while the clock was wrong", async () => {
    const guest = vm("a", async () => usage(5));
    const bench = createBench([guest]);
    for (const stepMs of [-3_600_000, 3_600_000]) {
      bench.clock.setTime((guest.machine?.startTimeMs ?? 0) + stepMs);
      await bench.collect();
      assert.equal(bench.telemetry.value(vmUptime, series("a")), 1000);
    }
  });

  test("have the bytes that the host has counted on a tap, whatever the guest says", async () => {
    const bench = createBench([vm("a", async () => ({ ...usage(5), network: { receivedBytes: 70, sentBytes: 80 } }))]);
    await bench.collect();
    assert.equal(bench.telemetry.value(vmNetworkIo, { ...series("a"), "network.io.direction": "receive" }), 70);
    assert.equal(bench.telemetry.value(vmNetworkIo, { ...series("a"), "network.io.direction": "transmit" }), 80);
  });

  test("show an increasing age for a VM that hangs, and none for the others", async () => {
    let hangs = false;
    const bench = createBench([
      vm("a", () => (hangs ? new Promise(() => {}) : Promise.resolve(usage(5)))),
      vm("b", async () => usage(7)),
    ]);
    await bench.collect();
    hangs = true;
    await bench.clock.advance(10_000);
    await bench.collect();
    assert.equal(bench.telemetry.value(vmCpuTime, { ...series("a"), "cpu.mode": "user" }), 5, "the last value stays");
    assert.ok((bench.telemetry.value(vmUsageAge, series("a")) ?? 0) >= 10);
    assert.ok((bench.telemetry.value(vmUsageAge, series("b")) ?? 9) < 3);
  });

  test("count since the guest started, which may have been before the node did", async () => {
    const telemetry = createMemoryTelemetry();
    const starts = new Map<string, number | undefined>();
    const observer: Observer = {
      observe: ({ name }, _value, _attributes, startTimeMs) => void starts.set(name, startTimeMs),
      observeHistogram() {},
    };
    let collected: Promise<void> | undefined;
    const metrics: Metrics = {
      bind: telemetry.metrics.bind,
      observeGroup({ collect }) {
        collected = collect(observer, new AbortController().signal);
        return { [Symbol.dispose]() {} };
      },
    };
    const running = vm("a", async () => usage(5));
    observeVmUsage({ ...recording([running], createManualClock()), telemetry: { ...telemetry, metrics } });
    await collected;
    for (const total of [vmCpuTime, vmDiskIo, vmDiskOperations]) {
      assert.equal(starts.get(total.name), running.machine?.startTimeMs);
    }
  });

  test("end with the VM, before the next collection and while the rest of the VM is removed", async () => {
    const vms = [vm("a", async () => usage(5)), vm("b", async () => usage(7)), vm("c", async () => usage(9))];
    const bench = createBench(vms);
    await bench.collect();
    vms.shift();
    vms[1] = { ...vm("c", async () => usage(9)), assignment: undefined };
    assert.deepEqual(
      bench.telemetry.series(vmUptime).map(({ attributes }) => attributes["blixard.vm.id"]),
      ["b"],
    );
    bench.group[Symbol.dispose]();
    assert.deepEqual(bench.telemetry.series(vmUptime), []);
  });
});
