import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:https";
import { connect } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { describe, test } from "node:test";
import { httpServerRequestDuration, telemetryScrapeRejected } from "#gen/telemetry/metrics.ts";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import { countOf, get, type GetOptions, serve, type Served } from "#test/support/metrics-listener.ts";
import { oddKey, strangersCertificate } from "#test/support/odd-certificates.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { MetricsServerTls } from "./metrics-server.ts";

const tls: MetricsServerTls = { certificate: loopbackCertificate, key: new Secret(loopbackKey) };
const ca = loopbackCertificate;

function basic(credentials: string): GetOptions {
  return { headers: { authorization: `Basic ${Buffer.from(credentials).toString("base64")}` } };
}

describe("web pages", () => {
  const paths = ["/metrics", "/discovery/prometheus"];

  test("cannot read metrics or nodes through a host name that points to the server, but can read the health check", async () => {
    await using served = await serve({
      allowedHosts: ["node-1.example"],
      knownNodes: () => ({ cluster: undefined, ownNodeId: "node-1", nodes: [], confirmedTimeMs: Date.now() }),
    });
    const { port } = served.server.address;
    for (const path of paths) {
      for (const host of ["evil.example", `evil.example:${port}`, "127.0.0.1.evil.example", "a@127.0.0.1"]) {
        const answer = await get(served, path, { headers: { host } });
        assert.deepEqual([answer.status, /names another host/.test(answer.body.toString())], [403, true], host);
      }
      for (const host of ["localhost", "127.0.0.1", `[::1]:${port}`, "NODE-1.example:9090", "blixard-node:9090"]) {
        assert.equal((await get(served, path, { headers: { host } })).status, 200, host);
      }
      const origin = "http://evil.example";
      assert.equal((await get(served, path, { headers: { host: "localhost", origin } })).status, 403);
    }
    assert.equal((await get(served, "/healthz", { headers: { host: "evil.example" } })).status, 200);
    assert.equal(countOf(served.engine, telemetryScrapeRejected, "auth"), 10);
  });
});

test("do not restrict Prometheus, which may use any host name, such as that of a service", async () => {
  await using served = await serve({
    knownNodes: () => ({ cluster: undefined, ownNodeId: "node-1", nodes: [], confirmedTimeMs: Date.now() }),
  });
  const scrape = { "accept-encoding": "gzip", "x-prometheus-scrape-timeout-seconds": "10" };
  const discovery = { "accept-encoding": "gzip", "x-prometheus-refresh-interval-seconds": "60" };
  const host = "blixard.monitoring.svc:9090";
  assert.equal((await get(served, "/metrics", { headers: { ...scrape, host } })).status, 200);
  assert.equal((await get(served, "/discovery/prometheus", { headers: { ...discovery, host } })).status, 200);
  // A web page can add the headers of Prometheus, but cannot remove or change these two.
  for (const browser of [{ "accept-language": "en" }, { "accept-encoding": "gzip, deflate" }]) {
    assert.equal((await get(served, "/metrics", { headers: { ...scrape, ...browser, host } })).status, 403);
  }
});

describe("credentials", () => {
  const basicAuth = { username: "prometheus", password: new Secret("p:ä ss") };

  test("for HTTP basic authentication must be correct", async () => {
    await using served = await serve({ basicAuth });
    assert.equal((await get(served, "/metrics", basic("prometheus:p:ä ss"))).status, 200);
    const wrong = [
      "prometheus:p:ä s",
      "prometheus:p:ä sss",
      "Prometheus:p:ä ss",
      "prometheus",
      ":",
      "",
      "x".repeat(9_000),
    ];
    for (const credentials of wrong) {
      assert.equal((await get(served, "/metrics", basic(credentials))).status, 401, credentials.slice(0, 20));
    }
    assert.equal(countOf(served.engine, telemetryScrapeRejected, "auth"), wrong.length);
  });

  test("with a bearer token must be correct", async () => {
    await using served = await serve({ bearerToken: new Secret("t0ken") });
    const call = async (authorization: string): Promise<number> =>
      (await get(served, "/metrics", { headers: { authorization } })).status;
    assert.equal(await call("Bearer t0ken"), 200);
    assert.equal(await call("bearer  t0ken "), 200);
    for (const wrong of [
      "Bearer t0ke",
      "Bearer",
      "Bearer ",
      "t0ken",
      "Basic t0ken",
      "Bearer t0ken t0ken",
      "Bearer [redacted]",
    ]) {
      assert.equal(await call(wrong), 401, wrong);
    }
  });

  test("may be either of the two if both are configured, and a refusal names both", async () => {
    await using served = await serve({ basicAuth, bearerToken: new Secret("t0ken") });
    assert.equal((await get(served, "/metrics", basic("prometheus:p:ä ss"))).status, 200);
    assert.equal((await get(served, "/metrics", { headers: { authorization: "Bearer t0ken" } })).status, 200);
    const refused = await get(served, "/metrics");
    assert.equal(refused.status, 401);
    assert.equal(
      refused.headers["www-authenticate"],
      'Basic realm="blixard metrics", charset="UTF-8", Bearer realm="blixard metrics"',
    );
    assert.ok(!refused.body.toString().includes("blixard_vm"));
  });

  test("are not needed for health checks", async () => {
    await using served = await serve({ basicAuth });
    assert.equal((await get(served, "/healthz")).status, 200);
    assert.equal((await get(served, "/readyz")).status, 200);
    assert.equal((await get(served, "/metrics", { method: "HEAD" })).status, 401);
  });
});

describe("TLS", () => {
  test("serves all pages, and is visible in the measurements", async () => {
    await using served = await serve({ tls });
    assert.equal(served.server.scheme, "https");
    assert.equal((await get(served, "/metrics", { ca })).status, 200);
    assert.equal((await get(served, "/healthz", { ca })).status, 200);
    await waitFor("the requests", () => countOf(served.engine, httpServerRequestDuration, "https") === 2);
  });

  test("rejects plain HTTP, and continues to serve others", async () => {
    await using served = await serve({ tls });
    const socket = connect(served.server.address);
    socket.on("error", () => {});
    socket.write("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await once(socket, "close");
    assert.equal((await get(served, "/metrics", { ca })).status, 200);
  });

  test("closes connections that never complete the handshake", async () => {
    await using served = await serve({ tls, limits: { handshakeTimeoutMs: 50 } });
    const socket = connect(served.server.address);
    socket.on("error", () => {});
    await once(socket, "close");
  });

  test("does not delay the stop of the server with unfinished handshakes", async () => {
    const served = await serve({ tls });
    const socket = connect(served.server.address);
    socket.on("error", () => {});
    await once(socket, "connect");
    await served.server.close(50);
    socket.destroy();
  });

  test("uses a renewed certificate for new connections", async () => {
    await using served = await serve({ tls });
    assert.equal(await shownBy(served), "CN=localhost");
    served.server.renewTls({ certificate: strangersCertificate, key: new Secret(oddKey) });
    assert.equal(await shownBy(served), "CN=collector.example");
    assert.throws(
      () => served.server.renewTls({ certificate: loopbackCertificate, key: new Secret(oddKey) }),
      (error: unknown) => error instanceof BlixardError && error.code === "CONFIG_INVALID",
    );
    assert.equal(await shownBy(served), "CN=collector.example");
  });

  test("has a clear error if the key does not match the certificate", async () => {
    await assert.rejects(serve({ tls: { certificate: loopbackCertificate, key: new Secret(oddKey) } }), {
      code: "CONFIG_INVALID",
      hint: /key_file/,
    });
  });
});

describe("client certificates", () => {
  const limits = { tls: { ...tls, clientAuthorities: loopbackCertificate } };
  const trusted = { ca, cert: loopbackCertificate, key: loopbackKey };
  const stranger = { ca, cert: strangersCertificate, key: oddKey };

  test("from a trusted authority are accepted; others are refused, and so are missing ones", async () => {
    await using served = await serve(limits);
    assert.equal((await get(served, "/metrics", trusted)).status, 200);
    assert.equal((await get(served, "/metrics", stranger)).status, 403);
    assert.equal((await get(served, "/metrics", { ca })).status, 403);
    assert.equal(countOf(served.engine, telemetryScrapeRejected, "auth"), 2);
  });

  test("are not needed for health checks", async () => {
    await using served = await serve(limits);
    assert.equal((await get(served, "/healthz", { ca })).status, 200);
  });

  test("do not replace credentials", async () => {
    await using served = await serve({ ...limits, bearerToken: new Secret("t0ken") });
    assert.equal((await get(served, "/metrics", trusted)).status, 401);
    const both = { ...trusted, headers: { authorization: "Bearer t0ken" } };
    assert.equal((await get(served, "/metrics", both)).status, 200);
    assert.equal((await get(served, "/metrics", { ca, headers: { authorization: "Bearer t0ken" } })).status, 403);
  });

  test("are also needed for resumed sessions", async () => {
    await using served = await serve(limits);
    const first = await openTls(served);
    const session = once(first, "session");
    assert.match(await askOver(first), /^HTTP\/1\.1 403 /);
    const [ticket] = await session;
    const second = await openTls(served, ticket);
    assert.equal(second.isSessionReused(), true);
    assert.match(await askOver(second), /^HTTP\/1\.1 403 /);
  });
});

/** The subject of the certificate that the listener shows. */
async function shownBy({ server }: Served): Promise<string> {
  const { host, port } = server.address;
  const call = request({ host, port, path: "/healthz", rejectUnauthorized: false, agent: false });
  call.end();
  const [response] = await once(call, "response");
  response.resume();
  return response.socket.getPeerX509Certificate().subject;
}

async function openTls({ server }: Served, session?: Buffer): Promise<TLSSocket> {
  const { host, port } = server.address;
  const socket = connectTls({ host, port, ca, ...(session === undefined ? {} : { session }) });
  await once(socket, "secureConnect");
  return socket;
}

async function askOver(socket: TLSSocket): Promise<string> {
  socket.write("GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
  const chunks: Buffer[] = [];
  for await (const chunk of socket) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}
