import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aLaunchRequest } from "#test/support/simulated-hosts.ts";
import type { Machine } from "../runtime.ts";
import { createSimulatedHost } from "./create-simulated-host.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

async function eventKinds(machine: Machine): Promise<string[]> {
  const kinds: string[] = [];
  for await (const event of machine.events) kinds.push(event.kind);
  return kinds;
}

function start() {
  const clock = createManualClock();
  const host = createSimulatedHost({ clock });
  return { host, runtime: host.createRuntime(clock, strictTasks()) };
}

const never = new AbortController().signal;

test("a simulated machine is marked as simulated", async () => {
  const { runtime } = start();
  const capabilities = await runtime.start();
  assert.equal(capabilities.driver, "simulated");
  assert.equal(capabilities.accelerator, "none");
});

test("a machine reports all its states in order", async () => {
  const { runtime } = start();
  const machine = await runtime.launch(aLaunchRequest("vm"), never);
  await Promise.resolve();
  await machine.pause();
  await machine.pause();
  await machine.resume();
  assert.equal((await machine.shutdown({ timeoutMs: 1000, force: false })).forced, false);
  assert.deepEqual(await eventKinds(machine), ["ready", "paused", "resumed", "exited"]);
  await assert.rejects(machine.usage(), BlixardError);
});

test("a VM never has two machines at once, but can have another one after the first has ended", async () => {
  const { runtime } = start();
  const first = await runtime.launch(aLaunchRequest("vm"), never);
  await assert.rejects(runtime.launch(aLaunchRequest("vm"), never), /runs already/);
  await first.shutdown({ timeoutMs: 0, force: true });
  await runtime.launch(aLaunchRequest("vm"), never);
});

test("a guest whose disk is full stays paused until there is space, whatever is requested meanwhile", async () => {
  const { host, runtime } = start();
  const machine = await runtime.launch(aLaunchRequest("vm"), never);
  await Promise.resolve();
  const fault = { reason: "disk_full", disk: "data", message: "No space left on device" } as const;
  const guest = host.guests.get("vm") ?? assert.fail("it has a guest");
  guest.failDisk(fault);
  await machine.pause();
  await machine.resume();
  guest.repairDisk();
  guest.end("reboot");
  const events = [];
  for await (const event of machine.events) events.push("fault" in event ? event.fault?.reason : event.kind);
  assert.deepEqual(events, ["ready", "disk_full", "paused", "disk_full", "resumed", "exited"]);
  assert.equal(host.guests.size, 0);
});

test("a guest that ends by itself has an exit cause", async () => {
  const { host, runtime } = start();
  const machine = await runtime.launch(aLaunchRequest("vm"), never);
  host.guests.get("vm")?.end("panic");
  const events = [];
  for await (const event of machine.events) events.push(event);
  assert.ok(events.some((event) => event.kind === "exited" && event.exit.cause === "panic"));
  assert.equal(host.guests.size, 0);
});
