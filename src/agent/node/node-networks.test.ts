import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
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

function service(spec: MessageInitShape<typeof ServiceSpecSchema>, id = "web"): DeliveredObject {
  const message = create(ServiceSchema, { metadata: { id }, spec, assigned: { networkId: "shop" } });
  return { kind: "service", id, value: toBinary(ServiceSchema, message) };
}

function prepare(context: TestContext) {
  const clock = createManualClock();
  const { readable, writable } = new TransformStream<ObjectUpdate, ObjectUpdate>();
  const writer = writable.getWriter();
  const { tasks } = createMemoryTelemetry();
  const objects = followObjects({ controlPlane: { watchObjects: () => readable }, clock, random: () => 0, tasks });
  let next = Promise.withResolvers<NetworkChange>();
  const plane = {
    update: (change: NetworkChange) => next.resolve(change),
    onChecks: () => new DisposableStack(),
    planDrain: () => assert.fail(),
    usesOf: () => assert.fail(),
  };
  const networks = createNodeNetworks({ nodeId: "node-1", plane, objects, clock, askPeer: () => assert.fail() });
  objects.start();
  void networks.follow(context.signal);
  context.after(() => Promise.all([objects.stop(), writer.close()]));
  /** Resolves with the services of each member in the next change that the plane gets. */
  async function deliver(...delivered: readonly DeliveredObject[]) {
    next = Promise.withResolvers();
    await writer.write({ isSnapshot: false, objects: delivered });
    return Object.fromEntries([...(await next.promise).members].map(([id, each]) => [id, each?.serviceIds.join()]));
  }
  return { deliver };
}

test("when a service changes, the plane hears of exactly the VMs that join or leave it", async (context) => {
  const { deliver } = prepare(context);
  const others = [member("db", { labels: { app: "db" } }), member("elsewhere", { networkId: "blog" })];
  await deliver(member("a"), member("b", { passingServiceIds: ["web"] }), member("c", { isReady: false }), ...others);
  assert.deepEqual(await deliver(service({ select: ["app=web"] })), { a: "web", b: "web" });
  assert.deepEqual(await deliver(service({ select: ["app=web"], check: "tcp" })), {});
  assert.deepEqual(await deliver(member("a", { failingServiceIds: ["web"] })), { a: "" });
  assert.deepEqual(await deliver({ ...service({}), value: undefined }), { b: "" });
});

test("a VM needs no first result for a new service if it passes the same check already", async (context) => {
  const { deliver } = prepare(context);
  const spec = { select: ["app=web"], check: "http:/ready" };
  await deliver(service(spec), member("a", { passingServiceIds: ["web"] }), member("unchecked"));
  const others = [service(spec, "renamed"), service({ ...spec, check: "http:/primary" }, "primary")];
  assert.deepEqual(await deliver({ ...service({}), value: undefined }, ...others), { a: "renamed" });
  assert.deepEqual(await deliver(member("a", { isReady: false })), { a: "" });
  assert.deepEqual(await deliver(member("a")), { a: "" });
});

test("VMs whose check only times out get the connections while no VM passes it", async (context) => {
  const { deliver } = prepare(context);
  const [passing, failing] = [{ passingServiceIds: ["web"] }, { failingServiceIds: ["web"] }];
  const busy = { ...failing, busyServiceIds: ["web"] };
  const others = [member("broken", failing), member("stopping", { ...busy, isReady: false })];
  await deliver(service({ select: ["app=web"], check: "tcp" }), member("a", passing), member("b", passing), ...others);
  assert.deepEqual(await deliver(member("a", busy)), { a: "" });
  assert.deepEqual(await deliver(member("b", busy)), { a: "web", b: "web" });
  assert.deepEqual(await deliver(member("b", passing)), { a: "", b: "web" });
  assert.deepEqual(await deliver({ ...member("b"), value: undefined }), { a: "web", b: undefined });
  assert.deepEqual(await deliver(member("a", failing)), { a: "" });
});

test("a VM that has moved stays in its service until its check fails on the new node", async (context) => {
  const { deliver } = prepare(context);
  assert.deepEqual(await deliver(service({ select: ["app=web"], check: "tcp" }), member("a", { hasMoved: true })), {
    a: "web",
  });
  assert.deepEqual(await deliver(member("a", { hasMoved: true, failingServiceIds: ["web"] })), { a: "" });
});
