import assert from "node:assert/strict";
import { once } from "node:events";
import { type ClientHttp2Session, connect as connectHttp2, constants } from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { connect } from "node:tls";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import { createHttpFront } from "./http-front.ts";
import { type CertifiedPeer, createTlsFront } from "./tls-front.ts";

test("when many nodes give up their calls to a slow server at once, they keep their connections", async (t) => {
  const cluster = await createTrustedCluster("c");
  const [server, client] = [await cluster.node("node-1"), await cluster.node("node-2")];
  const identify = (): CertifiedPeer => ({ principal: () => ({ kind: "node", nodeId: "node-2" }) });
  let overloads = 0;
  const front = createHttpFront({
    limits: {
      maximumConnections: 20,
      maximumNodeConnections: 20,
      maximumStreamsPerConnection: 100,
      maximumHeaderBytes: 4096,
      headerTimeoutMs: 60_000,
      idleTimeoutMs: 60_000,
    },
    clock: createManualClock(),
    tls: createTlsFront({ material: () => server, identify }, [], createMemoryTelemetry().logger),
    // The answer begins, and never ends.
    onRequest: (_request, response) => void ("stream" in response && response.writeHead(200)),
    onOverload: () => overloads++,
  });
  const listener = createServer((socket) => front.accept(socket));
  await once(listener.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    front.destroy();
    listener.close();
  });
  const { port } = listener.address() as AddressInfo;
  const tls = clientTlsOptions(client, { clusterId: "c", now: () => Date.now() });
  const createConnection = () => connect({ ...tls, host: "127.0.0.1", port, ALPNProtocols: ["h2"] });

  async function beginCall(session: ClientHttp2Session) {
    const call = session.request({ ":method": "POST" }).on("error", () => undefined);
    await once(call, "response");
    return call;
  }

  const nodes = Array.from({ length: 20 }, () => connectHttp2("https://node-1", { createConnection }));
  for (const node of nodes) node.on("error", () => undefined);
  const calls = await Promise.all(nodes.flatMap((node) => Array.from({ length: 50 }, () => beginCall(node))));
  for (const call of calls) call.close(constants.NGHTTP2_CANCEL);
  await Promise.all(calls.map((call) => once(call, "close")));
  await Promise.all(nodes.map((node) => Promise.race([beginCall(node), once(node, "close")])));
  assert.equal(overloads, 0);
});
