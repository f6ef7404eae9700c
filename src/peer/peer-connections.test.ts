import assert from "node:assert/strict";
import { once } from "node:events";
import { createSecureServer } from "node:http2";
import { type AddressInfo, createServer as createTcpServer, type Socket } from "node:net";
import { createServer, type TLSSocket } from "node:tls";
import { test, type TestContext } from "node:test";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { type BlixardError, causeChain } from "#base/errors.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aSavedMachine } from "#test/support/store-fixtures.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { identityOptions } from "#trust/tls-options.ts";
import { createTrustedConnections } from "#trust/trusted-connections.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { createPeerNodes } from "./guest-tunnel.ts";
import { createPeerConnections, type PeerConnections, peerTiming } from "./peer-connections.ts";
import { createRemoteBackups } from "./remote-backups.ts";
import { createRemoteMachines } from "./remote-machines.ts";

const DAY_MS = 86_400_000;

/** Calls a peer that has no API. Its certificates were made at `timeMs`. */
async function callPeer(timeMs: number): Promise<BlixardError> {
  const cluster = await createTrustedCluster("c", timeMs);
  const material = await cluster.node("node-1");
  const server = createServer(identityOptions(material)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const telemetry = createMemoryTelemetry();
  const peers = createPeerConnections({ clusterId: "c", trust: () => material, now: () => Date.now(), telemetry });
  try {
    await peers.client(NodeService, `127.0.0.1:${port}`).listNodes({});
    assert.fail("the call must fail");
  } catch (error) {
    return fromRpcError(error);
  } finally {
    peers.close();
    server.close();
  }
}

test("an error because of a clock that is years ahead suggests to compare the clocks", async () => {
  const { code, hint = "", cause } = await callPeer(Date.now() - 4_000 * DAY_MS);
  assert.equal(code, "NODE_UNREACHABLE");
  assert.match(hint, /clocks/);
  assert.match(String(cause), /has expired/);
});

test("a peer that accepts a connection but never answers is unreachable", async () => {
  const { code, hint = "" } = await callPeer(Date.now());
  assert.equal(code, "NODE_UNREACHABLE");
  assert.match(hint, /may be busy, restarting or cut off/);
});

test("a tunnel to a node with an invalid address closes like one to a node that is down", async () => {
  const material = await (await createTrustedCluster("c")).node("node-1");
  const telemetry = createMemoryTelemetry();
  const peers = createPeerConnections({ clusterId: "c", trust: () => material, now: () => Date.now(), telemetry });
  const { encrypted } = peers.openTunnel({ id: "node-2", address: "[fe80::1%eth0]:7001" }, "blixard-guest");
  encrypted.write("a greeting");
  await new Promise((resolve) => encrypted.once("close", resolve));
});

test("a connection whose certificate has expired is replaced by one with the renewed certificate", async (context) => {
  const cluster = await createTrustedCluster("c");
  const server = createSecureServer(
    { ...identityOptions(await cluster.node("node-1")), requestCert: true },
    (_request, response) => response.writeHead(404).end(),
  );
  let connections = 0;
  server.on("secureConnection", (socket: TLSSocket) => {
    connections++;
    socket.on("error", () => undefined);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  let material = await cluster.node("node-2", DAY_MS);
  let nowMs = Date.now();
  const telemetry = createMemoryTelemetry();
  const peers = createPeerConnections({ clusterId: "c", trust: () => material, now: () => nowMs, telemetry });
  context.after(() => {
    peers.close();
    server.close();
  });
  const { listNodes } = peers.client(NodeService, `127.0.0.1:${(server.address() as AddressInfo).port}`);
  const call = () => assert.rejects(listNodes({}), /404/);
  await call();
  material = await cluster.node("node-2");
  await call();
  assert.equal(connections, 1, "a renewal does not interrupt calls");
  nowMs += 2 * DAY_MS;
  await call();
  await call();
  assert.equal(connections, 2);
});

function beginLongCalls(peers: PeerConnections, address: string, signal: AbortSignal): Promise<unknown>[] {
  const nodes = createPeerNodes(peers);
  const machines = createRemoteMachines(peers, address);
  const migration = { toAddress: address, epoch: 1 } as VmMigration;
  return [
    peers.client(NodeService, address, signal).listNodes({}, { timeoutMs: 0 }),
    nodes.prepareMigration("vm-1", migration, { machine: aSavedMachine(), bootMs: 0 }, signal),
    machines.saveGuest("vm-1", signal),
    machines.changeSnapshots("vm-1", { kind: "create", name: "before", operationId: "1" }),
    Array.fromAsync(createRemoteBackups(peers, address).exportDisks("vm-1", [], signal)),
  ];
}

test("a user's long call, a migration and a transfer outlast a busy peer that other calls give up", async (context) => {
  const material = await (await createTrustedCluster("c")).node("node-1");
  const options = {
    ...identityOptions(material),
    ALPNCallback: ({ protocols }: { protocols: string[] }) => protocols[0],
  };
  const server = createSecureServer(options, (_request, response) => response.writeHead(404).end());
  const waiting: Socket[] = [];
  const busy = createTcpServer({ pauseOnConnect: true }, (socket) => waiting.push(socket.on("error", () => undefined)));
  await once(busy.listen(0, "127.0.0.1"), "listening");
  const telemetry = createMemoryTelemetry();
  const peers = createPeerConnections({ clusterId: "c", trust: () => material, now: () => Date.now(), telemetry });
  context.after(() => {
    peers.close();
    for (const socket of waiting) socket.destroy();
    busy.close();
  });
  const address = `127.0.0.1:${(busy.address() as AddressInfo).port}`;
  const answered = beginLongCalls(peers, address, context.signal).map((call) =>
    assert.rejects(call, (error) => fromRpcError(error).code === "UNIMPLEMENTED"),
  );
  const tunnel = await createPeerNodes(peers).connect("vm-1", { toNodeId: "node-1", toAddress: address })(0);
  context.after(() => tunnel.destroy());
  const connected = once(tunnel, "secureConnect");
  await assert.rejects(peers.client(NodeService, address).listNodes({}), (error) =>
    /took too long/.test(causeChain(error).join()),
  );
  for (const socket of waiting) server.emit("connection", socket);
  await Promise.all([...answered, connected]);
});

/** The peer answers every call with the status 404. */
async function connectToPeer(context: TestContext) {
  const material = await (await createTrustedCluster("c")).node("node-1");
  const server = createSecureServer(identityOptions(material), (_request, response) => response.writeHead(404).end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const telemetry = createMemoryTelemetry();
  const peers = createPeerConnections({ clusterId: "c", trust: () => material, now: () => Date.now(), telemetry });
  context.after(() => {
    peers.close();
    server.close();
  });
  return { server, peers, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

test("a pause of this process during a handshake is not blamed on the peer", async (context) => {
  const { server, peers, address } = await connectToPeer(context);
  server.once("connection", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, peerTiming.silenceMs));
  await assert.rejects(peers.client(NodeService, address).listNodes({}), { code: "UNIMPLEMENTED" });
});

test("an export has no deadline, because a disk can have any size", async (context) => {
  const { server, peers, address } = await connectToPeer(context);
  const deadlines: unknown[] = [];
  server.on("request", ({ headers }) => deadlines.push(headers["grpc-timeout"]));
  await assert.rejects(peers.client(NodeService, address).listNodes({}));
  await assert.rejects(Array.fromAsync(createRemoteBackups(peers, address).exportDisks("vm-1", [], context.signal)));
  assert.deepEqual(deadlines, ["10000m", undefined]);
});

test("a stream that a peer refuses before it is read fails that read, and not the daemon", async (context) => {
  const { peers, address } = await connectToPeer(context);
  const client = peers.client(VmService, address);
  const early = client.watchVms({});
  await assert.rejects(Array.fromAsync(client.watchVms({})), /404/);
  await assert.rejects(client.listVms({}), /404/);
  await assert.rejects(Array.fromAsync(early), /404/);
});

test("tunnels to a node end when the authority of its certificate is dropped", async (context) => {
  const [old, next] = [await createTrustedCluster("c"), await createTrustedCluster("c")];
  const open = new Set<TLSSocket>();
  const options = { ...identityOptions(await old.node("node-1")), ALPNProtocols: ["h2", "blixard-guest"] };
  const server = createServer(options, (socket) => {
    open.add(socket.on("error", () => undefined).resume());
    socket.once("close", () => open.delete(socket));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const [before, after] = [await old.node("node-2"), await next.node("node-2")];
  let material = before;
  const { watch, recheck } = createTrustedConnections(() => material.authoritiesPem);
  const telemetry = createMemoryTelemetry();
  const peers = createPeerConnections({ clusterId: "c", trust: () => material, watch, now: Date.now, telemetry });
  context.after(() => peers.close());
  const { encrypted } = peers.openTunnel({ id: "node-1", address }, "blixard-guest");
  await once(encrypted, "secureConnect");

  material = { ...after, authoritiesPem: before.authoritiesPem + after.authoritiesPem };
  recheck();
  await new Promise(setImmediate);
  assert.ok(!encrypted.destroyed, "a new authority ends nothing");
  // Its handshake is still under way when the authority is dropped.
  const late = peers.openTunnel({ id: "node-1", address }, "blixard-guest").encrypted;
  material = after;
  recheck();
  await waitFor("all connections to end", () => encrypted.destroyed && late.destroyed && open.size === 0);
});
