import assert from "node:assert/strict";
import { test } from "node:test";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import { aMachine, anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { createMemoryHistory } from "#test/support/memory-history.ts";
import { createUsageRecorder, type MeasuredVm } from "./usage-recorder.ts";

const MINUTE_MS = 60_000;
const { signal } = new AbortController();
const idle: GuestFigures = { load: [0, 0, 0], memory: { totalBytes: 9, availableBytes: 4 }, fileSystems: [] };

function createBench() {
  const clock = createManualClock();
  const vms: MeasuredVm[] = [];
  const seconds = (): number => clock.monotonicMs() / 1000;
  const readHost = () => ({ cpus: 4, cpuSeconds: 2 * seconds(), memoryLimitBytes: 100, memoryBytes: 50, load: 1 });
  const { charts } = createMemoryHistory({ clock, telemetry: createMemoryTelemetry() });
  const recorder = createUsageRecorder({ vms: () => vms, readHost, charts, clock });
  return {
    clock,
    vms,
    recorder,
    /** It uses half a CPU, and writes 1,000 bytes ten times a second, which takes 2 ms each time. */
    add(vmId: string, figures: () => Promise<GuestFigures> = async () => idle) {
      const written = () => ({
        writtenBytes: 10_000 * seconds(),
        writeOperations: 10 * seconds(),
        writeSeconds: seconds() / 50,
      });
      const usage = async () => ({
        cpuSeconds: { user: seconds() / 2, system: 0 },
        memoryResidentBytes: 4096,
        disks: [{ name: "root", readBytes: 0, readOperations: 0, readSeconds: 0, ...written() }],
      });
      const machine = aMachine({ vmId, usage });
      machine.guest.figures = figures;
      const status = aStatus({ vmId, state: "running" });
      vms.push({ vmId, vmName: vmId, project: "default", status, assignment: anAssignment({ vmId }), machine });
    },
    async pass(count: number) {
      for (let index = 0; index < count; index++) await Promise.all([recorder.measure(signal), clock.advance(10_000)]);
    },
    current: async (vmId: string) => (await recorder.currentVms(new Set([vmId]), signal))[0],
  };
}

test("the figures of a VM are rates, and those of the node add them up", async () => {
  const bench = createBench();
  for (const vmId of ["a", "b"]) bench.add(vmId);
  await bench.pass(2);
  const { usage } = (await bench.current("a")) ?? assert.fail("there are no figures");
  assert.partialDeepStrictEqual(usage, { cpu: 0.5, diskWriteBytesPerSecond: 10_000, guestMemoryBytes: 5 });
  assert.equal(usage.diskLatencySeconds?.toFixed(6), "0.002000");
  assert.equal(usage.networkReceiveBytesPerSecond, undefined, "what is unknown is not shown as 0");
  const node = { runningVms: 2, usage: { cpu: 2, diskWriteBytesPerSecond: 20_000 } };
  assert.partialDeepStrictEqual(bench.recorder.currentNode(), node);
});

test("a guest that has just booted has its own figures before the next measurement", async () => {
  const bench = createBench();
  bench.add("web");
  const [running = assert.fail()] = bench.vms;
  bench.vms[0] = { ...running, status: { ...running.status, state: "starting" } };
  await bench.pass(1);
  assert.equal((await bench.current("web"))?.usage.guestMemoryBytes, undefined);
  bench.vms[0] = running;
  assert.equal((await bench.current("web"))?.usage.guestMemoryBytes, 5);
});

test("an agent that never answers is asked once at a time, and the host's figures go on", async () => {
  const bench = createBench();
  let questions = 0;
  bench.add("mute", () => new Promise(() => questions++));
  await bench.pass(4);
  assert.equal(questions, 1);
  assert.partialDeepStrictEqual((await bench.current("mute"))?.usage, { cpu: 0.5, load: undefined });
});

test("a guest cannot invent mount points without end, or hide control characters in them", async () => {
  const bench = createBench();
  let count = 0;
  const mounted = (mountPoint: string) => ({
    mountPoint,
    device: "",
    type: "",
    totalBytes: 1,
    usedBytes: 1,
    availableBytes: 0,
  });
  const names = () => ["/\u001B[2J", ...Array.from({ length: 15 }, () => `/${count++}`)];
  bench.add("liar", async () => ({ ...idle, fileSystems: names().map(mounted) }));
  const seen = new Set<string>();
  bench.recorder.onReading(({ guest }) => guest?.fileSystems.forEach(({ mountPoint }) => seen.add(mountPoint)));
  await bench.pass(5);
  assert.deepEqual(
    [...seen],
    Array.from({ length: 32 }, (_, index) => `/${index}`),
  );
});

test("a chart has every step although readings drift, and stays when its VM has left", async () => {
  const { recorder, clock, ...bench } = createBench();
  bench.add("web");
  for (let count = 0; count < 120; count++) await Promise.all([recorder.measure(signal), clock.advance(10_700)]);
  await recorder.measure(signal);
  assert.equal(recorder.recentCpu("web")?.toFixed(3), "0.500");
  bench.vms.length = 0;
  await recorder.measure(signal);
  assert.equal(recorder.recentCpu("web"), undefined);
  const points = await recorder.vmHistory("web", 15 * MINUTE_MS);
  assert.deepEqual(new Set(points.map(({ cpu }) => cpu)), new Set([0.5]));
  assert.equal(points.length, 90);
  assert.equal(points[0]?.networkReceiveBytesPerSecond, undefined, "what is unknown is not shown as 0");
  assert.equal((await recorder.nodeHistory(365 * 24 * 60 * MINUTE_MS)).at(-1)?.cpu, 2);
});

test("the time in which nothing was measured is a gap", async () => {
  const { recorder, clock, ...bench } = createBench();
  bench.add("web");
  await bench.pass(2);
  await clock.advance(5 * MINUTE_MS);
  await bench.pass(1);
  assert.equal((await recorder.vmHistory("web", 15 * MINUTE_MS)).length, 5);
});
