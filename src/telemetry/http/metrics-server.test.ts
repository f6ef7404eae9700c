import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { gunzipSync } from "node:zlib";
import {
  httpServerRequestDuration,
  telemetryScrapeDuration,
  telemetryScrapeRejected,
  vmUptime,
} from "#gen/telemetry/metrics.ts";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import { countOf, fillWithSeries, get, openSlowScrape, serve } from "#test/support/metrics-listener.ts";
import { readPage } from "#test/support/openmetrics-validator.ts";
import { readProtobufPage } from "#test/support/prometheus-protobuf.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readinessOf } from "./readiness.ts";

describe("GET /metrics", () => {
  test("returns text 0.0.4 to curl", async () => {
    await using served = await serve();
    const { status, headers, body } = await get(served, "/metrics", { headers: { accept: "*/*" } });
    assert.equal(status, 200);
    assert.equal(headers["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    assert.equal(headers.vary, "Accept, Accept-Encoding");
    const family = readPage(body.toString(), "prometheus_text").find(({ name }) => name === "blixard_vm_count");
    assert.equal(family?.samples[0]?.value, 1);
  });

  test("returns OpenMetrics if requested", async () => {
    await using served = await serve();
    const { headers, body } = await get(served, "/metrics", { headers: { accept: "application/openmetrics-text" } });
    assert.match(headers["content-type"] ?? "", /^application\/openmetrics-text; version=1\.0\.0; charset=utf-8$/);
    readPage(body.toString(), "openmetrics");
  });

  test("returns the same names to Prometheus 3 as to others", async () => {
    await using served = await serve();
    const accept =
      "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,application/openmetrics-text;version=0.0.1;q=0.5," +
      "text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
    const { headers, body } = await get(served, "/metrics", { headers: { accept } });
    assert.equal(
      headers["content-type"],
      "application/openmetrics-text; version=1.0.0; charset=utf-8; escaping=allow-utf-8",
    );
    const family = readPage(body.toString(), "openmetrics").find(({ name }) => name === "blixard_vm_count");
    assert.equal(family?.samples[0]?.labels.get("blixard_vm_state"), "running");
  });

  test("returns protobuf with native histograms if requested", async () => {
    await using served = await serve();
    served.engine.bind(telemetryScrapeDuration, { "blixard.telemetry.format": "openmetrics" }).record(0.25);
    const accept = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited";
    const { headers, body } = await get(served, "/metrics", { headers: { accept, "accept-encoding": "gzip" } });
    assert.equal(
      headers["content-type"],
      "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited",
    );
    const families = readProtobufPage(gunzipSync(body));
    assert.ok(families.some(({ name }) => name === telemetryScrapeDuration.prometheusName));
  });

  test("returns the same page with gzip, in fewer bytes", async () => {
    await using served = await serve();
    fillWithSeries(served, 500);
    const accept = "application/openmetrics-text";
    const { headers, body } = await get(served, "/metrics", { headers: { accept, "accept-encoding": "gzip" } });
    assert.equal(headers["content-encoding"], "gzip");
    const page = gunzipSync(body).toString();
    assert.ok(body.length < page.length / 5);
    const uptime = readPage(page, "openmetrics").find(({ name }) => name === vmUptime.prometheusName);
    assert.equal(uptime?.samples.length, 500);
  });

  test("returns the whole page to a client that closes its sending side", async () => {
    await using served = await serve();
    fillWithSeries(served, 20_000);
    const socket = connect({ ...served.server.address, allowHalfOpen: true });
    socket.end("GET /metrics HTTP/1.0\r\nAccept: application/openmetrics-text\r\n\r\n");
    const chunks: Buffer[] = [];
    for await (const chunk of socket as AsyncIterable<Buffer>) chunks.push(chunk);
    assert.equal(Buffer.concat(chunks).toString().slice(-6), "# EOF\n");
  });

  test("accepts a full URL instead of a path", async () => {
    await using served = await serve();
    assert.equal((await get(served, "http://node.example:9090/metrics?x=1")).status, 200);
    assert.equal((await get(served, "http://node.example/metrics/more")).status, 404);
  });

  test("ignores a query string", async () => {
    await using served = await serve();
    assert.equal((await get(served, "/metrics?name[]=x")).status, 200);
  });

  test("responds to HEAD with the same headers and no body", async () => {
    await using served = await serve();
    const { status, headers, body } = await get(served, "/metrics", { method: "HEAD" });
    assert.equal(status, 200);
    assert.equal(headers["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    assert.equal(body.length, 0);
  });

  test("responds with 503 to scrapes above the limit, and counts them", async () => {
    await using served = await serve({ limits: { maximumScrapes: 1 } });
    fillWithSeries(served, 50_000);
    const slow = openSlowScrape(served);
    const busy = await waitFor("a refusal", async () => {
      const answer = await get(served, "/metrics");
      return answer.status === 503 ? answer : undefined;
    });
    assert.equal(busy.headers["retry-after"], "1");
    assert.ok(countOf(served.engine, telemetryScrapeRejected, "busy") >= 1);
    slow.destroy();
    await waitFor("room for the next scrape", async () => (await get(served, "/metrics")).status === 200);
    assert.ok(countOf(served.engine, telemetryScrapeRejected, "aborted") >= 1);
  });

  test("closes the connection of a client that does not read, and counts it", async () => {
    await using served = await serve({ limits: { scrapeTimeoutMs: 100 } });
    fillWithSeries(served, 50_000);
    const slow = openSlowScrape(served);
    await waitFor("the cut", () => countOf(served.engine, telemetryScrapeRejected, "timeout") === 1);
    slow.destroy();
  });

  test("measures its own duration and size", async () => {
    await using served = await serve();
    await get(served, "/metrics");
    await waitFor("the measurement", () => countOf(served.engine, telemetryScrapeDuration, "prometheus_text") === 1);
    await waitFor("the request", () => countOf(served.engine, httpServerRequestDuration, "/metrics") === 1);
  });
});

describe("health", () => {
  test("/healthz says ok", async () => {
    await using served = await serve();
    const { status, body } = await get(served, "/healthz");
    assert.equal(status, 200);
    assert.deepEqual(JSON.parse(body.toString()), { status: "ok" });
  });

  test("/readyz says what is not ready, and follows changes", async () => {
    let ready = false;
    await using served = await serve({
      readiness: () =>
        readinessOf([
          { name: "api", ready: true },
          { name: "store", ready, message: "no leader yet" },
        ]),
    });
    const before = await get(served, "/readyz");
    assert.equal(before.status, 503);
    assert.deepEqual(JSON.parse(before.body.toString()), {
      ready: false,
      checks: [
        { name: "api", ready: true },
        { name: "store", ready: false, message: "no leader yet" },
      ],
    });
    ready = true;
    assert.equal((await get(served, "/readyz")).status, 200);
  });

  test("a readiness check that throws an error counts as not ready", async () => {
    await using served = await serve({
      readiness() {
        throw new Error("broken");
      },
    });
    const { status, body } = await get(served, "/readyz");
    assert.equal(status, 503);
    assert.match(body.toString(), /broken/);
  });
});

describe("other requests", () => {
  for (const path of ["/", "/metric", "/metrics/", "//metrics", "/../metrics", "/%6detrics"]) {
    test(`${path} is not found`, async () => {
      await using served = await serve();
      assert.equal((await get(served, path)).status, 404);
    });
  }

  for (const method of ["POST", "PUT", "DELETE", "OPTIONS", "PATCH", "PROPFIND"]) {
    test(`${method} is not allowed`, async () => {
      await using served = await serve();
      const { status, headers } = await get(served, "/metrics", { method });
      assert.equal(status, 405);
      assert.equal(headers.allow, "GET, HEAD");
    });
  }

  test("an unknown method is measured as _OTHER", async () => {
    await using served = await serve();
    await get(served, "/metrics", { method: "PROPFIND" });
    await waitFor("the request", () => countOf(served.engine, httpServerRequestDuration, "_OTHER") === 1);
  });

  test("headers that are too large are refused, and others are still served", async () => {
    await using served = await serve({ limits: { maximumHeaderBytes: 2_048 } });
    const { status } = await get(served, "/metrics", { headers: { "x-large": "x".repeat(4_096) } });
    assert.equal(status, 431);
    assert.equal((await get(served, "/healthz")).status, 200);
  });

  test("a connection whose headers never end is closed", async () => {
    await using served = await serve({ limits: { headersTimeoutMs: 100 } });
    const socket = connect({ host: served.server.address.host, port: served.server.address.port });
    socket.write("GET /metrics HTTP/1.1\r\nHost: te");
    const chunks: Buffer[] = [];
    for await (const chunk of socket) chunks.push(chunk);
    assert.match(Buffer.concat(chunks).toString(), /^HTTP\/1\.1 408 /);
  });

  for (const scheme of ["http", "https"] as const) {
    test(`clients that hold idle connections do not lock out others, over ${scheme}`, async () => {
      await using served = await serve({
        limits: { maximumConnections: 3 },
        ...(scheme === "https" && { tls: { certificate: loopbackCertificate, key: new Secret(loopbackKey) } }),
      });
      const { host, port } = served.server.address;
      const held = Array.from({ length: 6 }, () => connect({ host, port }).on("error", () => undefined));
      for (const socket of held) await once(socket, "connect");
      const ca = loopbackCertificate;
      assert.equal((await get(served, "/healthz", { ca })).status, 200);
      assert.equal((await get(served, "/healthz", { ca })).status, 200);
      assert.ok(countOf(served.engine, telemetryScrapeRejected, "busy") >= 4);
      for (const socket of held) socket.destroy();
    });
  }

  test("a port in use is reported with a hint", async () => {
    await using served = await serve();
    await assert.rejects(serve({ bind: served.server.address }), (error: unknown) => {
      assert.ok(error instanceof BlixardError);
      assert.equal(error.code, "PORT_TAKEN");
      assert.match(error.message, new RegExp(`127\\.0\\.0\\.1:${served.server.address.port}`));
      assert.match(error.hint ?? "", /bind/);
      return true;
    });
  });

  test("an address of another machine is a configuration error", async () => {
    await assert.rejects(serve({ bind: { host: "192.0.2.1", port: 0 } }), { code: "CONFIG_INVALID" });
  });

  test("the server stops without waiting for open connections", async () => {
    // No limit ends these connections, so a server that waited for them would never stop.
    const neverMs = 2 ** 31 - 1;
    const limits = { scrapeTimeoutMs: neverMs, stallMs: neverMs, headersTimeoutMs: neverMs, requestTimeoutMs: neverMs };
    const served = await serve({ limits });
    fillWithSeries(served, 50_000);
    const idle = connect({ host: served.server.address.host, port: served.server.address.port });
    await once(idle, "connect");
    const idleEnded = once(idle.resume(), "close");
    const slow = openSlowScrape(served);
    await once(slow, "readable");
    await served.server.close(50);
    await idleEnded;
    const received = await text(slow);
    assert.match(received.slice(0, 20), /^HTTP\/1.1 200/);
    assert.ok(!received.endsWith("\r\n0\r\n\r\n"), "the page is cut off before its last chunk");
  });
});
