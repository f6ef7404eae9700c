/** Names and addresses outside a private network, with real programs. Namespaces stand in for guests. */
import assert from "node:assert/strict";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { dnsLimits } from "#network/plan/plan-gateway.ts";
import { idRanges } from "#process/jail/user-ids.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene } from "#test/support/edge-scene.ts";
import { ipIn, type LabNamespace, runIn } from "#test/support/network-lab.ts";
import { aNetwork, aService, type SceneGuest } from "#test/support/network-scene.ts";

const GATEWAY = "10.9.0.1";
const REFUSED = /^(?:ECONNREFUSED|EHOSTUNREACH|ENETUNREACH)$/;

describe("a guest with egress resolves what its host resolves", { skip: skipWithoutRoot() }, () => {
  const servers = {
    good: "10.1.0.1",
    down: "10.1.0.2",
    silent: "10.1.0.3",
    refusing: "10.1.0.4",
    failing: "10.1.0.5",
    ipv6: "fd00::2",
  };
  let scene: EdgeScene;
  let web: SceneGuest;
  let outside: LabNamespace;
  let changeCount = 0;
  const lookUp = (name: string) => web.call("lookUp", { name, server: GATEWAY });
  const problems = async () => (await scene.node(1).plane.inspect("shop"))?.problems.join() ?? "";

  const serversOfForwarder = () => readFileSync(join(scene.node(1).runDir, "forwarder/program/servers-file"), "utf8");

  function replace(name: string, text: string): void {
    const path = join(scene.node(1).runDir, name);
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
  }

  /** A new name in /etc/hosts shows that the node has read both files. */
  async function useServers(addresses: readonly string[], search = ""): Promise<void> {
    const mark = `change-${++changeCount}.example`;
    replace("resolv.conf", [...addresses.map((address) => `nameserver ${address}`), `search ${search}`].join("\n"));
    replace("hosts", `127.0.1.1 host.example\n198.51.100.1 ${mark}\n`);
    await scene.waitFor(mark, async () => (await lookUp(mark)) === "198.51.100.1");
  }

  before(async () => {
    scene = await createEdgeScene(1);
    outside = await scene.lab.addMachine(100);
    const { ipv6, ...ipv4 } = servers;
    await ipIn(
      outside.path,
      ...Object.values(ipv4).map((address) => `address add ${address} dev lo`),
      `address add ${ipv6}/64 dev lan nodad`,
    );
    await ipIn(scene.node(1).machine.path, "route add default via 192.0.2.100", "address add fd00::1/64 dev lan nodad");
    const many = Array.from({ length: 200 }, (_, index) => `203.0.113.${index}`);
    const names = { "wiki.corp.example": ["198.51.100.7"], "web.corp.example": ["198.51.100.8"], "many.example": many };
    for (const address of [servers.good, ipv6]) await outside.call("serveDns", { address, names });
    await outside.call("serveDns", { address: servers.silent, otherwise: "silent" });
    await outside.call("serveDns", {
      address: servers.refusing,
      names: { "only.example": ["198.51.100.9"] },
      otherwise: 5,
    });
    await scene.node(1).machine.call("serveDns", { address: "127.0.0.53", names });
    await scene.change({ networks: { shop: aNetwork({ egress: true }) } });
    web = await scene.addGuest("web", scene.node(1), { address: "10.9.0.2" });
  });
  after(() => scene[Symbol.asyncDispose]());

  for (const [situation, addresses] of Object.entries({
    "the first server is down": [servers.down, servers.good],
    "the first server is silent": [servers.silent, servers.good],
    "the server is a stub on the host": ["127.0.0.53"],
    "the server has only IPv6": [servers.ipv6],
  })) {
    test(`when ${situation}, also over TCP`, async () => {
      await useServers(addresses);
      assert.equal(await lookUp("wiki.corp.example"), "198.51.100.7");
      // Over TCP, dnsmasq waits for a silent server until the node has left that out.
      await scene.waitFor("the list", () => serversOfForwarder().startsWith(`server=${addresses.at(-1)}\n`));
      assert.equal((await lookUp("many.example")).split(",").length, 200);
      assert.equal(await lookUp("host.example"), "ENOTFOUND");
      assert.equal(await problems(), "");
    });
  }

  test("at its first query, when one server is down and one refuses, and also without a daemon", async () => {
    await useServers([servers.down, servers.refusing, servers.good]);
    await scene.node(1).restart(async () => {
      const once = (name: string) => web.call("lookUp", { name, server: GATEWAY, isOnce: true });
      const answers = await Promise.all(["only.example", "wiki.corp.example"].map(once));
      assert.deepEqual(answers, ["198.51.100.9", "198.51.100.7"]);
    });
  });

  test("from the first server again when it is back", async () => {
    await useServers([servers.silent, servers.good]);
    assert.equal(await lookUp("inner.example"), "ENOTFOUND");
    await outside.call("serveDns", { address: servers.silent, names: { "inner.example": ["198.51.100.2"] } });
    await scene.waitFor("its name", async () => (await lookUp("inner.example")) === "198.51.100.2");
  });

  test("with its search domains, after that of the network", async () => {
    await useServers([servers.good], "other.example corp.example");
    const script = join(scene.node(1).runDir, "script");
    writeFileSync(script, '#!/bin/sh\n[ $1 != bound ] || echo "$search $opt58"\n', { mode: 0o755 });
    const askDhcp = () =>
      runIn(web.path, ["busybox", "udhcpc", "-f", "-q", "-n", "-t", "30", "-T", "1", "-O", "search", "-s", script]);
    // The last word is the time after which it asks again: 300 s.
    await scene.waitFor(
      "DHCP",
      async () => (await askDhcp()) === "shop.internal other.example corp.example 0000012c\n",
    );
  });

  test("and hears of a failure, not that a name does not exist, when the servers fail", async () => {
    await outside.call("serveDns", { address: servers.failing, names: { "wiki.lan": ["198.51.100.3"] }, otherwise: 2 });
    const once = (name: string) => web.call("lookUp", { name, server: GATEWAY, isOnce: true });
    for (const addresses of [[servers.failing], [servers.refusing, servers.failing]]) {
      await useServers(addresses);
      assert.deepEqual(await Promise.all(["wiki.lan", "mail.lan"].map(once)), ["198.51.100.3", "ESERVFAIL"]);
    }
  });

  test("and reaches machines in the range of the user network from a network that stands in for it", async () => {
    const target = { address: "10.0.2.40", port: 90 };
    await ipIn(outside.path, "address add 10.0.2.40 dev lo", "address add 10.0.2.41 dev lo");
    await outside.call("serve", { name: "outside", port: target.port });
    const values = { range: "10.0.2.0/24", egress: true, egressRanges: ["10.0.2.40/32"], isUserNetwork: true };
    await scene.change({ networks: { own: aNetwork({ id: "own", tunnelId: 2, ...values }) } });
    const own = await scene.addGuest("own", scene.node(1), { networkId: "own", address: "10.0.2.15" });
    await scene.waitFor("an answer", async () => (await own.call("tcp", target)) === "outside sees 192.0.2.1");
    assert.match(await own.call("tcp", { ...target, address: "10.0.2.41" }), REFUSED);
    await scene.node(1).plane.guests.remove(own.id);
    await scene.change({ networks: { own: undefined }, members: { own: undefined } });
  });

  test("and the node reports when no server answers, but not when one knows only the search domain", async () => {
    await useServers([servers.down, servers.refusing]);
    assert.match(await problems(), /Names outside the network do not resolve/);
    await useServers([servers.refusing], "only.example");
    assert.equal(await problems(), "");
    assert.match(await web.call("tcp", { address: servers.good, port: 53 }), REFUSED, "a former server is closed");
  });

  test("while another VM has too many connections, or asks for too many slow names", async () => {
    const node = scene.node(1);
    const [name, found] = ["quick.example", "198.51.100.4"];
    await outside.call("serveDns", { address: servers.silent, names: { [name]: [found] }, otherwise: "silent" });
    await useServers([servers.silent]);
    // This program stands in for the QEMU of that VM.
    await using noisy = await scene.lab.enter(node.machine.path);
    await noisy.call("setGroup", { groupId: idRanges.egressGroups });
    const [, server = ""] = readFileSync(join(node.runDir, "guest-resolver", "resolv.conf"), "utf8").split(/\s/);
    const target = { address: server, port: 53 };
    const drops = () => scene.count(node, "networkForwarderDrops");

    async function expectAnswer(): Promise<void> {
      assert.equal(await web.call("lookUpOverTcp", { name, server: GATEWAY }), found);
      assert.equal(await web.call("lookUp", { name, server: GATEWAY, isOnce: true }), found);
    }

    const open = (index: number) => noisy.call("tcp", { ...target, name: `idle ${index}`, timeoutMs: 1 });
    for (let index = 0; index < dnsLimits.connectionsOfGuest; index++) await open(index);
    assert.equal(await drops(), 0);
    for (let index = 0; index < 10; index++) await open(index);
    await scene.waitFor("the count of connections", async () => (await drops()) > 0);
    await expectAnswer();

    await noisy.call("floodDns", { name: "slow.example", server, count: 2 * dnsLimits.openQueriesOfNode });
    await expectAnswer();
    assert.ok((await drops()) > dnsLimits.openQueriesOfNode);
  });
});

describe("a guest that calls a published address", { skip: skipWithoutRoot() }, () => {
  const FLOATING = "192.168.77.50";
  const entrances = [FLOATING, "192.0.2.1", "192.0.2.2"];
  const selector = [{ key: "app", value: "web", negated: false }] as const;
  let scene: EdgeScene;
  let web: SceneGuest;
  let db: SceneGuest;

  async function expectAll(
    addresses: readonly string[],
    port: number,
    wanted: RegExp,
    protocols: readonly ("tcp" | "udp")[] = ["tcp", "udp"],
  ) {
    for (const guest of [web, db])
      for (const address of addresses)
        for (const protocol of protocols)
          assert.match(
            await guest.call(protocol, { address, port }),
            wanted,
            `${guest.id} to ${address}:${port}/${protocol}`,
          );
  }

  before(async () => {
    scene = await createEdgeScene(2);
    await ipIn(scene.node(1).machine.path, "address add 192.168.77.1/24 dev lan");
    const common = { selector, published: { hostAddress: "0.0.0.0", hostPort: 88 } };
    const tcp = aService("tcp", { ...common, address: "10.9.255.1", floatingAddress: FLOATING });
    const udp = aService("udp", { ...common, address: "10.9.255.2", protocol: "udp" });
    await scene.change({ networks: { shop: aNetwork() }, services: { tcp, udp } });
    web = await scene.addGuest("web", scene.node(1), {
      address: "10.9.0.2",
      labels: { app: "web" },
      serviceIds: ["tcp", "udp"],
    });
    db = await scene.addGuest("db", scene.node(2), { address: "10.9.0.3", labels: { app: "web" } });
  });
  after(() => scene[Symbol.asyncDispose]());

  test("is refused without egress, however often it calls, as at every other dead end", async () => {
    for (let round = 0; round < 5; round++)
      await expectAll([...entrances, "203.0.113.9", GATEWAY, "10.9.255.1"], 88, REFUSED);
    await expectAll(["169.254.169.254"], 80, REFUSED);
  });

  test("is refused each time by a VM that has stopped, on any node", async () => {
    const { id, address, node } = await scene.addGuest("cache", scene.node(2), { address: "10.9.0.4" });
    await expectAll([address], 80, /^cache sees/);
    await node.plane.guests.remove(id);
    for (let round = 0; round < 10; round++) await expectAll([address], 80, /^EHOSTUNREACH$/);
  });

  test("is answered with egress, on every node, and also by itself", async () => {
    await scene.change({ networks: { shop: aNetwork({ egress: true }) } });
    await expectAll(entrances, 88, /^web sees 169\.254\./, ["tcp"]);
    await expectAll(entrances.slice(1), 88, /^web sees 169\.254\./, ["udp"]);
  });

  test("gets a reset for a connection that it has opened before its move", async () => {
    assert.match(await db.call("tcp", { address: FLOATING, port: 88, name: "open" }), /^web sees/);
    await scene.move(db, scene.node(1));
    assert.equal(await db.call("ping", { name: "open" }), "ECONNRESET");
    await scene.move(db, scene.node(2));
  });

  test("is refused at other ports, also on the node that has the floating address", async () => {
    const outside = await scene.lab.addMachine(100);
    for (const machine of [outside, ...scene.nodes.map((node) => node.machine)])
      await machine.call("serve", { name: "it", port: 89 });
    for (const guest of [web, db])
      await scene.waitFor("egress", async () =>
        (await guest.call("tcp", { address: outside.address, port: 89 })).includes("sees"),
      );
    await scene.waitFor("the address", async () =>
      (await ipIn(scene.node(1).machine.path, "address")).includes(FLOATING),
    );
    await expectAll(entrances, 89, REFUSED);
  });

  test("counts as a client outside for the rules", async () => {
    const rule = { id: "rule", networkId: "shop", name: "rule", to: selector, ports: [] };
    await scene.change({ rules: { rule: { ...rule, from: selector } } });
    await expectAll(entrances, 88, REFUSED, ["tcp"]);
    await scene.change({ rules: { rule: { ...rule, from: "outside" } } });
    await expectAll(entrances, 88, /^web sees/, ["tcp"]);
    await expectAll(["10.9.255.1"], 8080, REFUSED, ["tcp"]);
  });

  test("is refused when the service has no member, also in a flow of UDP that has begun", async () => {
    const flow = { address: "192.0.2.2", port: 88, ownPort: 5_000 };
    assert.match(await db.call("udp", flow), /^web sees/);
    await scene.changeMember("web", { serviceIds: [] });
    await expectAll(entrances, 88, REFUSED);
    assert.match(await db.call("udp", flow), REFUSED);
  });
});
