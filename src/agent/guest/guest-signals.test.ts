import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import { createMachineEvents } from "#runtime/machine-events.ts";
import type { GuestInlet, GuestSource } from "#telemetry/guest-port.ts";
import { type AgentBenchOptions, createAgentBench } from "#test/support/agent-bench.ts";
import { aMachine, anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createGuestSignals } from "./guest-signals.ts";

const trace = (digit: string) => ({ traceId: digit.repeat(32), spanId: digit.repeat(16), sampled: true });

function prepare(t: TestContext, options: AgentBenchOptions = {}) {
  const sources: GuestSource[] = [];
  const bench = createAgentBench(t, {
    ...options,
    openGuestEndpoint(source) {
      sources.push(source);
      const inlet = { reportSystem() {}, endSystem() {} } as unknown as GuestInlet;
      return { inlet, accept() {}, [Symbol.dispose]() {} };
    },
  });
  const interruptions = () =>
    (sources.at(-1)?.interruptions() ?? []).map(({ kind, reason, cause, startTimeMs, endTimeMs, share = 1 }) => ({
      text: `${kind}: ${reason}`,
      cause: cause?.traceId[0],
      lostSeconds: Math.round(((endTimeMs - startTimeMs) * share) / 1000),
    }));
  return { ...bench, sources, interruptions };
}

const request = (
  generation: number,
  operationKind: VmAssignment["operationKind"],
  desiredState: VmAssignment["desiredState"],
) => anAssignment({ generation, operationKind, desiredState, cause: trace(`${generation}`) });

test("a pause, a full disk and a suspension halt the guest, each with its cause", async (t) => {
  const bench = prepare(t);
  await bench.start(anAssignment());
  await bench.assign(request(2, "pause", "paused"));
  await bench.clock.advance(4000);
  await bench.assign(request(3, "resume", "running"));
  bench.guest("vm-1").failDisk({ reason: "disk_full", disk: "root", message: "No space left" });
  await bench.clock.advance(3000);
  bench.guest("vm-1").repairDisk();
  await bench.assign(request(4, "suspend", "stopped"));
  await bench.clock.advance(9000);
  await bench.assign(request(5, "resume", "running"));
  const [fault] = bench.telemetry.spansNamed("vm.await_disk");
  assert.match(fault?.status.message ?? "", /cannot write disk root .*: No space left/);
  assert.equal(bench.sources[0]?.interruptions()[1]?.cause?.spanId, fault?.spanId);
  assert.deepEqual(bench.interruptions(), [
    { text: "halted: the VM was paused", cause: "2", lostSeconds: 5 },
    { text: "halted: the disk of node-1 was full", cause: fault?.traceId[0], lostSeconds: 3 },
    { text: "halted: the VM was suspended", cause: "4", lostSeconds: 10 },
  ]);
});

test("after a move, the new node knows when the old one halted the guest, by the guest's clock", async (t) => {
  const machine = aMachine({ vmId: "vm-1" });
  const guest = { ...machine.guest, clockOffsetMs: 60_000 };
  const bench = prepare(t, { launch: async () => ({ ...machine, guest }) });
  const nodes = { fromNodeId: "node-2", toNodeId: "node-1", toAddress: "" };
  const migration = { ...nodes, epoch: 2, reason: "drained", timeMs: 0, trace: trace("d"), failure: "" } as const;
  await bench.start(anAssignment({ epoch: 2, role: "receiver", migration }));
  const received = bench.agent.receiveGuest("vm-1", 2, { machine: undefined as never, bootMs: 0 });
  await bench.clock.advance(1000);
  await received;
  const haltTimeMs = bench.clock.now() - 2000;
  await bench.assign(anAssignment({ epoch: 2, arrival: { migration, haltTimeMs } }));
  assert.deepEqual(bench.interruptions(), [{ text: "halted: node-2 was drained", cause: "d", lostSeconds: 2 }]);
  assert.equal(bench.sources[0]?.interruptions()[0]?.startTimeMs, haltTimeMs + 60_000);
});

test("waits for a disk copy and throttling that goes on are recorded, with the request that set the limit", async (t) => {
  const { events, push } = createMachineEvents();
  let fromMs = Infinity;
  const throttledSeconds = async () => Math.max(0, bench.clock.now() - fromMs) / 2000;
  const bench = prepare(t, { launch: async () => ({ ...aMachine({ vmId: "vm-1" }), events, throttledSeconds }) });
  await bench.start(anAssignment({}, { cpuLimit: 0.5 }));
  fromMs = bench.clock.now();
  push({
    kind: "copy_waited",
    startTimeMs: fromMs - 1000,
    timeMs: fromMs,
    copy: { nodeId: "node-3", trace: trace("c") },
  });
  await bench.clock.advance(8000);
  await bench.assign(anAssignment({ updateCause: trace("2") }, { cpuLimit: 0.4 }));
  await bench.clock.advance(5000);
  assert.deepEqual(bench.interruptions(), [
    { text: "waited: the copy of the disks on node-3 was slow", cause: "c", lostSeconds: 1 },
    { text: "throttled: the VM reached its CPU limit of 0.5", cause: "a", lostSeconds: 4 },
    { text: "throttled: the VM reached its CPU limit of 0.4", cause: "2", lostSeconds: 3 },
  ]);
});

test("traces are linked to the boot until the guest is ready, and to a command while it runs", async (t) => {
  const bench = prepare(t);
  await bench.start(anAssignment());
  const beganMs = bench.clock.now();
  await bench.agent.runCommand("vm-1", { argv: ["sleep", "2"] }, t.signal);
  await bench.clock.advance(5000);
  const [boot, command] = bench.sources[0]?.causes() ?? [];
  const spanIdOf = (name: string) => bench.telemetry.spansNamed(name)[0]?.spanId;
  assert.deepEqual([boot?.context.spanId, command?.context.spanId], [spanIdOf("vm.start"), spanIdOf("vm.exec")]);
  assert.ok(boot !== undefined && boot.endTimeMs < beganMs);
  assert.deepEqual([command?.startTimeMs, command?.endTimeMs], [beganMs, beganMs + 2000]);
});

test("nothing is received from a VM whose telemetry is off", async (t) => {
  async function receivedWith(guestTelemetry: "on" | "off") {
    const machine = aMachine({ vmId: "vm-1" });
    const [acceptTelemetry, reportSystem] = [t.mock.fn(), t.mock.fn()];
    const inlet = { reportSystem } as unknown as GuestInlet;
    const signals = createGuestSignals(
      {
        identity: { nodeId: "node-1" },
        openGuestEndpoint: () => ({ inlet, accept() {}, [Symbol.dispose]() {} }),
        keepRecords: async () => {},
        clock: createManualClock(),
      },
      () => anAssignment({}, { guestTelemetry }),
      createMemoryTelemetry(),
    );
    signals.attach({ ...machine, guest: { ...machine.guest, acceptTelemetry } });
    signals.reportSystem({} as GuestFigures);
    signals.detach();
    return { listeners: acceptTelemetry.mock.callCount(), figures: reportSystem.mock.callCount() };
  }
  assert.deepEqual(await receivedWith("on"), { listeners: 1, figures: 1 });
  assert.deepEqual(await receivedWith("off"), { listeners: 0, figures: 0 });
});

test("a release can tell that the host has halted a VM whose telemetry is off", async (t) => {
  const bench = prepare(t);
  const off = { guestTelemetry: "off" } as const;
  await bench.start(anAssignment({}, off));
  await bench.assign(anAssignment({ generation: 2, operationKind: "pause", desiredState: "paused" }, off));
  assert.deepEqual(
    bench.interruptions().map(({ text }) => text),
    ["halted: the VM was paused"],
  );
});
