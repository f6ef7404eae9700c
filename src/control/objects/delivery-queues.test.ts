import assert from "node:assert/strict";
import { test } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createDeliveryQueues } from "./delivery-queues.ts";

test("a node that reads in the middle of a change does not lose a route that moves to another network", async (context) => {
  const queues = createDeliveryQueues(createSystemClock());
  const place = (group: string, version: number): void =>
    queues.setItem("route", "shop", { groups: [group], everywhere: [group], value: Uint8Array.of(version) });
  const updates = queues.watch("node-1", queues.groupsEverywhere, context.signal);
  const read = async () => (await updates.next()).value?.objects.map(({ value }) => value?.[0]);
  await read();
  place("old", 1);
  queues.flush(queues.groupsEverywhere);
  place("new", 2);
  assert.deepEqual(await read(), [1]);
  queues.flush(queues.groupsEverywhere);
  assert.deepEqual(await read(), [2]);
});

test("a node has an object as long as it needs one of the object's groups", async (context) => {
  const queues = createDeliveryQueues(createSystemClock());
  const place = (...groups: readonly string[]): void =>
    queues.setItem("volume", "data", { groups, everywhere: [], value: Uint8Array.of(1) });
  place("one", "two");
  const updates = queues.watch("node-1", () => new Set(["one", "two"]), context.signal);
  const read = async () => (await updates.next()).value?.objects.map(({ value }) => value?.[0]);
  assert.deepEqual(await read(), [1]);
  queues.flush(() => new Set(["two"]));
  assert.deepEqual(await read(), [1]);
  place("one");
  queues.flush(() => undefined);
  assert.deepEqual(await read(), [undefined]);
});
