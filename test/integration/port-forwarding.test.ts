/**
 * Published ports accept connections on every node: real TCP through the API ports of real nodes. Small programs listen
 * in place of guests. Each node has its own loopback address.
 */
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { connect as connectTls } from "node:tls";
import { peerPortConnectionFailures, peerPortCount, peerPortIo } from "#gen/telemetry/metrics.ts";
import type { PortRoute } from "#model/vm/port-route.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import { createPeerConnections } from "#peer/peer-connections.ts";
import type { PortCarrierLimits } from "#peer/port-carrier.ts";
import { createPortForwarder } from "#peer/port-forwarder.ts";
import { createPortTarget, PORT_TUNNEL_PROTOCOL } from "#peer/port-target.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTrustedCluster, type TrustedCluster } from "#test/support/trust-fixtures.ts";
import { startTunnelPort } from "#test/support/tunnel-port.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";

const CLUSTER_ID = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";

/** A node's API port and its forwarder, without the rest of the node. */
async function startNode(
  context: TestContext,
  cluster: TrustedCluster,
  host: string,
  limits: Partial<PortCarrierLimits> = {},
) {
  const nodeId = `node-${host}`;
  const telemetry = createMemoryTelemetry();
  const clock = createSystemClock();
  const material = await cluster.node(nodeId);
  const guests = new Map<string, readonly PublishedPort[]>();
  const target = createPortTarget({ publishedPorts: (vmId) => guests.get(vmId) ?? [], telemetry });
  const port = await startTunnelPort({ clusterId: CLUSTER_ID, material, tunnel: target, host });
  const peers = createPeerConnections({
    clusterId: CLUSTER_ID,
    trust: () => material,
    now: () => clock.now(),
    telemetry,
  });
  let routes: readonly PortRoute[] = [];
  let changed = Promise.withResolvers<void>();
  const forwarder = createPortForwarder({
    nodeId,
    peers,
    async *watchRoutes(signal) {
      signal.addEventListener("abort", () => changed.resolve(), { once: true });
      while (!signal.aborted) {
        yield routes;
        await changed.promise;
        changed = Promise.withResolvers();
      }
    },
    ownPorts: () => [...guests.values()].flat(),
    reservedPorts: [],
    isSameMachine: () => false,
    clock,
    telemetry,
    limits,
  });
  forwarder.start();
  context.after(async () => {
    await forwarder.stop();
    peers.close();
    await port[Symbol.asyncDispose]();
  });
  return {
    nodeId,
    host,
    address: port.address,
    telemetry,
    guests,
    forwarder,
    /** Resolves when all of them respond. */
    async route(...next: readonly PortRoute[]): Promise<void> {
      routes = next;
      changed.resolve();
      const listening = () => telemetry.value(peerPortCount, { "blixard.peer.port.state": "listening" });
      await waitFor("the ports to answer", () => listening() === next.length);
    },
  };
}

type Node = Awaited<ReturnType<typeof startNode>>;

/** A program that listens on the node like a guest's hypervisor. Returns its route for other nodes. */
async function startGuest(
  context: TestContext,
  node: Node,
  serve: (socket: Socket) => void,
  { epoch = 1, port = 0 } = {},
): Promise<(listener: Node) => PortRoute> {
  const sockets = new Set<Socket>();
  const server: Server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.add(socket);
    socket.on("error", () => undefined);
    serve(socket);
  });
  server.listen(port, node.host);
  await once(server, "listening");
  context.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const address = server.address();
  const hostPort = typeof address === "object" ? (address?.port ?? 0) : 0;
  node.guests.set("vm-1", [{ hostAddress: node.host, hostPort, guestPort: 80, protocol: "tcp" }]);
  const route = { vmId: "vm-1", vmName: "web", epoch, nodeId: node.nodeId, nodeAddress: node.address, hostPort };
  return (listener) => ({ ...route, hostAddress: listener.host });
}

/** Responds with the hash of all received data when the other side has ended. */
function answerWithHash(socket: Socket): void {
  const hash = createHash("sha256");
  socket.on("data", (data) => hash.update(data));
  socket.on("end", () => socket.end(hash.digest("hex")));
}

async function readAll(socket: Socket): Promise<string> {
  let text = "";
  for await (const data of socket) text += String(data);
  return text;
}

const open = ({ hostAddress, hostPort }: PortRoute): Socket =>
  connect({ host: hostAddress, port: hostPort, allowHalfOpen: true });

test("a published port works on other nodes, completely and in both directions", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  const others = [await startNode(context, cluster, "127.0.0.2"), await startNode(context, cluster, "127.0.0.3")];
  const routeFor = await startGuest(context, home, answerWithHash);
  const data = randomBytes(8 * 2 ** 20);
  const expected = createHash("sha256").update(data).digest("hex");
  for (const node of others) {
    await node.route(routeFor(node));
    const client = open(routeFor(node));
    client.end(data);
    // The guest responds after the client has closed its side, because each direction ends separately.
    assert.equal(await readAll(client), expected);
    assert.equal(node.telemetry.value(peerPortIo, {}), data.length + expected.length);
  }
});

test("a connection that breaks at the guest is reset, so that nobody mistakes partial data for complete data", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  const node = await startNode(context, cluster, "127.0.0.2");
  const routeFor = await startGuest(context, home, (socket) =>
    socket.once("data", () => socket.write("half of the ans", () => socket.resetAndDestroy())),
  );
  await node.route(routeFor(node));
  const client = open(routeFor(node));
  client.write("a question");
  await assert.rejects(readAll(client), { code: "ECONNRESET" });
});

test("a guest that reads slowly slows its client down instead of filling the nodes' memory", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  const node = await startNode(context, cluster, "127.0.0.2");
  const guest = Promise.withResolvers<Socket>();
  const routeFor = await startGuest(context, home, (socket) => guest.resolve(socket.pause()));
  await node.route(routeFor(node));
  const data = randomBytes(32 * 2 ** 20);
  const client = open(routeFor(node));
  client.end(data);
  const socket = await guest.promise;
  const carried = (): number => node.telemetry.value(peerPortIo, {}) ?? 0;
  let before = -1;
  await waitFor("the connection to stand still", () => before === (before = carried()) && before > 0);
  assert.ok(carried() < data.length / 2, `${carried()} bytes were taken from the client`);
  answerWithHash(socket);
  socket.resume();
  assert.equal(await readAll(client), createHash("sha256").update(data).digest("hex"));
});

test("after a VM has moved, its port leads to the new node, and old connections end", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const [first, second] = [
    await startNode(context, cluster, "127.0.0.1"),
    await startNode(context, cluster, "127.0.0.3"),
  ];
  const node = await startNode(context, cluster, "127.0.0.2");
  const before = (await startGuest(context, first, (socket) => socket.write("first")))(node);
  await node.route(before);
  const old = open(before);
  await once(old, "data");
  const broken = assert.rejects(readAll(old), { code: "ECONNRESET" });
  const moved = await startGuest(context, second, (socket) => socket.end("second"), {
    epoch: 2,
    port: before.hostPort,
  });
  await node.route(moved(node));
  await broken;
  assert.equal(await readAll(open(before)), "second");
});

test("connections by an outdated route end at the VM's previous node, and are counted", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  const node = await startNode(context, cluster, "127.0.0.2");
  const routeFor = await startGuest(context, home, answerWithHash);
  await node.route(routeFor(node));
  home.guests.clear();
  await assert.rejects(readAll(open(routeFor(node))), { code: "ECONNRESET" });
  assert.equal(home.telemetry.value(peerPortConnectionFailures, { "error.type": "VM_NOT_ON_NODE" }), 1);
});

test("connections above a port's limit are refused and counted, and open ones continue", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  const node = await startNode(context, cluster, "127.0.0.2", { connectionsPerPort: 1 });
  const routeFor = await startGuest(context, home, (socket) => {
    socket.write("hello");
    socket.pipe(socket);
  });
  await node.route(routeFor(node));
  const client = open(routeFor(node));
  await once(client, "data");
  await assert.rejects(readAll(open(routeFor(node))), { code: "ECONNRESET" });
  assert.equal(node.telemetry.value(peerPortConnectionFailures, { "error.type": "TOO_MANY_REQUESTS" }), 1);
  client.end("still here");
  assert.equal(await readAll(client), "still here");
});

test("a node releases a port before a guest of its own takes it", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  const node = await startNode(context, cluster, "127.0.0.2");
  const route = (await startGuest(context, home, answerWithHash))(node);
  await node.route(route);
  const port = { hostAddress: "0.0.0.0", hostPort: route.hostPort, guestPort: 80, protocol: "tcp" } as const;
  node.guests.set("vm-1", [port]);
  await node.forwarder.makeWay([port]);
  const own = createServer().listen(route.hostPort, node.host);
  context.after(() => own.close());
  await once(own, "listening");
});

test("only nodes may use this route to other nodes' ports", async (context) => {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const home = await startNode(context, cluster, "127.0.0.1");
  let served = 0;
  await startGuest(context, home, () => served++);
  const [host, port] = home.address.split(":");
  const ask = async ({ certificatePem, privateKeyPem }: TrustMaterial): Promise<void> => {
    const socket = connectTls({
      host,
      port: Number(port),
      cert: certificatePem,
      key: privateKeyPem.reveal(),
      rejectUnauthorized: false,
      ALPNProtocols: [PORT_TUNNEL_PROTOCOL],
    });
    socket.on("error", () => undefined);
    socket.write(`vm-1 ${home.guests.get("vm-1")?.[0]?.hostPort}\n`);
    await once(socket, "close");
  };
  await ask(await cluster.user("ada"));
  await ask(await (await createTrustedCluster("another")).node("node-2"));
  assert.equal(served, 0);
});
