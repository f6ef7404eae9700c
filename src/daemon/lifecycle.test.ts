import assert from "node:assert/strict";
import { test } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { Lifecycle } from "./lifecycle.ts";

const clock = createSystemClock();

test("parts stop in the reverse of the order in which they started", async () => {
  const stopped: string[] = [];
  const lifecycle = new Lifecycle(clock);
  for (const name of ["store", "agent", "api"]) {
    lifecycle.started(name, () => void stopped.push(name), 1000);
  }
  assert.deepEqual(await lifecycle.stop(), []);
  assert.deepEqual(stopped, ["api", "agent", "store"]);
});

test("a part that fails to stop is reported, and the others are stopped", async () => {
  const stopped: string[] = [];
  const lifecycle = new Lifecycle(clock);
  lifecycle.started("store", () => void stopped.push("store"), 1000);
  lifecycle.started("api", () => {
    throw new Error("socket is gone");
  });
  const failures = await lifecycle.stop();
  assert.deepEqual(stopped, ["store"]);
  assert.equal(failures.length, 1);
  assert.equal(failures[0]?.part, "api");
});

test("a part that hangs is abandoned at its deadline", async () => {
  const lifecycle = new Lifecycle({ ...clock, delay: async () => undefined });
  lifecycle.started("guardian", () => new Promise<void>(() => undefined), 5);
  const failures = await lifecycle.stop();
  assert.match(String(failures[0]?.error), /guardian took longer than 5 ms/);
});

test("stopping twice stops each part once", async () => {
  let stops = 0;
  const lifecycle = new Lifecycle(clock);
  lifecycle.started("api", () => void stops++, 1000);
  await Promise.all([lifecycle.stop(), lifecycle.stop()]);
  assert.equal(stops, 1);
});
