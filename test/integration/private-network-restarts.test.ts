// What becomes of a private network when its daemon stops. Namespaces stand in for machines and guests.

import assert from "node:assert/strict";
import { readdir, readFile, readlink } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { createNetworkTools } from "#network/host/network-tools.ts";
import { testHost } from "#network/host/test-host.ts";
import { changeConnections } from "#network/router/move-connections.ts";
import { isAlive, type ProcessIdentity } from "#process/identity.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createNetworkLab, ipIn, labTools, runIn } from "#test/support/network-lab.ts";
import {
  aMember,
  aNetwork,
  createNetworkScene,
  type NetworkScene,
  type SceneGuest,
  type SceneNode,
  TUNNEL_PORT,
} from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const DB = { address: "10.9.0.12", port: 80 };

it("says what a host lacks for private networks", async () => {
  assert.match(JSON.stringify(await testHost(labTools, false)), /need root/);
  assert.match(JSON.stringify(await testHost({ path: "" }, true)), /Install the Debian package iproute2/);
});

it("replaces the connections of a guest while its old ones expire", { skip: skipWithoutRoot() }, async () => {
  await using lab = await createNetworkLab();
  const { path } = await lab.addNamespace();
  const tools = createNetworkTools(labTools)(path);
  const entryOf = (port: number) => `-p udp -s 10.9.0.11 -d 10.9.0.12 --sport 1 --dport ${port}`;
  await changeConnections(
    tools,
    Array.from({ length: 20_000 }, (_, index) => `-A ${entryOf(index + 2)} -t ${1 + (index % 3)}`),
  );
  await waitFor(
    "the first to expire",
    async () => !(await succeeds(tools.run("conntrack", ["-G", ...entryOf(2).split(" ")]))),
  );
  await changeConnections(tools, ["-D -s 10.9.0.11", `-A ${entryOf(1)} -t 600`]);
  assert.match(await tools.run("conntrack", ["--dump"]), /^udp .* dport=1 .*\n$/);
});

describe("the network of a node", { skip: skipWithoutRoot(), timeout: 300_000 }, () => {
  let scene: NetworkScene;
  let one: SceneNode, two: SceneNode;
  let web: SceneGuest, db: SceneGuest;

  const traces = async ({ machine, runDir }: SceneNode) => [
    await runIn(machine.path, ["nft", "list ruleset"]),
    await runIn(machine.path, ["ss", "--udp", "--all", "--no-header"]),
    ...(await readdir(join(runDir, "networks"))).filter((name) => !["peers.json", "last-state.json"].includes(name)),
  ];
  const holderOf = async ({ runDir }: SceneNode) =>
    (JSON.parse(await readFile(join(runDir, "networks/shop.namespace"), "utf8")) as { identity: ProcessIdentity })
      .identity;

  before(async () => {
    scene = await createNetworkScene(2);
    [one, two] = scene.nodes as [SceneNode, SceneNode];
  });
  after(() => scene[Symbol.asyncDispose]());

  it("does not exist until it is needed", async () => {
    assert.deepEqual(await traces(one), ["", ""]);
  });

  it("says that another program has its port, and opens when the port is free", async () => {
    const squatter = await scene.lab.enter(two.machine.path);
    await squatter.call("serve", { name: "squatter", port: TUNNEL_PORT });
    await scene.change({ networks: { shop: aNetwork() } });
    assert.match((await two.plane.inspect("shop"))?.problems.join() ?? "", /no other program uses UDP port 7001/);
    await squatter[Symbol.asyncDispose]();
    web = await scene.addGuest("web", one, { address: "10.9.0.11" });
    db = await scene.addGuest("db", two, DB);
    assert.equal(await web.call("tcp", { ...DB, name: "open" }), "db sees 10.9.0.11");
  });

  it("loses no packet while its daemon restarts", async () => {
    const restarts = { areOver: false };
    const sending = (async () => {
      while (!restarts.areOver) assert.equal(await web.call("udp", DB), "db sees 10.9.0.11");
    })();
    await Promise.all([sending, Promise.all([one.restart(), two.restart()]).finally(() => (restarts.areOver = true))]);
    assert.equal(await web.call("ping", { name: "open" }), "pong");
  });

  it("connects a guest that reboots while the node cannot reach the cluster", async () => {
    two.isCutOff = true;
    await two.restart();
    await two.plane.guests.remove(db.id);
    assert.doesNotMatch(await ipIn(db.path, "link show"), /eth0/);
    await scene.plug(db);
    assert.equal(await web.call("tcp", DB), "db sees 10.9.0.11");
    await two.reconnect();
  });

  it("catches up with what has changed while its daemon was stopped", async () => {
    await scene.change({ members: { gone: aMember("gone", { address: "10.9.0.99", nodeId: one.id }) } });
    await two.restart(async () => {
      const rule = { id: "none", name: "none", networkId: "shop", from: "outside", to: [], ports: [] } as const;
      await scene.change({ rules: { none: rule }, members: { gone: undefined } });
    });
    assert.equal(await web.call("tcp", DB), "ECONNREFUSED");
    await scene.change({ rules: { none: undefined } });
    await scene.plug(db);
    assert.doesNotMatch(await ipIn(db.routerPath, "route show"), /10\.9\.0\.99/);
  });

  it("is found again through its guests if somebody ends the process that keeps it", async () => {
    await using hypervisor = await scene.lab.enter(db.routerPath);
    const holder = await holderOf(two);
    await two.restart(async () => {
      process.kill(-holder.pid, "SIGKILL");
      await waitFor("it has ended", () => !isAlive(holder));
    });
    assert.equal(await readlink(`/proc/${(await holderOf(two)).pid}/ns/net`), await readlink(hypervisor.path));
    assert.equal(await web.call("tcp", DB), "db sees 10.9.0.11");
  });

  it("goes without a warning when its last VM has left the node, which then hears of no other nodes", async () => {
    const logCount = two.telemetry.logs.length;
    const nothing = {
      networks: new Map(),
      members: new Map(),
      rules: new Map(),
      services: new Map(),
      routes: new Map(),
      certificates: new Map(),
    };
    two.plane.update({ ...nothing, peers: new Map(), isComplete: true });
    await waitFor(
      "node-2 has only the guest's interface",
      async () => (await traces(two)).join("") === "parked.namespace",
    );
    assert.deepEqual(two.telemetry.logs.slice(logCount), []);
    await two.reconnect();
    assert.equal(await web.call("tcp", DB), "db sees 10.9.0.11");
  });

  it("connects an orphan that is restored into a network with another ID, also after a restart", async () => {
    const membersIn = (networkId: string) =>
      Object.fromEntries(
        [web, db].map(({ id, address, node }) => [id, aMember(id, { address, networkId, nodeId: node.id })]),
      );
    await scene.change({ networks: { shop: undefined }, members: { web: undefined, db: undefined } });
    await two.restart();
    await scene.change({ networks: { again: aNetwork({ id: "again", tunnelId: 2 }) }, members: membersIn("again") });
    await waitFor("an answer", async () => (await web.call("tcp", DB)) === "db sees 10.9.0.11");
    await scene.change({ networks: { again: undefined, shop: aNetwork() }, members: membersIn("shop") });
    for (const node of [one, two])
      await waitFor("the move", async () => !/again|parked/.test((await traces(node)).join()));
    await waitFor("an answer", async () => (await web.call("tcp", DB)) === "db sees 10.9.0.11");
  });

  it("leaves nothing behind when it is deleted, or when a node without guests stops", async () => {
    const holders = [await holderOf(one), await holderOf(two)];
    await one.plane.guests.remove(web.id);
    await one.restart(async () => {
      await waitFor("node-1 is clean", async () => (await traces(one)).join("") === "");
      await scene.change({ networks: { shop: undefined }, members: { web: undefined, db: undefined } });
    });
    await two.plane.guests.remove(db.id);
    await waitFor("node-2 is clean", async () => (await traces(two)).join("") === "" && !holders.some(isAlive));
  });
});
