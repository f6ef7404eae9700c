/** Tunnels carry real TCP through the API port of a node. */
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { connect as connectTls } from "node:tls";
import { acceptTunnels, tunnelEnd } from "#peer/tunnel.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { startTunnelPort } from "#test/support/tunnel-port.ts";

const CLUSTER_ID = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
const PROTOCOL = "test";

/** Starts the API port of a node, whose tunnels lead to `serve`. */
async function startNode(context: TestContext, serve: (socket: Socket) => void) {
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    context.after(() => socket.destroy());
    serve(socket.on("error", () => undefined));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const tunnel = acceptTunnels({
    protocol: PROTOCOL,
    maximumConnections: 8,
    open: async () => tunnelEnd(connect((server.address() as AddressInfo).port, "127.0.0.1")),
  });
  const port = await startTunnelPort({ clusterId: CLUSTER_ID, material: await cluster.node("node-1"), tunnel });
  context.after(async () => {
    await port[Symbol.asyncDispose]();
    server.close();
  });
  const other = await cluster.node("node-2");
  const open = ({ certificatePem, privateKeyPem } = other): Socket =>
    connectTls(Number(port.address.split(":")[1]), "127.0.0.1", {
      cert: certificatePem,
      key: privateKeyPem.reveal(),
      rejectUnauthorized: false,
      ALPNProtocols: [PROTOCOL],
    });
  return { cluster, port, open };
}

test("a tunnel carries all data, and each direction ends separately", async (context) => {
  const { open } = await startNode(context, (socket) =>
    socket.pipe(createHash("sha256").setEncoding("hex")).pipe(socket),
  );
  const data = randomBytes(8 * 2 ** 20);
  assert.equal(await text(open().end(data)), createHash("sha256").update(data).digest("hex"));
});

test("a connection that breaks is reset, so that nobody mistakes partial data for complete data", async (context) => {
  const { open } = await startNode(context, (socket) => socket.once("data", () => socket.resetAndDestroy()));
  const client = open();
  client.write("a question");
  await assert.rejects(text(client), { code: "ECONNRESET" });
});

test("a node that loses its access loses its open tunnels", async (context) => {
  const { port, open } = await startNode(context, (socket) => socket.resume().write("hello"));
  const client = open();
  await once(client, "data");
  port.refuseAll();
  await assert.rejects(text(client), { code: "ECONNRESET" });
});

test("users, and nodes of other clusters, get no tunnel", async (context) => {
  const { cluster, open } = await startNode(context, (socket) => socket.resume().end("hello"));
  const stranger = await (await createTrustedCluster("another")).node("node-2");
  assert.equal(await text(open()), "hello");
  for (const material of [await cluster.user("ada"), stranger])
    assert.equal(await text(open(material)).catch(() => ""), "");
});

test("one node gets only half of the tunnels", async (context) => {
  const { cluster, open } = await startNode(context, (socket) => socket.resume().write("hello"));
  for (let count = 0; count < 4; count++)
    await once(
      open().on("error", () => undefined),
      "data",
    );
  assert.equal(await text(open()).catch(() => ""), "");
  await once(
    open(await cluster.node("node-3")).on("error", () => undefined),
    "data",
  );
});
