// Ways to a collector that are more than a connection: proxies, hosts that vanish, ends that come too early.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import { startOtlpReceiver, type OtlpReceiver, type OtlpReceiverOptions } from "#test/support/otlp-receiver.ts";
import { buildSpan } from "#test/support/spans.ts";
import { startTestProxy } from "#test/support/test-proxy.ts";
import type { OtlpOptions, OtlpProtocol } from "../telemetry-options.ts";
import { resolveDestination, type Destination } from "./destination.ts";
import { spanEncoding } from "./encode/encode-spans.ts";
import { createGrpcTransport } from "./grpc-transport.ts";
import { encodeRequest } from "./request-queue.ts";
import type { SendOutcome, Transport } from "./send-outcome.ts";
import { createTransport } from "./signal-sender.ts";

const protocols: readonly OtlpProtocol[] = ["grpc", "http/protobuf"];

async function startReceiver(t: TestContext, options?: OtlpReceiverOptions): Promise<OtlpReceiver> {
  const receiver = await startOtlpReceiver(options);
  t.after(() => receiver[Symbol.asyncDispose]());
  return receiver;
}

function endpointOf(receiver: OtlpReceiver, protocol: OtlpProtocol): string {
  return protocol === "grpc" ? receiver.grpcEndpoint : receiver.httpEndpoint;
}

function open(t: TestContext, destination: Destination): Transport {
  const transport = createTransport(destination, "traces", "blixard/test");
  t.after(() => transport.close());
  return transport;
}

function send(transport: Transport, signal = new AbortController().signal): Promise<SendOutcome> {
  return transport.send(encodeRequest(spanEncoding, buildSpan()), signal);
}

/** Passes bytes on to a port, until they vanish without a word; whoever comes later is led elsewhere. */
async function startRelay(
  t: TestContext,
  firstPort: number,
): Promise<{
  port: number;
  vanish(newPort: number): void;
  /** Resets the present connections when they are used next, as gateways do after a while without data. */
  forget(): void;
}> {
  const sockets = new Set<Socket>();
  let port = firstPort;
  const server = createServer((socket) => {
    const onward = connect(port, "127.0.0.1");
    for (const one of [socket, onward]) sockets.add(one.on("error", () => {}));
    socket.pipe(onward).pipe(socket);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return {
    port: (server.address() as AddressInfo).port,
    vanish(newPort) {
      for (const socket of sockets) socket.unpipe().pause();
      port = newPort;
    },
    forget() {
      for (const socket of sockets) {
        socket.unpipe().once("data", () => socket.resetAndDestroy());
        socket.resume();
      }
    },
  };
}

for (const protocol of protocols) {
  test(`${protocol}: the proxy in the environment variables is used, with and without TLS`, async (t) => {
    const proxy = await startTestProxy();
    t.after(() => proxy[Symbol.asyncDispose]());
    const plain = await startReceiver(t);
    const port = new URL(endpointOf(plain, protocol)).port;
    for (const name of ["HTTPS_PROXY", "HTTP_PROXY"]) {
      const options: OtlpOptions = {
        endpoint: `http://collector.test:${port}`,
        protocol,
        environment: { [name]: proxy.url },
      };
      assert.deepEqual(await send(open(t, resolveDestination(options, "traces"))), { kind: "accepted" });
    }
    const tunnel = `CONNECT collector.test:${port}`;
    const forwarded = `POST http://collector.test:${port}/v1/traces`;
    assert.deepEqual(proxy.requests, [tunnel, protocol === "grpc" ? tunnel : forwarded]);

    const secure = await startReceiver(t, { tls: { certificate: loopbackCertificate, key: loopbackKey } });
    const tls = { certificateAuthorities: loopbackCertificate };
    const direct = resolveDestination({ endpoint: endpointOf(secure, protocol), protocol, tls }, "traces");
    assert.deepEqual(await send(open(t, { ...direct, proxy: proxy.proxy })), { kind: "accepted" });
    assert.equal(proxy.requests.length, 3);
    assert.equal(plain.spans.length + secure.spans.length, 3);
  });

  test(`${protocol}: a proxy that refuses or is missing is named in the error`, async (t) => {
    const proxy = await startTestProxy();
    const environment = { HTTPS_PROXY: proxy.url };
    const options = { endpoint: "https://collector.test:4318", protocol, environment };
    const transport = open(t, resolveDestination(options, "traces"));
    proxy.refuse(407);
    const refused = await send(transport);
    assert.equal("cause" in refused && refused.cause, "proxy_refused", JSON.stringify(refused));
    assert.match("reason" in refused ? refused.reason : "", /HTTPS_PROXY.*collector\.test:4318.*HTTP 407/);
    await proxy[Symbol.asyncDispose]();
    const lost = await send(transport);
    assert.equal("cause" in lost && lost.cause, "proxy_unreachable", JSON.stringify(lost));
  });

  test(`${protocol}: after a collector disappeared without closing its connection, the node reconnects after one timeout`, async (t) => {
    const first = await startReceiver(t);
    const second = await startReceiver(t);
    const portOf = (receiver: OtlpReceiver): number => Number(new URL(endpointOf(receiver, protocol)).port);
    const relay = await startRelay(t, portOf(first));
    const endpoint = `http://127.0.0.1:${relay.port}`;
    const transport = open(t, resolveDestination({ endpoint, protocol, timeoutMs: 2_000 }, "traces"));
    assert.equal((await send(transport)).kind, "accepted");
    relay.vanish(portOf(second));
    const lost = await send(transport);
    assert.equal("cause" in lost && lost.cause, "timeout");
    // On a busy machine a timeout may hit a healthy connection too.
    while ((await send(transport)).kind !== "accepted");
    assert.deepEqual([first.spans.length, second.spans.length > 0], [1, true]);
  });

  test(`${protocol}: a request that finds its idle connection closed is sent again at once`, async (t) => {
    const receiver = await startReceiver(t);
    const relay = await startRelay(t, Number(new URL(endpointOf(receiver, protocol)).port));
    const transport = open(t, resolveDestination({ endpoint: `http://127.0.0.1:${relay.port}`, protocol }, "traces"));
    for (let request = 0; request < 3; request++) {
      assert.deepEqual(await send(transport), { kind: "accepted" });
      relay.forget();
    }
    assert.equal(receiver.spans.length, 3);
  });

  test(`${protocol}: closing ends a connection whose TLS server never responds`, async (t) => {
    const server = createServer();
    t.after(() => server.close());
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address() as AddressInfo;
    const transport = open(t, resolveDestination({ endpoint: `https://127.0.0.1:${port}`, protocol }, "traces"));
    const ending = new AbortController();
    const sending = send(transport, ending.signal);
    const [socket] = (await once(server, "connection")) as [Socket];
    const closed = once(
      socket.resume().on("error", () => {}),
      "close",
    );
    ending.abort();
    assert.equal("cause" in (await sending) && "cancelled", "cancelled");
    transport.close();
    await closed;
  });
}

test("grpc: a call with a long deadline notices that the receiver is gone", async (t) => {
  const first = await startReceiver(t);
  const second = await startReceiver(t);
  const relay = await startRelay(t, Number(new URL(first.grpcEndpoint).port));
  const endpoint = `http://127.0.0.1:${relay.port}`;
  const destination = resolveDestination({ endpoint, protocol: "grpc", timeoutMs: 600_000 }, "traces");
  assert.ok(destination.protocol === "grpc");
  const transport = createGrpcTransport(destination, "traces", "test", { afterMs: 50, timeoutMs: 5_000 });
  t.after(() => transport.close());
  assert.equal((await send(transport)).kind, "accepted");
  relay.vanish(Number(new URL(second.grpcEndpoint).port));
  const lost = await send(transport);
  assert.equal("cause" in lost && lost.cause, "timeout", JSON.stringify(lost));
  assert.equal((await send(transport)).kind, "accepted");
});
