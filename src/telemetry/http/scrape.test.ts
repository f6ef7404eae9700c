import assert from "node:assert/strict";
import { once } from "node:events";
import type { Socket } from "node:net";
import { describe, test } from "node:test";
import { telemetryScrapeRejected, vmUptime } from "#gen/telemetry/metrics.ts";
import { countOf, fillWithSeries, get, openSlowScrape, serve } from "#test/support/metrics-listener.ts";
import { waitFor } from "#test/support/wait-for.ts";

const LARGE = 50_000;

/** Reads on without storing: the page is longer than anybody buffers. */
async function readSlowly(socket: Socket, bytes: number, ended: () => boolean): Promise<void> {
  while (!ended() && !socket.destroyed) {
    socket.read(bytes);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

test("a series that ended between two scrapes is only in the first one", async () => {
  await using served = await serve();
  const cell = served.engine.bind(vmUptime, {
    "blixard.project.name": "default",
    "blixard.vm.id": "gone",
    "blixard.vm.name": "gone",
  });
  cell.set(1);
  assert.match((await get(served, "/metrics")).body.toString(), /"gone"/);
  cell.remove();
  assert.doesNotMatch((await get(served, "/metrics")).body.toString(), /"gone"/);
});

describe("a hostile scraper", () => {
  test("that reads one byte at a time is cut off at the deadline, and counted", async () => {
    await using served = await serve({ limits: { scrapeTimeoutMs: 300 } });
    fillWithSeries(served, LARGE);
    const socket = openSlowScrape(served);
    const cut = (): boolean => countOf(served.engine, telemetryScrapeRejected, "timeout") === 1;
    await Promise.all([waitFor("the cut", cut), readSlowly(socket, 1, cut)]);
    socket.destroy();
  });

  test("gets no more time than it announces", async () => {
    await using served = await serve();
    fillWithSeries(served, LARGE);
    const socket = openSlowScrape(served, undefined, "X-Prometheus-Scrape-Timeout-Seconds: 0.2\r\n");
    await waitFor("the cut", () => countOf(served.engine, telemetryScrapeRejected, "timeout") === 1);
    socket.destroy();
  });

  test("that occupies all slots loses one as soon as another client needs it", async () => {
    await using served = await serve({ limits: { maximumScrapes: 3, maximumScrapesPerClient: 3, stallMs: 50 } });
    fillWithSeries(served, LARGE);
    const hostile = [1, 2, 3].map(() => openSlowScrape(served, "127.0.0.2"));
    await Promise.all(hostile.map((socket) => once(socket, "readable")));
    await waitFor("the page for another client", async () => {
      const answer = await get(served, "/metrics", { localAddress: "127.0.0.3" });
      return answer.status === 200;
    });
    assert.ok(countOf(served.engine, telemetryScrapeRejected, "stalled") >= 1);
    for (const socket of hostile) socket.destroy();
  });

  test("cannot occupy all slots from one address", async () => {
    await using served = await serve({ limits: { maximumScrapes: 3, maximumScrapesPerClient: 2, stallMs: 60_000 } });
    fillWithSeries(served, LARGE);
    const hostile = [1, 2].map(() => openSlowScrape(served, "127.0.0.2"));
    await Promise.all(hostile.map((socket) => once(socket, "readable")));
    assert.equal((await get(served, "/metrics", { localAddress: "127.0.0.2" })).status, 503);
    assert.equal((await get(served, "/metrics", { localAddress: "127.0.0.3" })).status, 200);
    for (const socket of hostile) socket.destroy();
  });

  test("that reads slowly does not slow down others", async () => {
    await using served = await serve({ limits: { scrapeTimeoutMs: 60_000 } });
    fillWithSeries(served, LARGE);
    const slow = openSlowScrape(served);
    await once(slow, "readable");
    const { body } = await get(served, "/metrics");
    assert.ok(body.length > 10_000_000);
    slow.destroy();
  });

  test("cannot take all connections with one address", async () => {
    const limits = { maximumConnections: 4, maximumConnectionsPerClient: 2, stallMs: 60_000 };
    await using served = await serve({ limits });
    fillWithSeries(served, LARGE);
    const hostile = [1, 2].map(() => openSlowScrape(served, "127.0.0.2"));
    await Promise.all(hostile.map((socket) => once(socket, "readable")));
    await assert.rejects(get(served, "/healthz", { localAddress: "127.0.0.2" }));
    assert.equal((await get(served, "/healthz", { localAddress: "127.0.0.3" })).status, 200);
    assert.equal(countOf(served.engine, telemetryScrapeRejected, "busy"), 1);
    for (const socket of hostile) socket.destroy();
  });

  test("cannot take all connections with several addresses", async () => {
    const limits = { maximumConnections: 4, maximumConnectionsPerClient: 2, stallMs: 60_000 };
    await using served = await serve({ limits });
    fillWithSeries(served, LARGE);
    const hostile = [2, 2, 3, 3].map((host) => openSlowScrape(served, `127.0.0.${host}`));
    await Promise.all(hostile.map((socket) => once(socket, "readable")));
    assert.equal((await get(served, "/healthz", { localAddress: "127.0.0.4" })).status, 200);
    for (const socket of hostile) socket.destroy();
  });
});
