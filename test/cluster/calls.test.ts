/**
 * The shop and PostgreSQL as real guests on two nodes. The shop's SDK reports only the requests that the edge has sampled,
 * so the nodes must supply the rest. `slow-pages.test.ts` is the long version, with programs that have no SDK.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { findCallPrograms } from "#test/support/call-scene.ts";
import { buildPostgresImage, buildShopImage } from "#test/support/example-images.ts";
import { checkLive } from "#test/support/live-check.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readRegistry } from "../../scripts/generate/registry.ts";
import { type CallSite, withCallSite } from "./support/call-site.ts";

const HOST = "shop.test";
const SCOPE = "blixard.calls";
const PASSWORD = "planted-password-of-the-database";
const LOGIN = `--env PGHOST=db --env PGUSER=postgres --env PGPASSWORD=${PASSWORD}`;

async function startShop({ blixard, get }: CallSite): Promise<void> {
  await blixard(`image import postgres oci:${await buildPostgresImage()}:postgres`);
  await blixard(`image import shop oci:${await buildShopImage()}:shop`);
  await blixard("network create shop");
  await blixard("service create web --network shop --select app=web --port 8080 --check http:/health");
  await blixard(`route create shop --host ${HOST} --service web --sampling 0%`);
  const common = "--network shop --wait --constraint machine=node-";
  await Promise.all([
    blixard(
      `vm create db --image postgres --memory 384MiB ${common}2 --env POSTGRES_PASSWORD=${PASSWORD} --ready-command pg_isready`,
    ),
    blixard(
      `vm create web --image shop --memory 192MiB ${common}1 --label app=web ${LOGIN} --env OTEL_TRACES_SAMPLER=parentbased_always_off`,
    ),
  ]);
  await waitFor("the shop", async () => (await get(HOST, "/")) === "200");
}

test("the calls of real guests are counted and traced, once, and until their project turns that off", (context) =>
  withCallSite(context, 2, async (site) => {
    const { blixard, get, shows, traceOf, spansOf, receiver } = site;
    await startShop(site);
    const outlineOf = (traceId: string) =>
      spansOf(traceId).map(
        ({ resource, scopeName, name }) => `${String(resource["service.name"])} ${scopeName === SCOPE ? name : "-"}`,
      );

    // The table is missing, so the request fails.
    const failed = await traceOf("/orders", 0, async () =>
      assert.equal(await get(HOST, "/orders?key=planted-query", "planted-header"), "500"),
    );
    await waitFor("the query below the edge's span", () => outlineOf(failed).includes("web SELECT orders"));
    const query = spansOf(failed).find(({ name }) => name === "SELECT orders");
    assert.partialDeepStrictEqual(query?.attributes, {
      "db.response.status_code": "42P01",
      "blixard.call.callee": "vm/db",
      "blixard.call.parent": "guessed",
    });
    context.diagnostic(await shows(`trace get ${failed}`, /GET \/[^]*GET \/orders[^]*SELECT/));

    await blixard("vm exec db -- psql -c", "CREATE TABLE orders (id bigint, item text)");
    for (let count = 0; count < 5; count++) assert.equal(await get(HOST, "/orders"), "200");
    context.diagnostic(await shows("calls", /^(?=.* 6 )(?=.*GET \/orders)/m));
    assert.doesNotMatch(await blixard("calls"), /health/);

    await blixard("route update shop --sampling 100%");
    const sampled = await waitFor("a request that the SDK reports", async () => {
      await get(HOST, "/orders");
      return receiver.spans.find(({ scopeName }) => scopeName.includes("otelpgx"))?.traceId;
    });
    // The node's spans of this later request come after those of the sampled one would have.
    await blixard("route update shop --sampling 0%");
    await blixard("vm exec db -- psql -c", "DROP TABLE orders");
    const known = receiver.spans.length;
    await waitFor("a later trace of the node", async () => {
      await get(HOST, "/orders");
      return receiver.spans
        .slice(known)
        .some(({ scopeName, attributes }) => scopeName === SCOPE && attributes["error.type"] === "500");
    });
    assert.deepEqual(
      outlineOf(sampled).filter((line) => !line.endsWith("-")),
      [],
    );

    const [spans, points] = [
      receiver.spans.filter(({ scopeName }) => scopeName === SCOPE),
      receiver.points.filter(({ scopeName }) => scopeName === SCOPE),
    ];
    const registry = await readRegistry(`${import.meta.dirname}/../../telemetry/registry`);
    assert.deepEqual(checkLive(registry, { spans, points, logs: [] }).findings, []);
    assert.ok(points.some(({ name }) => name === "db.client.operation.duration"));
    assert.doesNotMatch(
      JSON.stringify([...spans, ...points].map(({ name, attributes }) => [name, attributes])),
      /planted/,
    );

    assert.equal(findCallPrograms().filter(({ kind }) => kind === "reader").length, 2);
    await blixard("project update default --calls off");
    await waitFor("the end of the readers", () => findCallPrograms().length === 0);
    assert.equal(await get(HOST, "/"), "200");
  }));
