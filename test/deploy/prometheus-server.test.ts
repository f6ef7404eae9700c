/** A real Prometheus, with the storage of the shipped configuration, and without a node. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { parse } from "yaml";
import { type Prometheus, startPrometheus } from "#test/support/prometheus.ts";
import { readRunbooks } from "#test/support/runbooks.ts";
import { waitFor } from "#test/support/wait-for.ts";

const shippedConfig = join(import.meta.dirname, "../../deploy/prometheus/prometheus.yml");

let directory: string;
let prometheus: Prometheus;
/** The page that Prometheus scrapes. */
let page = "";
const server = createServer((_, response) => response.setHeader("content-type", "text/plain").end(page));

before(async () => {
  directory = await mkdtemp(join(tmpdir(), "blixard-prometheus-"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const { storage } = parse(await readFile(shippedConfig, "utf8")) as { readonly storage: unknown };
  prometheus = await startPrometheus({ directory, target: `http://127.0.0.1:${port}`, storage });
});

after(async () => {
  await prometheus?.[Symbol.asyncDispose]();
  server.close().closeAllConnections();
  await rm(directory, { recursive: true, force: true });
});

test("a sample that is half an hour old is stored beside the newer ones", async () => {
  const waitForResult = (query: string): Promise<unknown> =>
    waitFor(query, async () => (await prometheus.query(query)).length > 0);
  page = `late_probe 1 ${Date.now()}\n`;
  await waitForResult("late_probe == 1");
  page = `late_probe 2 ${Date.now() - 30 * 60_000}\n`;
  await waitForResult("last_over_time(late_probe[10m] offset 25m) == 2");
  await waitForResult("last_over_time(late_probe[10m]) == 1");
});

test("Prometheus accepts every query of every runbook", async () => {
  const queries = readRunbooks().flatMap((runbook) => runbook.queries);
  assert.ok(queries.length > 0);
  for (const query of queries) await prometheus.query(query);
});
