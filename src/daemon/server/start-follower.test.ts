import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { Lifecycle } from "../lifecycle.ts";
import { startFollower } from "./start-follower.ts";

test("following the store restarts after every error, until the node stops", async () => {
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry();
  const lifecycle = new Lifecycle(clock);
  let isFollowing = false;
  let begun = 0;
  startFollower({ tasks: telemetry.tasks, clock }, lifecycle, "images", async (signal) => {
    if (++begun <= 20) throw new Error("the store does not answer");
    isFollowing = true;
    await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
    isFollowing = false;
    throw new Error("stopped");
  });
  await clock.advance(20 * 5_000);
  assert.deepEqual([begun, isFollowing], [21, true]);
  assert.equal(telemetry.tasks.failing()[0]?.failures, 20);
  assert.equal(telemetry.logs.length, 1);
  assert.equal(telemetry.logs[0]?.message, "following images failed; trying again");

  await clock.advance(5_000);
  assert.deepEqual(telemetry.tasks.failing(), [], "it has worked for a while");
  assert.deepEqual(await lifecycle.stop(), []);
  await clock.advance(60_000);
  assert.deepEqual([begun, isFollowing], [21, false]);
  assert.equal(telemetry.logs.length, 1, "stopping is no error");
});
