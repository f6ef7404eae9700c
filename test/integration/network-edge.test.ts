/** The egress of private networks, with real programs. Namespaces stand in for guests. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { isAlive } from "#process/identity.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene, gatewayProgramsOf } from "#test/support/edge-scene.ts";
import { STORE_PORTS } from "#test/support/lab-edge.ts";
import { ipIn, runIn } from "#test/support/network-lab.ts";
import { aNetwork, aService, type SceneGuest, TUNNEL_PORT } from "#test/support/network-scene.ts";

const GATEWAY = "10.9.0.1";

describe("a private network", { skip: skipWithoutRoot() }, () => {
  let scene: EdgeScene;
  let web: SceneGuest;
  let db: SceneGuest;
  const lookUp = (name: string, guest = web): Promise<string> => guest.call("lookUp", { name, server: GATEWAY });
  const resolves = (name: string, wanted: string) =>
    scene.waitFor(`${name} is ${wanted}`, async () => (await lookUp(name)) === wanted);

  before(async () => {
    scene = await createEdgeScene(1);
    await scene.change({
      networks: { shop: aNetwork() },
      services: { api: aService("api", { address: "10.9.255.1" }) },
    });
    web = await scene.addGuest("web", scene.node(1), { address: "10.9.0.2" });
    db = await scene.addGuest("db", scene.node(1), { address: "10.9.0.3", labels: { app: "db" } });
    await resolves("db", db.address);
  });
  after(() => scene[Symbol.asyncDispose]());

  test("reaches other machines only while it has egress, and never its host, the metadata or a tunnel", async () => {
    const node = scene.node(1);
    const outside = await scene.lab.addMachine(100);
    await ipIn(outside.path, "address add 169.254.169.254/32 dev lo");
    await ipIn(node.machine.path, `route add default via ${outside.address}`);
    await Promise.all([80, TUNNEL_PORT].map((port) => outside.call("serve", { name: "outside", port })));
    await node.machine.call("serve", { name: "host", port: 80 });
    const routes = await ipIn(node.machine.path, "route show", "link show");
    const ask = (protocol: "tcp" | "udp", address: string, port = 80) =>
      web.call(protocol, { address, port, timeoutMs: 1_000 });
    const greeting = `outside sees ${node.machine.address}`;
    assert.notEqual(await ask("tcp", outside.address), greeting);

    await scene.change({ networks: { shop: aNetwork({ egress: true }) } });
    await scene.waitFor("egress", async () => (await ask("tcp", outside.address)) === greeting);
    await using router = await scene.lab.enter(db.routerPath);
    await node.restart(async () => {
      await scene.waitFor("UDP without a daemon", async () => (await ask("udp", outside.address)) === greeting);
    });
    const closed = [
      ...[node.machine.address, "192.0.0.2", "169.254.169.254"].flatMap((address) => [
        ask("tcp", address),
        ask("udp", address),
      ]),
      ask("udp", outside.address, TUNNEL_PORT),
    ];
    for (const answer of await Promise.all(closed)) assert.doesNotMatch(answer, /sees/);
    assert.equal(await ipIn(node.machine.path, "route show", "link show"), routes);

    // A host without a resolv.conf asks this server.
    await node.machine.call("serveDns", { address: "127.0.0.1", names: { "example.org": ["198.51.100.7"] } });
    await resolves("example.org", "198.51.100.7");
    assert.equal(await web.call("lookUpOverTcp", { name: "example.org", server: GATEWAY }), "198.51.100.7");

    const [first = assert.fail()] = gatewayProgramsOf(node, "egress");
    await db.call("scatter", { address: outside.address, port: 2_000, count: 3_000 });
    const flows = await runIn(router.path, ["conntrack", "--dump", "--src", db.address, "--dst", outside.address]);
    assert.ok(flows.split("\n").length < 2_000, "a guest's flood of flows is limited");
    await scene.waitFor("the other guest's egress", async () => (await ask("udp", outside.address)) === greeting);

    signalProcess(first, "SIGKILL");
    await scene.waitFor(
      "egress again",
      async () => !isAlive(first) && (await ask("tcp", outside.address)) === greeting,
    );
    await scene.change({ networks: { shop: aNetwork() } });
    await resolves("example.org", "ENOTFOUND");
    await scene.waitFor("no egress", async () => gatewayProgramsOf(node, "egress").length === 0);
    assert.notEqual(await ask("tcp", outside.address), greeting);
  });

  test("leaves no process when it is deleted", async () => {
    const [server = assert.fail()] = gatewayProgramsOf(scene.node(1), "names");
    await scene.change({ networks: { shop: undefined } });
    await scene.waitFor("its end", () => !isAlive(server));
  });
});

test("a node never opens one of its own ports for a service", { skip: skipWithoutRoot() }, async () => {
  await using scene = await createEdgeScene(1);
  const published = { hostAddress: "0.0.0.0", hostPort: STORE_PORTS.first };
  const thief = aService("thief", { address: "10.9.0.99", published });
  await scene.change({ networks: { shop: aNetwork() }, services: { thief } });
  const problems = async () => (await scene.node(1).plane.inspect("shop"))?.problems.join() ?? "";
  await scene.waitFor("the problem", async () => (await problems()).includes("7002/tcp is reserved for the store"));
  await scene.node(1).machine.call("serve", { name: "store", port: STORE_PORTS.first });
});

test(
  "a network reaches a private range only while it names it, and never a node",
  { skip: skipWithoutRoot() },
  async () => {
    await using scene = await createEdgeScene(2);
    const [node, other, outside] = [scene.node(1), scene.node(2), await scene.lab.addMachine(100)];
    const lan = "192.168.77.2";
    await ipIn(outside.path, `address add ${lan}/32 dev lo`);
    await ipIn(node.machine.path, `route add default via ${outside.address}`);
    for (const machine of [outside, other.machine]) await machine.call("serve", { name: "it", port: 80 });
    const withRanges = (...egressRanges: string[]) =>
      scene.change({ networks: { shop: aNetwork({ egress: true, egressRanges }) } });
    await withRanges();
    const web = await scene.addGuest("web", node, { address: "10.9.0.2" });
    const ask = (address: string, timeoutMs = 1_000) => web.call("tcp", { address, port: 80, timeoutMs });
    const reaches = async (address: string) => (await ask(address)).includes("sees");
    const REFUSED = /ECONNREFUSED|EHOSTUNREACH|ENETUNREACH/;
    await scene.waitFor("egress", () => reaches(outside.address));
    assert.match(await ask(lan, 30_000), REFUSED);
    await withRanges("0.0.0.0/0");
    await scene.waitFor("a private range", () => reaches(lan));
    assert.match(await ask(other.machine.address, 30_000), REFUSED);
    await withRanges();
    await scene.waitFor("only public addresses", async () => !(await reaches(lan)) && reaches(outside.address));
  },
);
