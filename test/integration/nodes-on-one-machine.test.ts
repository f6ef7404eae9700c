// Two nodes share a machine, as in a first trial of a cluster. Namespaces stand in for the machine and the guests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { runIn } from "#test/support/network-lab.ts";
import { aNetwork, createNetworkScene, type SceneNode } from "#test/support/network-scene.ts";

const DB = { address: "10.9.0.12", port: 80 };

test("a private network connects nodes on loopback", { skip: skipWithoutRoot(), timeout: 300_000 }, async () => {
  await using scene = await createNetworkScene(2, { isOnLoopback: true });
  const [one, two] = scene.nodes as [SceneNode, SceneNode];
  await scene.change({ networks: { shop: aNetwork() } });
  const web = await scene.addGuest("web", one, { address: "10.9.0.11" });
  const db = await scene.addGuest("db", two, DB);
  assert.equal(await web.call("tcp", { ...DB, name: "open" }), "db sees 10.9.0.11");
  await scene.move(db, one);
  await scene.move(db, two);
  assert.equal(await web.call("ping", { name: "open" }), "pong");
  for (const isEncrypted of [true, false]) {
    await scene.change({ networks: { shop: aNetwork({ isEncrypted }) } });
    assert.equal(await web.call("ping", { name: "open", timeoutMs: 60_000 }), "pong");
  }

  // The next daemon can delete a route only if it reads it correctly.
  await using router = await scene.lab.enter(web.routerPath);
  one.isCutOff = true;
  await one.restart(() => scene.change({ members: { db: undefined } }));
  await one.reconnect();
  assert.doesNotMatch(await runIn(router.path, ["ip", "route"]), /10\.9\.0\.12/);
  assert.deepEqual((await one.plane.inspect("shop"))?.problems, []);
});
