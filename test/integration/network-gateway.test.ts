/** Names and addresses in private networks, with the real programs. Namespaces stand in for guests. */
import assert from "node:assert/strict";
import { readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { networkDhcpAnswers, networkDnsAnswers, vmNetworkDrops } from "#gen/telemetry/metrics.ts";
import { guestMacAddress } from "#network/guest-interface.ts";
import { createDnsmasqProbe } from "#network/names/dnsmasq.ts";
import { dnsLimits, egressLink } from "#network/plan/plan-gateway.ts";
import { isAlive } from "#process/identity.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene, gatewayProgramsOf } from "#test/support/edge-scene.ts";
import { ipIn, runIn } from "#test/support/network-lab.ts";
import { aMember, aNetwork, aService, type SceneGuest } from "#test/support/network-scene.ts";

const GATEWAY = "10.9.0.1";

describe("a private network", { skip: skipWithoutRoot() }, () => {
  let scene: EdgeScene;
  let web: SceneGuest;
  let db: SceneGuest;
  const lookUp = (name: string, type: "A" | "AAAA" = "A") => web.call("lookUp", { name, type, server: GATEWAY });
  const resolves = (name: string, wanted: string) =>
    scene.waitFor(`${name} is ${wanted}`, async () => (await lookUp(name)) === wanted);
  const servers = () => gatewayProgramsOf(scene.node(1), "names");

  /** @param shown variables of the lease */
  async function askDhcp(guest: SceneGuest, shown: string, ...options: readonly string[]): Promise<string> {
    const script = join(scene.node(1).runDir, "script");
    writeFileSync(script, `#!/bin/sh\n[ $1 != bound ] || echo "${shown}"\n`, { mode: 0o755 });
    await ipIn(guest.path, "address flush dev eth0");
    const client = ["busybox", "udhcpc", "-f", "-q", "-n", "-t", "30", "-T", "1", "-s", script, ...options];
    return (await runIn(guest.path, client)).trim();
  }

  before(async () => {
    scene = await createEdgeScene(1);
    await scene.change({
      networks: { shop: aNetwork() },
      services: { api: aService("api", { address: "10.9.255.1" }) },
    });
    web = await scene.addGuest("web", scene.node(1), { address: "10.9.0.2" });
    db = await scene.addGuest("db", scene.node(1), { address: "10.9.0.3" });
    await resolves("db", db.address);
  });
  after(() => scene[Symbol.asyncDispose]());

  test("has names for VMs and services, short and full, and finds them by their address", async () => {
    const names = ["db.shop.internal", "DB", "api", "api.shop.internal", "10.9.0.3", "nobody", "example.org"];
    const answers = await Promise.all(names.map((name) => lookUp(name)));
    assert.deepEqual(answers, [
      "10.9.0.3",
      "10.9.0.3",
      "10.9.255.1",
      "10.9.255.1",
      "db.shop.internal",
      "ENOTFOUND",
      "ENOTFOUND",
    ]);
    assert.equal(await web.call("lookUpOverTcp", { name: "db", server: GATEWAY }), "10.9.0.3");
  });

  test("follows VMs that come and go without losing a query, and lets a service win over a VM", async () => {
    const done = new AbortController();
    const answers = new Set<string>();
    const asking = (async () => {
      // The guest stays below its limit of packets.
      for (let count = 0; count < 350 && !done.signal.aborted; count++)
        answers.add(await db.call("lookUp", { name: "api", server: GATEWAY, isOnce: true }));
    })();
    const earlier = servers();
    for (const id of ["api", "late", "later"]) {
      await scene.change({ members: { [id]: aMember(id, { address: `10.9.1.${id.length}` }) } });
    }
    await resolves("later", "10.9.1.5");
    assert.equal(await lookUp("api"), "10.9.255.1");
    await scene.change({ members: { api: undefined, late: undefined, later: undefined } });
    await resolves("late", "ENOTFOUND");
    done.abort();
    await asking;
    assert.deepEqual([...answers], ["10.9.255.1"]);
    assert.deepEqual(servers(), earlier);
  });

  test("gives a DHCP client its address and settings", async () => {
    const guest = await scene.addGuest("new", scene.node(1), { address: "10.9.0.4" });
    // It asks for the address of another VM, as a clone does.
    assert.equal(
      await askDhcp(guest, "$ip/$mask $router $dns $serverid $mtu $domain", "-r", db.address),
      `10.9.0.4/16 ${GATEWAY} ${GATEWAY} ${GATEWAY} 1390 shop.internal`,
    );
    assert.equal(await askDhcp(guest, "$search $hostname", "-O", "search", "-x", "hostname:bank"), "shop.internal");
    assert.equal(await lookUp("bank"), "ENOTFOUND", "a guest cannot give itself a name");
  });

  test("gives the address of a deleted VM to the next one, and forgets its name", async () => {
    const earlier = servers();
    await scene.node(1).plane.guests.remove("new");
    await scene.change({ members: { new: undefined } });
    await resolves("new", "ENOTFOUND");
    assert.equal(
      await askDhcp(await scene.addGuest("heir", scene.node(1), { address: "10.9.0.4" }), "$ip"),
      "10.9.0.4",
    );
    assert.deepEqual(servers(), earlier);
  });

  test("gives out an address whose VM has got another one, and answers no guest in the name of another", async () => {
    await scene.node(1).plane.guests.remove("heir");
    await scene.changeMember("heir", { address: "10.9.0.5" });
    const third = await scene.addGuest("third", scene.node(1), { address: "10.9.0.4" });
    assert.equal(await askDhcp(third, "$ip"), "10.9.0.4");
    await ipIn(third.path, `link set dev eth0 address ${guestMacAddress("db")}`);
    await assert.rejects(askDhcp(third, "$ip", "-t", "1"), /no lease/);
  });

  test("answers its other guests while one sends too many packets or opens too many connections", async () => {
    const idle = (index: number) => db.call("tcp", { address: GATEWAY, port: 53, name: `idle ${index}`, timeoutMs: 1 });
    for (let index = 0; index <= dnsLimits.connectionsOfNetwork; index++) await idle(index);
    assert.equal(await web.call("lookUpOverTcp", { name: "db", server: GATEWAY }), db.address);
    const floods = Promise.all([53, 67].map((port) => db.call("flood", { address: GATEWAY, port, count: 10_000 })));
    for (let round = 0; round < 20; round++) assert.equal(await lookUp("db"), db.address);
    await floods;
  });

  test("tells a frozen server from one that works", async () => {
    const [[identity = assert.fail()], probe] = [servers(), createDnsmasqProbe()];
    const works = () => succeeds(probe({ identity, dir: "", version: "" }));
    await scene.waitFor("a server that works", works);
    signalProcess(identity, "SIGSTOP");
    await scene.waitFor("a frozen server", async () => !(await works()));
    signalProcess(identity, "SIGCONT");
    await scene.waitFor("a server that works again", works);
  });

  test("counts answers and drops", async () => {
    const { telemetry } = scene.node(1);
    const wanted = [/dns.answers .*found/, /dns.answers .*unknown/, /dhcp.answers/, /db.*limited/, /third.*spoofed/];
    await scene.waitFor("the counts", async () => {
      await telemetry.collect();
      const counted = [networkDnsAnswers, networkDhcpAnswers, vmNetworkDrops].flatMap((metric) =>
        telemetry
          .series(metric)
          .flatMap(({ value, attributes }) => (value > 0 ? `${metric.name} ${Object.values(attributes).join()}` : [])),
      );
      return wanted.every((pattern) => counted.some((text) => pattern.test(text)));
    });
  });

  test("keeps its names without a daemon, and restarts a dead server without the cluster", async () => {
    const node = scene.node(1);
    const [first = assert.fail()] = servers();
    node.isCutOff = true;
    await node.restart(async () => assert.equal(await lookUp("db"), db.address));
    assert.equal(await scene.count(node, "networkProgramRestarts", "names"), 0);
    assert.deepEqual(servers(), [first]);
    signalProcess(first, "SIGKILL");
    await scene.waitFor("its end", () => !isAlive(first));
    await resolves("db", db.address);
    assert.equal(await scene.count(node, "networkProgramRestarts", "names"), 1);
    await node.reconnect();
  });

  // After another answer for AAAA, musl discards the IPv4 address too.
  test("answers for its own names and addresses itself, also for IPv6, with and without egress", async () => {
    const names = { "example.org": ["198.51.100.7"] };
    await scene.node(1).machine.call("serveDns", { address: "127.0.0.1", names, otherwise: "silent" });
    for (const egress of [false, true]) {
      await scene.change({ networks: { shop: aNetwork({ egress }) } });
      await resolves("example.org", egress ? "198.51.100.7" : "ENOTFOUND");
      for (const name of ["db", "db.shop.internal", "shop.internal"])
        assert.equal(await lookUp(name, "AAAA"), "ENODATA", name);
      for (const name of ["nobody.shop.internal", "9.9.9.10.in-addr.arpa"])
        assert.equal(await lookUp(name), "ENOTFOUND", name);
    }
    assert.equal(await web.call("tcp", { address: egressLink.nameServer, port: 53 }), "ECONNREFUSED");
  });

  test("reads what guests send in processes without rights", () => {
    const [[names], [egress]] = [servers(), gatewayProgramsOf(scene.node(1), "egress")];
    const statusOf = (pid = 0) => readFileSync(`/proc/${pid}/status`, "utf8");
    for (const program of [names, egress]) assert.match(statusOf(program?.pid), /^Uid:(\t[1-9]\d+){4}$/m);
    assert.equal(statusOf(egress?.pid).match(/^Cap\w+:\t0+$/gm)?.length, 5);
    assert.notEqual(readlinkSync(`/proc/${names?.pid}/ns/user`), readlinkSync("/proc/self/ns/user"));
  });

  test("has programs only while the node has a VM of it, or receives one", async () => {
    const running = () => [...servers(), ...gatewayProgramsOf(scene.node(1), "egress")];
    const earlier = running();
    for (const id of ["web", "db", "heir", "third"]) await scene.changeMember(id, { nodeId: undefined });
    await scene.waitFor("their end", () => !earlier.some(isAlive));
    assert.deepEqual(running(), []);
    await scene.changeMember("web", { nextNodeId: scene.node(1).id });
    await scene.waitFor("their start", () => running().length === 2);
  });
});

test("two networks on one node do not see each other's names", { skip: skipWithoutRoot() }, async () => {
  await using scene = await createEdgeScene(1);
  const node = scene.node(1);
  await scene.change({ networks: { shop: aNetwork(), blog: aNetwork({ id: "blog", project: "blog", tunnelId: 2 }) } });
  await scene.change({ members: { db: aMember("db", { address: "10.9.0.3" }) } });
  const web = await scene.addGuest("web", node, { address: "10.9.0.2" });
  const editor = await scene.addGuest("editor", node, { networkId: "blog", address: web.address });
  const lookUp = (guest: SceneGuest, name: string) => guest.call("lookUp", { name, server: GATEWAY });
  await scene.waitFor("a name of the shop", async () => (await lookUp(web, "db")) === "10.9.0.3");
  await scene.waitFor("a name of the blog", async () => (await lookUp(editor, "editor")) === editor.address);

  for (const name of ["db", "db.shop.internal", "10.9.0.3"])
    assert.equal(await lookUp(editor, name), "ENOTFOUND", name);
  assert.equal(await lookUp(editor, web.address), "editor.blog.internal");
  assert.equal(await lookUp(web, "editor.blog.internal"), "ENOTFOUND");
});
