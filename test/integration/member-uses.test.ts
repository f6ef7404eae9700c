// What a node tells the node of a VM that is about to stop, about the connections of its guests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { aNetwork, aService, createNetworkScene, type SceneNode } from "#test/support/network-scene.ts";

test(
  "a node counts the connections through a service, until they end or rest",
  { skip: skipWithoutRoot() },
  async () => {
    await using scene = await createNetworkScene(2);
    const [one, two] = scene.nodes as [SceneNode, SceneNode];
    const address = "10.9.255.1";
    const withDrainTime = (drainTimeoutMs: number) =>
      scene.change({ networks: { shop: aNetwork() }, services: { sql: aService("sql", { address, drainTimeoutMs }) } });
    await withDrainTime(3_600_000);
    const web = await scene.addGuest("web", one, { address: "10.9.0.2" });
    const db = await scene.addGuest("db", two, { address: "10.9.0.3" });
    await scene.changeMember("db", { serviceIds: ["sql"] });
    const uses = () => one.plane.usesOf("db", two.id);
    const counts = (count: number) =>
      scene.waitFor(`${count} in progress`, async () => (await uses()).inProgress === count);

    await web.call("tcp", { address, port: 8080 });
    await web.call("tcp", { address: db.address, port: 80, name: "direct" });
    await web.call("tcp", { address, port: 8080, name: "pooled" });
    assert.equal((await uses()).isMember, true);
    await scene.changeMember("db", { serviceIds: [] });
    assert.deepEqual(await uses(), { isMember: false, inProgress: 1 });
    assert.deepEqual(await one.plane.usesOf("db", "another-node"), { isMember: false, inProgress: 0 });

    // The service turns to other VMs, and this one is stopped a moment later.
    const selector = [{ key: "version", value: "2", negated: false }];
    await scene.change({ services: { sql: aService("sql", { address, drainTimeoutMs: 3_600_000, selector }) } });
    assert.equal(two.plane.planDrain("db")?.timeoutMs, 3_600_000);
    await two.restart();
    assert.equal(two.plane.planDrain("db")?.timeoutMs, 3_600_000, "a new daemon knows that too");
    assert.equal((await uses()).inProgress, 1);
    assert.equal(one.plane.planDrain("web"), undefined);

    await withDrainTime(1_000);
    await counts(0);
    assert.equal(await web.call("ping", { name: "pooled" }), "pong");

    one.isCutOff = true;
    await one.restart();
    await assert.rejects(uses(), { code: "NETWORK_UNAVAILABLE" });
  },
);

test("the next guest of a VM does not get its former address", { skip: skipWithoutRoot() }, async () => {
  await using scene = await createNetworkScene(1);
  const [node] = scene.nodes as [SceneNode];
  await scene.change({ networks: { shop: aNetwork() } });
  await scene.addGuest("db", node, { address: "10.9.0.3" });
  await scene.changeMember("db", { isFormer: true });
  // A new daemon may start the guest before it has heard from the cluster.
  node.isCutOff = true;
  await node.restart();
  const prepared = node.plane.guests.prepare("db", new AbortController().signal);
  await node.reconnect();
  await scene.changeMember("db", { isFormer: false, address: "10.9.0.4" });
  assert.equal((await prepared).lease.address, "10.9.0.4");
});
