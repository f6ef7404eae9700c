/** Asks Debian's real servers with their real clients, as a node does in a guest. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { maskSql } from "#calls/shapes/mask-sql.ts";
import { vmDbConnectionCount, vmDbConnectionLimit } from "#gen/telemetry/metrics.ts";
import { type DatabaseNotice, followLocks, type Statement } from "#model/calls/held-locks.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import {
  CALL_CONTEXT,
  createDatabaseNode,
  guestOnThisMachine,
  VM_ID,
  WEB,
  WORKER,
} from "#test/support/database-guest.ts";
import {
  type LockingServer,
  PASSWORD,
  startMariadb,
  startPostgres,
  startRedis,
} from "#test/support/locking-servers.ts";
import { waitFor } from "#test/support/wait-for.ts";

type Variables = Readonly<Record<string, string>>;

const clock = createSystemClock();
const SELECT = "SELECT * FROM customers WHERE name = 'pl4nted';";
const UPDATE = "UPDATE customers SET name = 'pl4nted' WHERE id = 1;";
const TABLES = `CREATE TABLE customers (id int PRIMARY KEY, name text); INSERT INTO customers VALUES (1, 'Ada');
CREATE TABLE orders (id int);`;

function useServer(system: DatabaseNotice["system"], start: () => Promise<LockingServer>, usual: Variables) {
  let server: LockingServer;
  before(async () => {
    server = await start();
    if (system !== "redis") assert.equal(await server.ask(TABLES), "");
  });
  after(() => server[Symbol.asyncDispose]());

  function openNode(variables = usual, command: readonly string[] = []) {
    const node = createDatabaseNode(guestOnThisMachine({ ...server.variables, ...variables }), clock, command);
    const notify = (more: Partial<DatabaseNotice> = {}) =>
      node.databases.follow({ vmId: VM_ID, system, port: server.port, ...more });
    return { ...node, notify };
  }

  const countWaiting =
    system === "postgresql"
      ? "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock';"
      : "SELECT count(*) FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for%lock' OR STATE = 'Updating';";
  const untilWaiting = (count: number) =>
    waitFor(`${count} waiting sessions`, async () => (await server.ask(countWaiting)) === String(count));

  /** The worker runs `holding`, and further sessions queue up with `queued`. Returns what the last one's span gets. */
  async function explainLock(holding: readonly string[], queued: readonly string[], options: LockOptions = {}) {
    using node = openNode(options.variables);
    await using sessions = new AsyncDisposableStack();
    sessions.use(await server.open(WEB));
    const worker = sessions.use(await server.open(WORKER));
    let locks: readonly Statement[] = [];
    for (const text of holding) {
      await worker.send(text);
      locks = followLocks(locks, maskSql(text, system === "postgresql" ? system : "mysql"));
    }
    const calls = [];
    for (const text of queued) {
      const web = sessions.use(await server.open(WEB));
      calls.push({ client: web.client, startTimeMs: clock.now(), answered: web.send(text) });
      await untilWaiting(calls.length);
    }
    await node.notify({ waitedMs: 1000, sessions: options.isEncrypted ? [] : [{ ...worker.client, locks }] });
    await worker[Symbol.asyncDispose]();
    await Promise.all(calls.map(({ answered }) => answered));
    const call = { ...(calls.at(-1) ?? assert.fail()), endTimeMs: clock.now(), context: CALL_CONTEXT, vmId: VM_ID };
    await node.databases.explain({ ...call, protocol: options.isEncrypted ? "tls" : system });
    assert.doesNotMatch(JSON.stringify([node.spans, node.telemetry.logs, node.commands]), /pl4nted/);
    return node.spans[0]?.attributes ?? assert.fail(JSON.stringify(await node.countResults()));
  }

  /** @param statement runs until `end` has been called */
  async function explainSlowQuery(statement: string, isRunning: string, end: string, protocol: string) {
    using node = openNode();
    await using web = await server.open(WEB);
    const [startTimeMs, answered] = [clock.now(), web.send(statement).catch(() => undefined)];
    const id = await waitFor("the query", async () => (await server.ask(isRunning)) || undefined);
    await node.notify({ waitedMs: 1000 });
    await server.ask(end.replace("ID", id));
    await answered;
    const call = { vmId: VM_ID, client: web.client, startTimeMs, endTimeMs: clock.now(), context: CALL_CONTEXT };
    await node.databases.explain({ ...call, protocol });
    return node.spans.map(({ attributes }) => attributes);
  }

  function lockOf(statement?: string) {
    const wait = { "db.system.name": system, "blixard.db.wait.type": "lock", "blixard.db.lock.holder": "group/worker" };
    return { ...wait, ...(statement !== undefined && { "blixard.db.lock.statement": statement }) };
  }

  return { openNode, explainLock, explainSlowQuery, lockOf, server: () => server };
}

interface LockOptions {
  readonly isEncrypted?: boolean;
  readonly variables?: Variables;
}

describe("PostgreSQL", () => {
  const credentials = { POSTGRES_USER: "shop", POSTGRES_PASSWORD: PASSWORD, POSTGRES_DB: "postgres" };
  const { openNode, explainLock, explainSlowQuery, lockOf, server } = useServer(
    "postgresql",
    startPostgres,
    credentials,
  );

  test("names the statement that took a lock, although its holder has gone on", async () => {
    const holding = ["BEGIN;", "LOCK TABLE customers;", "INSERT INTO orders VALUES (1);", "SELECT 1;"];
    assert.deepEqual(await explainLock(holding, [SELECT]), lockOf("LOCK TABLE customers"));
  });

  test("blames the head of a queue", async () => {
    const alter = "ALTER TABLE customers ADD note text;";
    const attributes = await explainLock(["BEGIN;", SELECT], [alter, SELECT]);
    assert.deepEqual(attributes, lockOf("SELECT * FROM customers WHERE name = ?"));
  });

  test("names both statements behind TLS, with a password from a file", async () => {
    const variables = { POSTGRES_USER: "shop", POSTGRES_PASSWORD_FILE: join(server().folder, "password") };
    const attributes = await explainLock(["BEGIN;", UPDATE], [UPDATE, UPDATE], { isEncrypted: true, variables });
    const shape = "UPDATE customers SET name = ? WHERE id = ?";
    assert.deepEqual(attributes, { ...lockOf(shape), "db.query.text": shape });
  });

  test("names the idle holder of an advisory lock", async () => {
    const lock = "SELECT pg_advisory_lock(7);";
    assert.deepEqual(await explainLock([lock], [lock]), lockOf("SELECT pg_advisory_lock(?)"));
  });

  test("says nothing about a query that is only slow, unless it is encrypted", async () => {
    const running = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep';";
    const steps = ["SELECT pg_sleep(600);", running, "SELECT pg_cancel_backend(ID);"] as const;
    assert.deepEqual(await explainSlowQuery(...steps, "postgresql"), []);
    const expected = { "db.system.name": "postgresql", "db.query.text": "SELECT pg_sleep(?)" };
    assert.deepEqual(await explainSlowQuery(...steps, "tls"), [expected]);
  });

  test("says who has its connections, and when none is left", async () => {
    await using sessions = new AsyncDisposableStack();
    for (const address of [WORKER, ...Array<string>(8).fill(WEB)]) sessions.use(await server().open(address));
    using node = openNode();
    await node.notify();
    const filling = { vmId: VM_ID, system: "postgresql", used: 9, limit: 10, client: "group/web" };
    assert.deepEqual(node.databases.listFilling(), [{ ...filling, clientShare: 8 / 9, idleShare: 1, waitingShare: 0 }]);
    for (let count = 0; count < 4; count++) sessions.use(await server().open(WEB));
    using late = openNode();
    await late.notify();
    assert.deepEqual([await late.countResults(), late.databases.listFilling().length], [{ absent: 1, full: 1 }, 1]);
  });

  test("is asked with the variables of Bitnami's image", async () => {
    using node = openNode({ POSTGRESQL_USERNAME: "shop", POSTGRESQL_PASSWORD: PASSWORD });
    await node.notify();
    assert.deepEqual(await node.countResults(), { absent: 1, answered: 1 });
  });

  test("is not asked again when it has refused each login once", async () => {
    using node = openNode({ ...credentials, POSTGRES_PASSWORD: "outdated" });
    for (let count = 0; count < 5; count++) await node.notify({ waitedMs: 1000 });
    assert.deepEqual(await node.countResults(), { refused: 2, absent: 2 });
    await waitFor(
      "its log",
      () =>
        server()
          .log()
          .match(/FATAL: +password authentication failed/g)?.length === 2,
    );
    assert.match(
      node.telemetry.logs.map(({ message }) => message).join(),
      /^stopped asking .* refuses the credentials/,
    );
  });
});

describe("MariaDB", () => {
  const { openNode, explainLock, explainSlowQuery, lockOf, server } = useServer("mariadb", startMariadb, {
    MARIADB_ROOT_PASSWORD: PASSWORD,
  });

  test("has the holder of LOCK TABLES named, which only the traffic knows", async () => {
    const holding = ["LOCK TABLES customers WRITE;", "COMMIT;"];
    assert.deepEqual(await explainLock(holding, [SELECT]), lockOf("LOCK TABLES customers WRITE"));
    const unknown = await explainLock(holding, [SELECT], { isEncrypted: true });
    const shape = "SELECT * FROM customers WHERE name = ?";
    assert.deepEqual(unknown, { "db.system.name": "mariadb", "db.query.text": shape, "blixard.db.wait.type": "lock" });
  });

  test("names the holder of a row, with a password from a file", async () => {
    const variables = { MYSQL_ROOT_PASSWORD_FILE: join(server().folder, "password") };
    const attributes = await explainLock(["BEGIN;", UPDATE, "SELECT 1;"], [UPDATE, UPDATE], { variables });
    assert.deepEqual(attributes, lockOf("UPDATE customers SET name = ? WHERE id = ?"));
  });

  test("names the transaction that holds up an ALTER, and the queries behind that", async () => {
    assert.deepEqual(await explainLock(["BEGIN;", SELECT], ["ALTER TABLE customers ADD note text;", SELECT]), lockOf());
  });

  test("names a slow query behind TLS", async () => {
    const running = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep';";
    const attributes = await explainSlowQuery("SELECT SLEEP(600);", running, "KILL QUERY ID;", "tls");
    assert.deepEqual(attributes, [{ "db.system.name": "mariadb", "db.query.text": "SELECT SLEEP(?)" }]);
  });

  test("is asked as the application's user if the password of root is random", async () => {
    await using _ = await server().open(WEB);
    using node = openNode({ MYSQL_RANDOM_ROOT_PASSWORD: "1", MYSQL_USER: "shop", MYSQL_PASSWORD: PASSWORD });
    await node.notify({ waitedMs: 1000 });
    assert.deepEqual(await node.countResults(), { absent: 2, answered: 1 });
    const values = [vmDbConnectionCount, vmDbConnectionLimit].map((metric) => node.telemetry.series(metric)[0]?.value);
    assert.deepEqual(values, [1, 151]);
    assert.doesNotMatch(server().log(), /Access denied/);
  });
});

describe("Redis", () => {
  const { openNode, server } = useServer("redis", startRedis, { REDIS_PASSWORD: PASSWORD });

  test("names the client whose command has kept it busy, and never a key", async () => {
    using node = openNode({}, ["redis-server", "--requirepass", PASSWORD]);
    await using web = await server().open(WEB);
    await using worker = await server().open(WORKER);
    const script =
      "local s = redis.call('TIME') repeat local t = redis.call('TIME') until (t[1] - s[1]) * 1e6 + t[2] - s[2] > 1e5";
    await worker.send(`EVAL "${script}" 1 "pl4nted\\",1,2,3,\\"KEYS"`);
    const endTimeMs = clock.now();
    await node.notify({ waitedMs: 1000 });
    const call = { vmId: VM_ID, protocol: "redis", startTimeMs: endTimeMs - 100, endTimeMs, context: CALL_CONTEXT };
    for (const { client } of [web, worker]) await node.databases.explain({ ...call, client });
    const wait = {
      "blixard.db.wait.type": "busy",
      "blixard.db.lock.holder": "group/worker",
      "blixard.db.lock.statement": "EVAL",
    };
    assert.deepEqual(
      node.spans.map(({ attributes }) => attributes),
      [{ "db.system.name": "redis", ...wait }],
    );
    assert.doesNotMatch(JSON.stringify(node.commands.map(({ argv }) => argv)), /pl4nted/);
  });

  test("says who has its connections", async () => {
    await using sessions = new AsyncDisposableStack();
    for (const address of [WEB, ...Array<string>(8).fill(WORKER)]) sessions.use(await server().open(address));
    using node = openNode();
    await node.notify();
    assert.partialDeepStrictEqual(node.databases.listFilling(), [{ used: 9, limit: 10, client: "group/worker" }]);
  });

  test("is asked with the password that its command takes from a variable or a file", async () => {
    const [file, settings] = [join(server().folder, "password"), join(server().folder, "own.conf")];
    await writeFile(settings, `# requirepass foobared\nrequirepass "${PASSWORD}"`);
    for (const [words, variables] of [
      ['--requirepass "$CACHE_PASS"', { CACHE_PASS: PASSWORD, REDIS_PASSWORD: "another" }],
      ["--requirepass ${CACHE_PASS:?} --save 60 1", { CACHE_PASS: PASSWORD }],
      [`--requirepass "$(cat ${file})"`, {}],
      ['--requirepass "$(cat $CACHE_PASS_FILE)"', { CACHE_PASS_FILE: file }],
      [settings, {}],
    ] as const) {
      using node = openNode(variables, ["sh", "-c", `exec redis-server ${words}`]);
      await node.notify();
      assert.deepEqual(await node.countResults(), { answered: 1 }, words);
    }
  });

  test("is left alone without its password", async () => {
    using node = openNode({});
    for (let count = 0; count < 3; count++) await node.notify({ waitedMs: 1000 });
    assert.deepEqual(await node.countResults(), { refused: 1 });
  });
});
