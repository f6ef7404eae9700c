import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { NetworkMemberSchema } from "#gen/api/blixard/node/v1/network_pb.ts";
import { ServiceSchema, type ServiceSpecSchema } from "#gen/api/blixard/v1/service_pb.ts";
import type { DeliveredObject, ObjectUpdate } from "#kinds/delivered-object.ts";
import type { NetworkChange } from "#network/network-plane.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createNodeNetworks } from "./node-networks.ts";
import { followObjects } from "./node-objects.ts";

function member(id: string, fields: MessageInitShape<typeof NetworkMemberSchema> = {}): DeliveredObject {
  const base = create(NetworkMemberSchema, {
    vmId: id,
    networkId: "shop",
    nodeId: "node-1",
    labels: { app: "web" },
    isReady: true,
  });
  return { kind: "network-member", id, value: toBinary(NetworkMemberSchema, Object.assign(base, fields)) };
}

function service(spec: MessageInitShape<typeof ServiceSpecSchema>): DeliveredObject {
  const message = create(ServiceSchema, { metadata: { id: "web" }, spec, assigned: { networkId: "shop" } });
  return { kind: "service", id: "web", value: toBinary(ServiceSchema, message) };
}

function prepare(context: TestContext) {
  const clock = createManualClock();
  const { readable, writable } = new TransformStream<ObjectUpdate, ObjectUpdate>();
  const writer = writable.getWriter();
  const { tasks } = createMemoryTelemetry();
  const objects = followObjects({ controlPlane: { watchObjects: () => readable }, clock, random: () => 0, tasks });
  let next = Promise.withResolvers<NetworkChange>();
  const plane = { update: (change: NetworkChange) => next.resolve(change), onChecks: () => new DisposableStack() };
  const networks = createNodeNetworks({ nodeId: "node-1", plane, objects, clock });
  objects.start();
  void networks.follow(context.signal);
  context.after(() => Promise.all([objects.stop(), writer.close()]));
  /** Resolves with the services of each member in the next change that the plane gets. */
  async function deliver(...delivered: readonly DeliveredObject[]) {
    next = Promise.withResolvers();
    await writer.write({ isSnapshot: false, objects: delivered });
    return Object.fromEntries([...(await next.promise).members].map(([id, each]) => [id, each?.serviceIds.join()]));
  }
  return { clock, networks, deliver };
}

test("when a service changes, the plane hears of exactly the VMs that join or leave it", async (context) => {
  const { deliver } = prepare(context);
  const others = [member("db", { labels: { app: "db" } }), member("elsewhere", { networkId: "blog" })];
  await deliver(member("a"), member("b", { passingServiceIds: ["web"] }), member("c", { isReady: false }), ...others);
  assert.deepEqual(await deliver(service({ select: ["app=web"] })), { a: "web", b: "web" });
  assert.deepEqual(await deliver(service({ select: ["app=web"], check: "tcp" })), { a: "" });
  assert.deepEqual(await deliver({ ...service({}), value: undefined }), { b: "" });
});

test("a VM that has moved stays in its service until its check fails on the new node", async (context) => {
  const { deliver } = prepare(context);
  assert.deepEqual(await deliver(service({ select: ["app=web"], check: "tcp" }), member("a", { hasMoved: true })), {
    a: "web",
  });
  assert.deepEqual(await deliver(member("a", { hasMoved: true, failingServiceIds: ["web"] })), { a: "" });
});

test("a guest is stopped a second after it has left its services, and at once if it had none", async (context) => {
  const { clock, networks, deliver } = prepare(context);
  await deliver(service({ select: ["app=web"] }), member("a"), member("cut-off"), member("db", { labels: {} }));
  await networks.leave("db");
  const leftAtMs = new Map<string, number>();
  const startMs = clock.monotonicMs();
  for (const id of ["a", "cut-off"])
    void networks.leave(id).then(() => leftAtMs.set(id, clock.monotonicMs() - startMs));
  for (let elapsedMs = 0; leftAtMs.size < 2; elapsedMs += 50) {
    if (elapsedMs === 500) await deliver(member("a", { isReady: false }));
    await clock.advance(50);
    await setImmediate();
  }
  assert.deepEqual(Object.fromEntries(leftAtMs), { a: 1_500, "cut-off": 3_000 });
});
