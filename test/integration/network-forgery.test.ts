// Who can get a packet to a guest of a private network, in the real kernel. Namespaces stand in for machines and guests.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, it } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { parseLabelTerm } from "#model/vm/label-term.ts";
import { planNeighbors } from "#network/plan/neighbors.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { ipIn, type LabNamespace, runIn } from "#test/support/network-lab.ts";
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

const GATEWAY = "10.9.0.1";
const GATEWAY_MAC = "fe:ff:ff:ff:ff:ff";
const NOBODY = 65_534;
const selectorOf = (term: string) => [parseLabelTerm(term) ?? assert.fail()];

let scene: NetworkScene;
/** `three` has no VM of the network. */
let one: SceneNode, two: SceneNode, three: SceneNode;
let web: SceneGuest, db: SceneGuest, neighbor: SceneGuest;

function inTunnel({ id }: SceneNode) {
  return planNeighbors([{ id, address: "", port: 0, wireGuard: undefined, isHealthy: true }]).get(id) ?? assert.fail();
}

/** The Internet checksum (RFC 1071). */
function checksumOf(bytes: Buffer): number {
  const words = Array.from({ length: bytes.length / 2 }, (_, index) => bytes.readUInt16BE(2 * index));
  return 0xffff - (words.reduce((sum, word) => sum + word) % 0xffff);
}

/** An empty datagram for `db`, from its EtherType on. */
function datagramOf(source: string, port = 81): string {
  const addresses = [source, db.address].flatMap((address) => address.split(".").map(Number));
  const ip = Buffer.from([0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17, 0, 0, ...addresses]);
  ip.writeUInt16BE(checksumOf(ip), 10);
  return `0800${ip.toString("hex")}1000${port.toString(16).padStart(4, "0")}00080000`;
}

/** That datagram, as a node sends it through the tunnel (RFC 7348). */
function packetOf(sender: SceneNode, source: string, port = 81): string {
  const macs = [two, sender].map((node) => inTunnel(node).macAddress.replaceAll(":", "")).join("");
  return `0800000000000100${macs}${datagramOf(source, port)}`;
}

/** Tells all machines that fe80::66 is their router for half an hour (RFC 4861, 4.2). From its EtherType on. */
function routerAdvertisement(): string {
  const addresses = "fe800000000000000000000000000066ff020000000000000000000000000001";
  const message = Buffer.from("86000000400007080000000000000000", "hex");
  const pseudoHeader = Buffer.from(`${addresses}000000100000003a`, "hex");
  message.writeUInt16BE(checksumOf(Buffer.concat([pseudoHeader, message])), 2);
  return `86dd6000000000103aff${addresses}${message.toString("hex")}`;
}

/** Node.js has no raw sockets. @param payload what follows the MAC addresses */
function sendFrame(sender: LabNamespace, targetMac: string, payload: string): Promise<string> {
  const script = `import socket, sys
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
    raw.sendto(bytes.fromhex(sys.argv[1]), ("eth0", 0))`;
  return runIn(sender.path, ["python3", "-c", script, `${targetMac.replaceAll(":", "")}020000000066${payload}`]);
}

function send(machine: LabNamespace, hex: string, more: { address?: string; from?: string; userId?: number } = {}) {
  return machine.call("send", { address: two.machine.address, port: TUNNEL_PORT, hex, ...more });
}

/** How many frames `db` gets because of the work. Two genuine packets follow it, on both ways to `db`. */
async function framesAfter(work: () => Promise<unknown>): Promise<number> {
  const count = async (): Promise<number> =>
    Number(/eth0: *\d+ +(\d+)/.exec(await readFile(`/proc/${db.pid}/net/dev`, "utf8"))?.[1]);
  const first = await count();
  await work();
  for (const guest of [web, neighbor])
    assert.match(await guest.call("udp", { address: db.address, port: 80 }), /^db sees/);
  return (await count()) - first - 2;
}

describe("a guest of a private network", { skip: skipWithoutRoot(), timeout: 600_000 }, () => {
  before(async () => {
    scene = await createNetworkScene(3);
    [one, two, three] = scene.nodes as [SceneNode, SceneNode, SceneNode];
    await scene.change({ networks: { shop: aNetwork() } });
    web = await scene.addGuest("web", one, { address: "10.9.0.11" });
    db = await scene.addGuest("db", two, { address: "10.9.0.12", labels: { app: "db" } });
    neighbor = await scene.addGuest("neighbor", two, { address: "10.9.0.13" });
    // So it gets no answers to ARP requests of its own, which would count as frames.
    const known = [web.address, neighbor.address, GATEWAY];
    await ipIn(db.path, ...known.map((to) => `neighbor replace ${to} lladdr ${GATEWAY_MAC} dev eth0 nud permanent`));
  });
  after(() => scene[Symbol.asyncDispose]());

  it("gets no ARP, broadcast, multicast or IPv6 from other guests, and nothing in the gateway's name", async () => {
    for (const node of [one, two]) {
      const thief = await scene.addGuest(`thief-${node.id}`, node, { address: `10.9.1.${node.id.at(-1)}` });
      const tryTo = (...command: readonly string[]) => succeeds(runIn(thief.path, command));
      const frames = await framesAfter(async () => {
        await ipIn(thief.path, `address add ${GATEWAY}/32 dev eth0`, "address add fe80::66/64 dev eth0 nodad");
        await tryTo("arping", "-U", "-c", "1", "-I", "eth0", GATEWAY);
        await thief.call("send", { address: db.address, port: 81, from: GATEWAY, hex: "00" });
        for (const address of ["224.0.0.1", "ff02::1%eth0", "fe80::1%eth0"])
          await runIn(thief.path, ["bash", "-c", `echo > /dev/udp/${address}/81`]);
        await tryTo("busybox", "ping", "-c", "1", "-W", "1", "-I", thief.address, "10.9.255.255");
      });
      assert.equal(frames, 0, node.id);
    }
  });

  it("gets nothing in the name of another guest, also behind VLAN tags", async () => {
    // Linux removes tags with the ID 0, so such frames reach the router like those without a tag.
    const priorityTag = "81000000";
    for (const [thief, victim] of [
      [web, neighbor],
      [neighbor, web],
    ] as const) {
      const framesFrom = (source: string, tags: string) =>
        framesAfter(() => sendFrame(thief, GATEWAY_MAC, tags + datagramOf(source)));
      assert.equal(await framesFrom(thief.address, priorityTag), 1);
      for (const tags of ["", priorityTag, "81000005", `88a80000${priorityTag}`])
        assert.equal(await framesFrom(victim.address, tags), 0, `${thief.id} with the tags "${tags}"`);
    }
  });

  it("gets no router advertisement from another guest, and its node believes none", async () => {
    const advertise = (sender: LabNamespace) => sendFrame(sender, "33:33:00:00:00:01", routerAdvertisement());
    const believes = async (path: string) => (await runIn(path, ["ip", "-6", "route", "show"])).includes("fe80::66");
    // An ordinary machine on the same link believes it.
    const sender = await scene.lab.addNamespace();
    const listener = await scene.lab.addNamespace();
    await ipIn(sender.path, `link add eth0 up type veth peer name eth0 netns ${listener.path}`);
    await ipIn(listener.path, "link set eth0 up");
    await waitFor("a route of that machine", () => advertise(sender).then(() => believes(listener.path)));

    assert.equal(await framesAfter(() => advertise(neighbor)), 0);
    assert.equal(await believes(neighbor.routerPath), false);
  });

  it("gets what the kernel of a VM's node sends for that VM", async () => {
    assert.equal(await framesAfter(() => send(one.machine, packetOf(one, web.address))), 1);
  });

  it("gets nothing from a machine that is not a node", async () => {
    const stranger = await scene.lab.addMachine(9);
    assert.equal(await framesAfter(() => send(stranger, packetOf(one, web.address))), 0);
  });

  it("gets nothing from the users of a node, at any address of its own node", async () => {
    await ipIn(two.machine.path, "address add 192.0.2.102/24 dev lan");
    for (const [node, address] of [
      [one, two.machine.address],
      [one, "192.0.2.102"],
      [two, "127.0.0.1"],
    ] as const) {
      const more = { address, from: node.machine.address, userId: NOBODY };
      assert.equal(await framesAfter(() => send(node.machine, packetOf(one, web.address), more)), 0, address);
    }
  });

  it("gets nothing from a node in the name of another node's VM", async () => {
    for (const named of [three, one])
      assert.equal(await framesAfter(() => send(three.machine, packetOf(named, web.address))), 0, named.id);
  });

  it("gets from other nodes themselves only what a published service would pass on", async () => {
    const framesTo = (port: number) =>
      framesAfter(() => send(three.machine, packetOf(three, inTunnel(three).innerAddress, port)));
    const service = aService("open", { address: "10.9.255.1", protocol: "udp", targetPort: 81 });
    await scene.change({ services: { open: service } });
    assert.equal(await framesTo(81), 0);
    const published = { hostAddress: "0.0.0.0", hostPort: 8080 };
    const ports = service.ports.map((port) => ({ ...port, published }));
    await scene.change({ services: { open: { ...service, ports, selector: selectorOf("app=web") } } });
    assert.equal(await framesTo(81), 0);
    await scene.change({ services: { open: { ...service, ports, selector: selectorOf("app=db") } } });
    assert.deepEqual([await framesTo(81), await framesTo(82)], [1, 0]);
  });

  it("gets nothing from a node that was removed", async () => {
    const frames = () => framesAfter(() => send(three.machine, packetOf(three, inTunnel(three).innerAddress)));
    assert.equal(await frames(), 1);
    await scene.removeNode(three);
    await waitFor("its packets are dropped", async () => (await frames()) === 0);
  });
});
