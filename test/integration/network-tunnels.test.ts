// What the LAN sees of private networks: encryption with wireguard-go, and packets that fit its MTU.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, it } from "node:test";
import { fitMtu, NETWORK_MTU } from "#model/network/mtu.ts";
import { wireGuardDirOf } from "#network/host/wireguard-go.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive } from "#process/identity.ts";
import { findServing } from "#process/keeper/program-directory.ts";
import { spawnProcess } from "#process/spawn.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene } from "#test/support/edge-scene.ts";
import { ipIn, labTools, runIn } from "#test/support/network-lab.ts";
import {
  aNetwork,
  aService,
  createNetworkScene,
  type NetworkScene,
  type SceneGuest,
  type SceneNode,
  TUNNEL_PORT,
} from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const [WEB, DB] = ["10.9.0.11", "10.9.0.12"];
const GREETING = { address: DB, port: 80 };
const STREAM = { address: DB, port: 9000, bytes: 2 ** 20 };
const { signal } = new AbortController();

/** Copies every frame of its namespace to stdout. */
const CAPTURE = `socket(S, 17, 3, 0x300) or die; $| = 1; print "ready"; print $frame while defined recv(S, $frame, 65536, 0)`;

/** Returns all that the switch has carried during the work. */
async function capture({ lab, nodes: [node] }: NetworkScene, work: () => Promise<unknown>): Promise<string> {
  const perl = await spawnProcess({
    command: findTool("nsenter", labTools),
    args: [`--net=${lab.switchPath}`, findTool("perl", labTools), "-e", CAPTURE],
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
  let frames = "";
  perl.stdout?.setEncoding("latin1").on("data", (chunk: string) => (frames += chunk));
  await waitFor("the capture", () => frames.startsWith("ready"));
  await work();
  await node?.machine.call("send", { address: "192.0.2.2", port: 9, hex: Buffer.from("the end").toString("hex") });
  await waitFor("the last frame", () => frames.includes("the end"));
  perl.kill("SIGKILL");
  return frames;
}

const programOf = ({ runDir }: SceneNode) => findServing(wireGuardDirOf(runDir))?.identity;
const problemsOf = async ({ plane }: SceneNode) => (await plane.inspect("shop"))?.problems.join() ?? "";
const reconnect = ({ nodes }: NetworkScene) => Promise.all(nodes.map((node) => node.reconnect()));

describe("an encrypted network without the kernel's WireGuard", { skip: skipWithoutRoot(), timeout: 300_000 }, () => {
  let scene: NetworkScene;
  let one: SceneNode, two: SceneNode;
  let web: SceneGuest;
  const greet = () =>
    waitFor("an answer", async () => (await web.call("udp", { ...GREETING, timeoutMs: 500 })) === `db sees ${WEB}`);

  before(async () => {
    scene = await createNetworkScene(2, { wireGuardKind: "program", checkIntervalMs: 1_000 });
    [one, two] = scene.nodes as [SceneNode, SceneNode];
  });
  after(() => scene[Symbol.asyncDispose]());

  it("shows the LAN nothing of what a plain network shows", async () => {
    await scene.change({ networks: { shop: aNetwork() } });
    web = await scene.addGuest("web", one, { address: WEB });
    await scene.addGuest("db", two, { address: DB });
    assert.match(await capture(scene, greet), /db sees/);

    await scene.change({ networks: { shop: aNetwork({ isEncrypted: true }) } });
    const frames = await capture(scene, async () => {
      await greet();
      assert.equal(await web.call("tcp", { ...GREETING, name: "open" }), `db sees ${WEB}`);
    });
    assert.doesNotMatch(frames, /db sees|hello/);
    assert.ok(!frames.includes(Buffer.from([10, 9, 0, 11, 10, 9, 0, 12]).toString("latin1")), "it shows addresses");
  });

  it("runs the program without root and without capabilities", async () => {
    const status = await readFile(`/proc/${programOf(one)?.pid}/status`, "utf8");
    assert.match(status, /^Name:\twireguard-go$[^]*^Uid:(\t[1-9]\d+){4}$[^]*^CapPrm:\t0+$/m);
    assert.doesNotMatch(await ipIn(one.machine.path, "link show"), /wg/);
  });

  it("loses no packet while the daemons restart", async () => {
    const programs = scene.nodes.map(programOf);
    const restarts = { areOver: false };
    const sending = (async () => {
      while (!restarts.areOver) assert.equal(await web.call("udp", GREETING), `db sees ${WEB}`);
    })();
    await Promise.all([sending, Promise.all([one.restart(), two.restart()]).finally(() => (restarts.areOver = true))]);
    assert.deepEqual(scene.nodes.map(programOf), programs);
  });

  it("sends nothing in plain while the program is dead, and starts it again", async () => {
    const frames = await capture(scene, async () => {
      await one.restart(async () => {
        const program = programOf(one) ?? assert.fail();
        process.kill(program.pid, "SIGKILL");
        await waitFor("its end", () => !isAlive(program));
        assert.equal(await web.call("udp", { ...GREETING, timeoutMs: 200 }), "silent");
      });
      await greet();
      process.kill(programOf(two)?.pid ?? assert.fail(), "SIGKILL");
      await greet();
    });
    assert.doesNotMatch(frames, /db sees|hello/);
    assert.equal(await web.call("ping", { name: "open" }), "pong");
  });

  it("says that another program has its port, and opens when the port is free", async () => {
    const squatter = await scene.lab.enter(two.machine.path);
    await two.restart(async () => {
      const program = programOf(two) ?? assert.fail();
      process.kill(program.pid, "SIGKILL");
      await waitFor("the port", async () => (await runIn(two.machine.path, ["ss", "-uaH"])) === "");
      await squatter.call("serve", { name: "squatter", port: TUNNEL_PORT + 1 });
    });
    assert.match(await problemsOf(two), /another program uses UDP port 7002/);
    await squatter[Symbol.asyncDispose]();
    await greet();
    await waitFor("the end of the problem", async () => (await problemsOf(two)) === "");
  });

  it("is refused by a node that cannot encrypt, which gives up its plain tunnel", async () => {
    await scene.change({ networks: { shop: aNetwork() } });
    two.overrides = { wireGuardKind: "none" };
    await two.restart();
    await reconnect(scene);
    await greet();
    await scene.change({ networks: { shop: aNetwork({ isEncrypted: true }) } });
    assert.match(await problemsOf(two), /this node has no WireGuard.*Install the Debian package wireguard-go/);
    await waitFor("the end of its sockets", async () => (await runIn(two.machine.path, ["ss", "-uaH"])) === "");
    assert.match((await one.plane.probePath("shop", two.id, signal)).message, /node-2 has no WireGuard/);
  });

  it("needs neither the program nor a port on a node that is alone", async () => {
    await scene.removeNode(two);
    await waitFor("the end of the program", () => programOf(one) === undefined);
    const other = await scene.addGuest("other", one, { address: "10.9.0.13" });
    assert.equal(await other.call("tcp", { address: WEB, port: 80 }), "web sees 10.9.0.13");
    assert.deepEqual([await problemsOf(one), await runIn(one.machine.path, ["ss", "-uaH"])], ["", ""]);
  });

  it("reaches a node that joins it", async () => {
    two.overrides = {};
    await two.restart();
    await reconnect(scene);
    await greet();
  });
});

describe("on a LAN that drops fragments", { skip: skipWithoutRoot(), timeout: 300_000 }, () => {
  const DROP = "ip frag-off & 0x3fff != 0 counter drop";
  let scene: NetworkScene;
  let one: SceneNode, two: SceneNode;

  async function setMtu(node: SceneNode, mtuBytes: number): Promise<void> {
    await node.restart(async () => void (await ipIn(node.machine.path, `link set dev lan mtu ${mtuBytes}`)));
    await reconnect(scene);
  }

  /** Makes a network with two guests, and removes it afterwards. */
  async function openShop(isEncrypted: boolean, mtuBytes: number) {
    await scene.change({ networks: { shop: aNetwork({ isEncrypted, mtuBytes }) } });
    const web = await scene.addGuest("web", one, { address: WEB });
    const db = await scene.addGuest("db", two, { address: DB });
    await Promise.all([db.call("pour", STREAM), db.call("echoUdp", { name: "db", port: 7 })]);
    await web.call("pour", { ...STREAM, address: WEB });
    return {
      web,
      async requireFullPackets() {
        await db.call("drain", { ...STREAM, address: WEB });
        await web.call("drain", STREAM);
        const datagram = { address: DB, port: 7, text: "x".repeat(4_000), timeoutMs: 500 };
        await waitFor("a large datagram", async () => (await web.call("udp", datagram)).startsWith(datagram.text));
        assert.equal((await one.plane.probePath("shop", two.id, signal)).state, "good");
      },
      async [Symbol.asyncDispose]() {
        await scene.change({ networks: { shop: undefined }, members: { web: undefined, db: undefined } });
        await Promise.all([web, db].map((guest) => guest[Symbol.asyncDispose]()));
      },
    };
  }

  before(async () => {
    scene = await createNetworkScene(2);
    [one, two] = scene.nodes as [SceneNode, SceneNode];
    const table = `table ip lan { chain early { type filter hook prerouting priority -450; ${DROP}; }; }`;
    for (const { machine } of scene.nodes) await runIn(machine.path, ["nft", table]);
  });
  after(() => scene[Symbol.asyncDispose]());

  for (const [pathMtu, ofPlain, ofEncrypted] of [
    [1500, 1390, 1390],
    [1460, 1390, 1350],
    [1450, 1390, 1340],
    [1400, 1350, 1290],
  ] as const) {
    it(`full packets pass with an MTU of ${pathMtu}, plain and encrypted`, async () => {
      for (const node of scene.nodes) await setMtu(node, pathMtu);
      for (const isEncrypted of [false, true]) {
        const mtuBytes = fitMtu({ mtuBytes: NETWORK_MTU.default, isEncrypted }, scene.endpoints());
        assert.equal(mtuBytes, isEncrypted ? ofEncrypted : ofPlain);
        await using shop = await openShop(isEncrypted, mtuBytes);
        await shop.requireFullPackets();
        assert.doesNotMatch(
          await ipIn(shop.web.path, `route get ${DB}`),
          /mtu/,
          "the guest had to learn a smaller MTU",
        );
      }
    });
  }

  for (const isEncrypted of [false, true]) {
    it(`guests of ${isEncrypted ? "an encrypted" : "a plain"} network adapt to a node with a smaller MTU`, async () => {
      for (const node of scene.nodes) await setMtu(node, 1500);
      await using shop = await openShop(isEncrypted, NETWORK_MTU.default);
      await setMtu(two, 1400);
      await shop.requireFullPackets();
      assert.match(await ipIn(shop.web.path, `route get ${DB}`), isEncrypted ? /mtu 1290/ : /mtu 1350/);
    });
  }

  it("so does the proxy of a published port, in both directions", async () => {
    await using edges = await createEdgeScene(2);
    const [near, far] = [edges.node(1), edges.node(2)];
    await far.restart(async () => void (await ipIn(far.machine.path, "link set dev lan mtu 1400")));
    await reconnect(edges);
    const published = { hostAddress: "0.0.0.0", hostPort: 88 };
    const services = { db: aService("db", { address: "10.9.255.1", targetPort: STREAM.port, published }) };
    await edges.change({ networks: { shop: aNetwork({ isEncrypted: true }) }, services });
    const db = await edges.addGuest("db", far, { address: DB, serviceIds: ["db"] });
    await db.call("mirror", STREAM);
    const client = await edges.lab.addMachine(100);
    const target = { address: near.machine.address, port: published.hostPort, bytes: STREAM.bytes };
    await edges.waitFor("the proxy", async () => (await client.call("sendToMirror", target)) === STREAM.bytes);
  });

  it("no node has sent a fragment", async () => {
    for (const { machine } of scene.nodes)
      assert.match(await runIn(machine.path, ["nft", "list table ip lan"]), /packets 0 /);
  });
});
