/** Floating addresses, with the real holder, proxy and relay. Namespaces stand in for machines and guests. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { isAlive } from "#process/identity.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene, ownProgramOf, proxyOf } from "#test/support/edge-scene.ts";
import { ipIn, type LabNamespace, runIn } from "#test/support/network-lab.ts";
import { aNetwork, aRoute, aService, type SceneNode } from "#test/support/network-scene.ts";

const FLOATING = "192.0.2.50";
const OF_ROUTE = "192.0.2.51";
const published = { hostAddress: "0.0.0.0", hostPort: 8080 };
const web = aService("web", { address: "10.9.255.1", published, floatingAddress: FLOATING });
const echo = aService("echo", { address: "10.9.255.2", published, protocol: "udp", floatingAddress: FLOATING });
const empty = aService("empty", { address: "10.9.255.3", port: 81, floatingAddress: FLOATING });
const SITE_PORT = 3000;
const site = aService("site", { address: "10.9.255.4", port: 82, targetPort: SITE_PORT, floatingAddress: FLOATING });
const COUNT_NOTICES =
  "table ip notices { chain seen { type filter hook prerouting priority 0; udp dport 1021 counter; }; }";

describe("a floating address", { skip: skipWithoutRoot() }, () => {
  let scene: EdgeScene;
  let client: LabNamespace;
  let holder: SceneNode;
  const answers = (protocol: "tcp" | "udp" = "tcp", from = client) =>
    scene.waitFor(`an answer over ${protocol}`, async () =>
      (await from.call(protocol, { address: FLOATING, port: 8080, timeoutMs: 500 })).startsWith("web-"),
    );
  const has = async ({ machine }: SceneNode, address = FLOATING) =>
    (await ipIn(machine.path, "address show dev lan")).includes(`${address}/`);
  const otherThan = (node: SceneNode): SceneNode => scene.nodes.find((other) => other !== node) ?? assert.fail();
  const settlesOn = (node: SceneNode) =>
    scene.waitFor(`only ${node.id} has it`, async () => (await has(node)) && !(await has(otherThan(node))));
  const findHolder = (address: string) =>
    scene.waitFor(`one node to have ${address}`, async () => {
      const [first, second] = await Promise.all(scene.nodes.map((node) => has(node, address)));
      return first !== second && scene.node(first === true ? 1 : 2);
    });
  /** A node sends one whenever it takes an address or gives it up. */
  const countNotices = async () =>
    Number(/packets (\d+)/.exec(await runIn(client.path, ["nft", "list table ip notices"]))?.[1]);

  before(async () => {
    scene = await createEdgeScene(2);
    client = await scene.lab.addMachine(100);
    await runIn(client.path, ["nft", COUNT_NOTICES]);
    await scene.change({ networks: { shop: aNetwork() } });
    for (const number of [1, 2]) {
      const values = { address: `10.9.0.1${number}`, serviceIds: ["web", "echo"] };
      const guest = await scene.addGuest(`web-${number}`, scene.node(number), values);
      if (number > 1) continue;
      await guest.call("serveWeb", { port: SITE_PORT });
      await scene.changeMember(guest.id, { serviceIds: [...values.serviceIds, "site"] });
    }
  });
  after(() => scene[Symbol.asyncDispose]());

  test("of a service or a route is on one node, which reports it", async () => {
    const shop = aRoute("shop", { host: "shop.example.com", serviceId: "web", floatingAddress: OF_ROUTE });
    await scene.change({ services: { web }, routes: { shop } });
    const ofRoute = await findHolder(OF_ROUTE);
    await scene.change({ routes: { shop: undefined } });
    await scene.waitFor("its removal", async () => !(await has(ofRoute, OF_ROUTE)));
    await answers();
    holder = await findHolder(FLOATING);
    assert.deepEqual((await holder.plane.inspect("shop"))?.floatingAddresses, [FLOATING]);
    assert.match(await ipIn(holder.machine.path, "address show dev lan"), /inet 192\.0\.2\.[12]\/24[^]*\.50\/32/);
    await answers("tcp", holder.machine);
  });

  test("stays when other services join it, one without members, and in a reload and an upgrade", async () => {
    const [notices, proxy] = [await countNotices(), proxyOf(holder) ?? assert.fail()];
    await scene.change({ services: { echo, empty } });
    await answers("udp");
    const relay = await scene.waitFor("the relay's record", () => ownProgramOf(holder, "udp"));
    const old = [proxy, relay, ownProgramOf(holder, "floating") ?? assert.fail()];
    scene.codeVersion = "2";
    await holder.restart(async () => void (await answers()));
    await scene.waitFor("the end of the old processes", () => !old.some(isAlive));
    assert.deepEqual((await holder.plane.inspect("shop"))?.floatingAddresses, [FLOATING]);
    assert.equal(await countNotices(), notices);
  });

  for (const [name, find] of [
    ["proxy", proxyOf],
    ["relay", (node: SceneNode) => ownProgramOf(node, "udp")],
  ] as const) {
    test(`is handed over with all its services when its ${name} dies while no daemon runs`, async (context) => {
      const [old, notices] = [holder, await countNotices()];
      holder = otherThan(old);
      await old.restart(async () => {
        const startMs = performance.now();
        signalProcess(find(old) ?? assert.fail(), "SIGKILL");
        await settlesOn(holder);
        await Promise.all([answers("tcp"), answers("udp")]);
        context.diagnostic(`it answered again after ${Math.round(performance.now() - startMs)} ms`);
      });
      assert.equal(await countNotices(), notices + 2);
      await scene.waitFor(`a new ${name}`, () => find(old));
    });
  }

  test("refuses no client while its proxy and its holder are both dead", async () => {
    const old = holder;
    holder = otherThan(old);
    await old.restart(async () => {
      for (const program of [ownProgramOf(old, "floating"), proxyOf(old)]) {
        signalProcess(program ?? assert.fail(), "SIGKILL");
        await scene.waitFor("its end", () => program !== undefined && !isAlive(program));
      }
      assert.match(await client.call("tcp", { address: FLOATING, port: 8080, timeoutMs: 120_000 }), /^web-/);
    });
    await settlesOn(holder);
    await scene.waitFor("new programs", () => proxyOf(old) && ownProgramOf(old, "floating"));
  });

  for (const hasNotices of [true, false]) {
    test(`leaves a drained node ${hasNotices ? "with" : "without"} notices, and no request fails`, async (context) => {
      const [old, target] = [holder, { address: FLOATING, host: "site.test", tcpPort: 82 }];
      holder = otherThan(old);
      const route = aRoute("site", { ...target, serviceId: "site", targetPort: SITE_PORT, floatingAddress: FLOATING });
      await scene.change({ services: { site }, routes: { site: route } });
      const firewall = (rules: string) =>
        Promise.all(scene.nodes.map(({ machine }) => runIn(machine.path, ["nft", rules])));
      await firewall(COUNT_NOTICES.replace("counter", hasNotices ? "accept" : "drop"));
      await client.call("startLoad", target);
      const leaves = (connectionCount: number) =>
        scene.waitFor(`only ${connectionCount} connections on the old node`, async () =>
          isDeepStrictEqual(await old.plane.readAddressDrains(), [
            { address: FLOATING, hasMoved: true, connectionCount },
          ]),
        );
      await scene.setHealthy(old, false);
      // Each download has a connection. The other clients have gone to the successor.
      await leaves(3);
      // A client that asks for the address again must not return to the old node.
      await ipIn(client.path, "neighbour flush dev lan");
      assert.deepEqual(await client.call("finishDownloads", undefined), ["whole", "whole", "whole"]);
      await settlesOn(holder);
      assert.deepEqual(await old.plane.readAddressDrains(), []);
      const { count, failures } = (await client.call("stopLoad", undefined)) ?? assert.fail();
      assert.deepEqual(failures, []);
      context.diagnostic(`${count} requests`);
      await firewall("delete table ip notices");
      await scene.setHealthy(old, true);
    });
  }

  test("leaves a node that is frozen, and does not return to it", async () => {
    const frozen = ownProgramOf(holder, "floating") ?? assert.fail();
    signalProcess(frozen, "SIGSTOP");
    holder = otherThan(holder);
    await settlesOn(holder);
    signalProcess(frozen, "SIGCONT");
    await settlesOn(holder);
    await answers();
  });

  test("leaves a node that has lost its link, and is removed with its last service", async () => {
    await ipIn(scene.lab.switchPath, `link set machine${holder.id.at(-1)} down`);
    holder = otherThan(holder);
    await settlesOn(holder);
    await answers();
    const program = ownProgramOf(holder, "floating") ?? assert.fail();
    await scene.change({
      services: { web: undefined, echo: undefined, empty: undefined, site: undefined },
      routes: { site: undefined },
    });
    await scene.waitFor("its end", () => !isAlive(program));
    assert.equal(await has(holder), false);
  });
});
