import assert from "node:assert/strict";
import { type EventEmitter, once } from "node:events";
import { type ClientHttp2Session, connect as connectHttp2, constants } from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { test, type TestContext } from "node:test";
import { connect } from "node:tls";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import { createHttpFront, type HttpFrontOptions } from "./http-front.ts";
import { destroyResponse } from "./late-destroy.ts";
import { type CertifiedPeer, createTlsFront } from "./tls-front.ts";

test("when many nodes give up their calls to a slow server at once, they keep their connections", async (t) => {
  const cluster = await createTrustedCluster("c");
  const [server, client] = [await cluster.node("node-1"), await cluster.node("node-2")];
  let nodeCount = 0;
  function identify(): CertifiedPeer {
    const nodeId = `agent-${++nodeCount}`;
    return { principal: () => ({ kind: "node", nodeId }) };
  }
  let overloads = 0;
  const port = await listen(t, {
    tls: createTlsFront({ material: () => server, identify }, [], createMemoryTelemetry().logger),
    // The answer begins, and never ends.
    onRequest: (_request, response) => void ("stream" in response && response.writeHead(200)),
    onOverload: () => overloads++,
  });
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

test("a call and a connection of HTTP/2 end only after the listener that has ended them", async (t) => {
  const endedAtOnce: unknown[] = [];
  const port = await listen(t, {
    onRequest({ url }, response) {
      if (!("stream" in response)) return;
      const { stream } = response;
      if (url === "/call") destroyResponse(response);
      else stream.session?.destroy();
      endedAtOnce.push(stream.destroyed);
    },
    onOverload: () => undefined,
  });
  const client = connectHttp2(`http://127.0.0.1:${port}`).on("error", () => undefined);
  const closed = (emitter: EventEmitter) => new Promise((resolve) => void emitter.once("close", resolve));
  const call = (path: string) =>
    closed(
      client
        .request({ ":path": path })
        .on("error", () => undefined)
        .resume(),
    );
  await call("/call");
  await Promise.all([call("/connection"), closed(client)]);
  assert.deepEqual(endedAtOnce, [false, false]);
});

/** Resolves with the port. */
async function listen(t: TestContext, options: Omit<HttpFrontOptions, "limits" | "clock">): Promise<number> {
  const limits = {
    maximumConnections: 20,
    maximumNodeConnections: 20,
    maximumStreamsPerConnection: 100,
    maximumHeaderBytes: 4096,
    headerTimeoutMs: 60_000,
    idleTimeoutMs: 60_000,
  };
  const front = createHttpFront({ ...options, limits, clock: createManualClock() });
  const listener = createServer((socket) => front.accept(socket));
  await once(listener.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    front.destroy();
    listener.close();
  });
  return (listener.address() as AddressInfo).port;
}
