import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { LaunchRequest, Machine } from "../runtime.ts";
import { createSimulatedRuntime } from "./simulated-runtime.ts";

const request = (vmId: string): LaunchRequest => ({
  vmId,
  project: "default",
  vmName: vmId,
  instanceId: `${vmId}-1`,
  spec: parseVmSpec({ image: "demo" }),
  image: {
    digest: "",
    kernelPath: undefined,
    initrdPath: undefined,
    disk: undefined,
    commandLine: "",
    guestAgent: true,
  },
  trace: undefined,
  forgetsMemory: false,
  hasDisks: false,
});

async function eventKinds(machine: Machine): Promise<string[]> {
  const kinds: string[] = [];
  for await (const event of machine.events) kinds.push(event.kind);
  return kinds;
}

const never = new AbortController().signal;

test("a simulated machine is marked as simulated", async () => {
  const runtime = createSimulatedRuntime({ clock: createManualClock() });
  const capabilities = await runtime.start();
  assert.equal(capabilities.driver, "simulated");
  assert.equal(capabilities.accelerator, "none");
});

test("a machine reports all its states in order", async () => {
  const runtime = createSimulatedRuntime({ clock: createManualClock() });
  const machine = await runtime.launch(request("vm"), never);
  await Promise.resolve();
  await machine.pause();
  await machine.pause();
  await machine.resume();
  assert.equal((await machine.shutdown({ timeoutMs: 1000, force: false })).forced, false);
  assert.deepEqual(await eventKinds(machine), ["ready", "paused", "resumed", "exited"]);
  await assert.rejects(machine.usage(), BlixardError);
});

test("a VM never has two machines at once, but can have another one after the first has ended", async () => {
  const runtime = createSimulatedRuntime({ clock: createManualClock() });
  const first = await runtime.launch(request("vm"), never);
  await assert.rejects(runtime.launch(request("vm"), never), /runs already/);
  await first.shutdown({ timeoutMs: 0, force: true });
  await runtime.launch(request("vm"), never);
});

test("a guest whose disk is full stays paused until there is space, whatever is requested meanwhile", async () => {
  const runtime = createSimulatedRuntime({ clock: createManualClock() });
  const machine = await runtime.launch(request("vm"), never);
  await Promise.resolve();
  const fault = { reason: "disk_full", disk: "data", message: "No space left on device" } as const;
  assert.equal(runtime.failDisk("vm", fault), true);
  await machine.pause();
  await machine.resume();
  runtime.repairDisk("vm");
  runtime.endGuest("vm", "reboot");
  const events = [];
  for await (const event of machine.events) events.push("fault" in event ? event.fault?.reason : event.kind);
  assert.deepEqual(events, ["ready", "disk_full", "paused", "disk_full", "resumed", "exited"]);
  assert.equal(runtime.failDisk("vm", fault), false);
});

test("a guest that ends by itself has an exit cause", async () => {
  const runtime = createSimulatedRuntime({ clock: createManualClock() });
  const machine = await runtime.launch(request("vm"), never);
  assert.equal(runtime.endGuest("vm", "panic"), true);
  const events = [];
  for await (const event of machine.events) events.push(event);
  assert.ok(events.some((event) => event.kind === "exited" && event.exit.cause === "panic"));
  assert.equal(runtime.endGuest("vm", "panic"), false);
});
