/**
 * Debian's Django with PostgreSQL, and its WordPress with MariaDB, as real guests without an SDK. A lock, a slow query and
 * slow code give three different answers, also after the site's VM has moved.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { buildPostgresImage } from "#test/support/example-images.ts";
import { buildDjangoImage, buildMariadbImage, buildWordpressImage, SLOW_SECONDS } from "#test/support/site-images.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type CallSite, withCallSite } from "./support/call-site.ts";

interface Site {
  readonly host: string;
  readonly buildSite: () => Promise<string>;
  readonly buildDatabase: () => Promise<string>;
  /** The variable with the password, and the command that passes when the database is ready. */
  readonly passwordVariable: string;
  readonly readyCommand: string;
  /** Another VM runs this with the database's image, and so locks the table of the page for a while. */
  readonly lockCommand: readonly string[];
  readonly table: string;
}

const PASSWORD = "planted-password-of-the-database";
const LOCK_SECONDS = 30;
const SLOW_MS = SLOW_SECONDS * 1000;
const SECRET_COUNT = 5;

const sites: Readonly<Record<string, Site>> = {
  "Django and PostgreSQL": {
    host: "django.test",
    buildSite: buildDjangoImage,
    buildDatabase: async () => `oci:${await buildPostgresImage()}:postgres`,
    passwordVariable: "POSTGRES_PASSWORD",
    readyCommand: "pg_isready -h 127.0.0.1",
    lockCommand: ["psql", "-h", "db", "-c", "BEGIN", "-c", "LOCK TABLE customers", "-c", `\\! sleep ${LOCK_SECONDS}`],
    table: "customers",
  },
  "WordPress and MariaDB": {
    host: "wordpress.test",
    buildSite: buildWordpressImage,
    buildDatabase: buildMariadbImage,
    passwordVariable: "MARIADB_PASSWORD",
    readyCommand: "mariadb -e 'USE shop'",
    lockCommand: [
      "mariadb",
      "-h",
      "db",
      "-u",
      "shop",
      "shop",
      "-e",
      `LOCK TABLES wp_posts WRITE; DO SLEEP(${LOCK_SECONDS})`,
    ],
    table: "wp_posts",
  },
};

for (const [name, site] of Object.entries(sites)) {
  test(`${name}: a lock, a slow query and slow code have three answers, and no secret is kept`, (context) =>
    withCallSite(context, 3, async (cluster) => {
      await start(cluster, site);
      const before = await askAboutSlowPages(cluster, site);
      await cluster.blixard("vm migrate web --wait");
      const after = await askAboutSlowPages(cluster, site);
      context.diagnostic([...before, ...after].join("\n"));

      const calls = await cluster.shows("calls", new RegExp(`SELECT.*${site.table}`));
      const exported = [...cluster.receiver.spans, ...cluster.receiver.points].map((item) => [
        item.name,
        item.attributes,
      ]);
      const traceIds = [...(await cluster.blixard("trace list --route site")).matchAll(/\b[0-9a-f]{32}\b/g)].map(
        String,
      );
      const stored = await Array.fromAsync(traceIds, (traceId) => cluster.blixard(`trace get ${traceId} --attributes`));
      assert.ok(stored.length >= before.length + after.length);
      assert.doesNotMatch(JSON.stringify([calls, exported, stored]), /planted|k7Qx2mZp9Lw4/);
    }));
}

async function start({ blixard, get }: CallSite, site: Site): Promise<void> {
  await blixard("image import site", await site.buildSite());
  await blixard("image import database", await site.buildDatabase());
  await blixard("network create shop");
  await blixard("service create web --network shop --select app=web --port 8000");
  await blixard(`route create site --host ${site.host} --service web --sampling 0% --timeout 5m`);
  const on = (constraint: string): string => `--network shop --wait --constraint machine${constraint}`;
  const ofClients = `--env PGPASSWORD=${PASSWORD} --env MYSQL_PWD=${PASSWORD}`;
  await blixard(
    `vm create db --image database --memory 512MiB ${on("=node-2")} --env ${site.passwordVariable}=${PASSWORD} --ready-command`,
    site.readyCommand,
  );
  await blixard(
    `vm create web --image site --memory 384MiB ${on("!=node-2")} --label app=web --env DB_HOST=db --env DB_PASSWORD=${PASSWORD}`,
  );
  await blixard(`vm create worker --image database --memory 192MiB ${on("!=node-2")} ${ofClients} -- sleep infinity`);
  await waitFor("the site", async () => (await get(site.host, "/customers/all")) === "200");
}

/** Returns what `blixard trace get` has shown. */
async function askAboutSlowPages({ blixard, get, shows, traceOf, spansOf }: CallSite, site: Site): Promise<string[]> {
  const ask = async (path: string, number = 0): Promise<number> => {
    const startMs = performance.now();
    assert.equal(await get(site.host, `${path}?name=planted-value-${number}`, `planted-header-${number}`), "200");
    return performance.now() - startMs;
  };
  /** Returns the time of the VM's request, and that of its longest query. */
  const timesOf = async (traceId: string) => {
    const own = () => spansOf(traceId).filter(({ resource }) => resource["service.name"] === "web");
    await waitFor("the VM's spans", () => own().length > 1);
    const longestMs = (isQuery: boolean): number =>
      Math.max(
        ...own()
          .filter(({ attributes }) => "db.query.text" in attributes === isQuery)
          .map(({ message }) => Number(message.endTimeUnixNano - message.startTimeUnixNano) / 1e6),
      );
    return { requestMs: longestMs(false), queryMs: longestMs(true) };
  };
  for (let number = 0; number < SECRET_COUNT; number++) await ask(`/customers/k7Qx2mZp9Lw4${number}`, number);

  const locked = await traceOf("/customers/all", (LOCK_SECONDS * 1000) / 3, async () => {
    const locking = blixard("vm exec worker --", ...site.lockCommand);
    await Promise.all([
      locking,
      waitFor("a request that meets the lock", async () => (await ask("/customers/all")) > (LOCK_SECONDS * 1000) / 2),
    ]);
  });
  const ofLock = await shows(
    `trace get ${locked}`,
    new RegExp(`SELECT[^]*waited for a lock, held by worker: LOCK TABLES? ${site.table}`),
  );

  const reported = await traceOf("/report", SLOW_MS, () => ask("/report"));
  assert.ok((await timesOf(reported)).queryMs >= SLOW_MS);
  const ofQuery = await shows(`trace get ${reported}`, /SELECT (pg_)?sleep ?\(\?\)/i);

  const computed = await traceOf("/compute", SLOW_MS, () => ask("/compute"));
  const { requestMs, queryMs } = await timesOf(computed);
  assert.ok(requestMs - queryMs >= SLOW_MS, `the request took ${requestMs} ms, and its longest query ${queryMs} ms`);
  const ofCode = await shows(`trace get ${computed}`, /GET \/compute/);

  assert.doesNotMatch(ofQuery + ofCode, /waited for a lock/);
  return [ofLock, ofQuery, ofCode];
}
