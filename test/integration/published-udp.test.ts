/** Clients outside reach UDP ports of services through the real relay. Namespaces stand in for machines and guests. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { isAlive } from "#process/identity.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene, ownProgramOf } from "#test/support/edge-scene.ts";
import { ipIn, type LabNamespace } from "#test/support/network-lab.ts";
import { aNetwork, aService, type SceneNode } from "#test/support/network-scene.ts";

function serviceAt(id: string, hostPort: number, networkId = "shop", hostAddress = "0.0.0.0") {
  const port = { protocol: "udp", port: 7, targetPort: 7, published: { hostAddress, hostPort } } as const;
  return { ...aService(id, { address: `10.9.255.${hostPort % 100}`, networkId }), ports: [port] };
}

describe("a published UDP port", { skip: skipWithoutRoot() }, () => {
  let scene: EdgeScene;
  let node: SceneNode;
  let client: LabNamespace;
  /** The answer names the VM, and the port from which the relay has reached it. */
  const ask = (port: number, ownPort = 0, timeoutMs = 30_000) =>
    client.call("udp", { address: node.machine.address, port, ownPort, timeoutMs });
  const answers = (port: number, name: string, ownPort = 0) =>
    scene.waitFor(`${name} at port ${port}`, async () => (await ask(port, ownPort, 500)).includes(name));
  const relay = () => ownProgramOf(node, "udp") ?? assert.fail("no relay runs");

  before(async () => {
    scene = await createEdgeScene(1);
    node = scene.node(1);
    client = await scene.lab.addMachine(100);
    const networks = { shop: aNetwork(), game: aNetwork({ id: "game", project: "games", tunnelId: 2 }) };
    await scene.change({ networks, services: { echo: serviceAt("echo", 5001) } });
    for (const [name, address, networkId, serviceId] of [
      ["echo-1", "10.9.0.11", "shop", "echo"],
      ["echo-2", "10.9.0.12", "shop", "echo"],
      ["game-1", "10.9.0.11", "game", "game"],
    ] as const) {
      const guest = await scene.addGuest(name, node, { address, networkId, serviceIds: [serviceId] });
      await guest.call("echoUdp", { name, port: 7 });
    }
  });
  after(() => scene[Symbol.asyncDispose]());

  test("spreads its clients over the VMs", async () => {
    for (const name of ["echo-1", "echo-2"]) await answers(5001, name);
  });

  test("keeps every flow and datagram while another project's port comes and goes, and in an upgrade", async (context) => {
    let isDone = false;
    let [count, longestMs] = [0, 0];
    const talking = [4001, 4002, 4003].map(async (ownPort) => {
      const seen = new Set<string>();
      for (; !isDone; count++) {
        const startMs = performance.now();
        seen.add(await ask(5001, ownPort));
        longestMs = Math.max(longestMs, performance.now() - startMs);
      }
      return [...seen].join();
    });
    async function replace(change: () => Promise<void>): Promise<void> {
      const old = relay();
      await change();
      await scene.waitFor("the end of the old relay", () => !isAlive(old));
    }
    try {
      await replace(() => scene.change({ services: { game: serviceAt("game", 5002, "game") } }));
      await answers(5002, "game-1");
      await replace(() => scene.change({ services: { game: undefined } }));
      scene.codeVersion = "2";
      await replace(() => node.restart());
    } finally {
      isDone = true;
    }
    for (const seen of await Promise.all(talking)) assert.match(seen, /^hello echo-\d:\d+$/);
    context.diagnostic(`the slowest of ${count} datagrams took ${Math.round(longestMs)} ms`);
    await scene.waitFor(
      "the counts of all relays",
      async () => (await scene.count(node, "networkPublishedConnections", "connected")) >= 5,
    );
  });

  test("cannot be taken over by a user of the host", async () => {
    for (const address of ["0.0.0.0", node.machine.address]) {
      const results = await node.machine.call("shareUdpPort", { address, port: 5001, userId: 65_534 });
      assert.deepEqual(results, ["EADDRINUSE", "EADDRINUSE"], address);
    }
  });

  test("moves a client whose VM leaves, in the same process", async () => {
    const before = relay();
    const [leaving, staying] = (await ask(5001, 4001)).includes("echo-1") ? ["echo-1", "echo-2"] : ["echo-2", "echo-1"];
    await scene.changeMember(leaving, { serviceIds: [] });
    await answers(5001, staying, 4001);
    assert.deepEqual(relay(), before);
  });

  test("reports a port that is taken only to its network, and gets it when it is free", async () => {
    const problems = async (id: string) => (await node.plane.inspect(id))?.problems.join() ?? "";
    const squatter = await scene.lab.enter(node.machine.path);
    await squatter.call("echoUdp", { name: "squatter", port: 5003 });
    await scene.change({ services: { game: serviceAt("game", 5003, "game") } });
    await scene.waitFor("the problem", async () => (await problems("game")).includes("5003/udp: another program"));
    assert.equal(await problems("shop"), "");
    await squatter[Symbol.asyncDispose]();
    await answers(5003, "game-1");
  });

  test("opens new ports after the host has lost the address of another one", async () => {
    const address = "192.0.2.77";
    await ipIn(node.machine.path, `address add ${address}/32 dev lan`);
    const old = relay();
    await scene.change({ services: { lost: serviceAt("lost", 5004, "shop", address) } });
    await scene.waitFor("the end of the old relay", () => !isAlive(old));
    await ipIn(node.machine.path, `address delete ${address}/32 dev lan`);
    await scene.change({ services: { game: serviceAt("game", 5005, "game") } });
    await answers(5005, "game-1");
    assert.match((await node.plane.inspect("shop"))?.problems.join() ?? "", /5004\/udp: this host does not have/);
    await scene.change({ services: { lost: undefined } });
  });

  test("is restarted by a daemon without its cluster, and ends with the last port", async () => {
    node.isCutOff = true;
    await node.restart(async () => void (await endProcess(relay(), { graceMs: 0 })));
    await answers(5001, "echo-");
    await node.reconnect();
    const last = await scene.waitFor("its record", () => ownProgramOf(node, "udp"));
    await scene.change({ services: { echo: undefined, game: undefined } });
    await scene.waitFor("its end", () => !isAlive(last) && ownProgramOf(node, "udp") === undefined);
  });
});
