/** The decoder reads what real drivers say to real servers, and agrees with the servers' statistics and with tshark. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { inspect, promisify } from "node:util";
import type { Call, Protocol } from "#calls/call.ts";
import { maskSql } from "#calls/shapes/mask-sql.ts";
import { describeCall, Tap } from "#test/support/calls/tap.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { startMariadb, startPostgres, startRedis } from "#test/support/locking-servers.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { type Databases, LANGUAGES, prepareTables, type Recording, recordTraffic, REQUESTS } from "./record-traffic.ts";

type Counts = Record<string, number>;

function countsOf(texts: readonly string[]): Counts {
  return Object.fromEntries([...Map.groupBy(texts, (text) => text)].map(([text, all]) => [text, all.length]));
}

/** Gives the decoder the packets of a capture. `change` can cut a packet, or leave it out. */
function decode(file: string, change = (frame: Buffer): Buffer | undefined => frame): Tap {
  const [bytes, tap] = [readFileSync(file), new Tap()];
  for (let at = 24; at + 16 <= bytes.length; at += 16 + bytes.readUInt32LE(at + 8)) {
    tap.nowMs = bytes.readUInt32LE(at) * 1_000 + bytes.readUInt32LE(at + 4) / 1_000;
    const frame = change(bytes.subarray(at + 16, at + 16 + bytes.readUInt32LE(at + 8)));
    if (frame !== undefined) tap.add(frame);
  }
  tap.wait(3_000);
  tap.close();
  return tap;
}

describe("real drivers", { skip: skipWithoutRoot() }, () => {
  const cleanup = new AsyncDisposableStack();
  let databases: Databases;
  let recording: Recording;
  let tap: Tap;
  const callsOf = (protocol: Protocol): Call[] => tap.ended.filter(({ shape }) => shape.protocol === protocol);
  const statementsOf = (protocol: Protocol): Call[] =>
    callsOf(protocol).filter(({ shape }) => !shape.text.startsWith("("));

  before(async () => {
    databases = {
      postgres: cleanup.use(await startPostgres(["--shared-preload-libraries=pg_stat_statements"])),
      mariadb: cleanup.use(await startMariadb()),
      redis: cleanup.use(await startRedis()),
    };
    await prepareTables(databases);
    await databases.postgres.ask("SELECT pg_stat_statements_reset();");
    await databases.mariadb.ask("SET GLOBAL log_output = 'TABLE', general_log = ON, log_disabled_statements = 'sp';");
    await databases.redis.ask("CONFIG RESETSTAT");
    recording = await recordTraffic(databases, await createTestFolder("blixard-calls-"));
    tap = decode(recording.file);
  });
  after(() => cleanup.disposeAsync());

  test("the decoder never loses its place, and knows the protocol of every connection", () => {
    assert.deepEqual(tap.losses, []);
    assert.deepEqual(
      callsOf("tcp")
        .filter(({ shape }) => shape.operation !== "connect")
        .map(describeCall),
      [],
    );
    assert.deepEqual(tap.ended.filter(({ outcome }) => outcome === "aborted").map(describeCall), []);
  });

  for (const language of LANGUAGES) {
    test(`the program in ${language} shows its requests and queries`, () => {
      const requests = tap.ended.filter(({ connection }) => connection.server.port === recording.ports[language]);
      assert.deepEqual(countsOf(requests.map(describeCall)), {
        "GET /customers/{id} → failed 500": 1,
        "GET /customers/{id} → 200": REQUESTS - 1,
      });
      const select = `SELECT name FROM ${language} WHERE id = ? OR name = ?`;
      for (const [protocol, system, database] of [
        ["postgresql", "postgresql", "postgres"],
        ["mysql", "mariadb", "shop"],
      ] as const) {
        const calls = callsOf(protocol).filter(({ shape }) => shape.text === select);
        assert.equal(calls.length, REQUESTS, protocol);
        assert.partialDeepStrictEqual(calls[1], { returnedRows: 1, connection: { system, database } });
        assert.ok(calls.every(({ connection }) => connection.sessionId !== undefined));
      }
      assert.ok(tap.lines.includes(`INSERT INTO ${language} VALUES (?) → failed 23505`));
    });
  }

  test("calls of gRPC have their methods and statuses", () => {
    assert.deepEqual(countsOf(callsOf("grpc").map(describeCall)), {
      "shop.Orders/Get → OK": 20,
      "shop.Orders/Fail → failed INTERNAL": 1,
    });
  });

  test("no value and no password is in any call", () => {
    assert.doesNotMatch(inspect(tap.ended, { depth: null, maxArrayLength: null }), /swordfish|pl4nted/);
  });

  test("the counts agree with pg_stat_statements", async () => {
    const json = await databases.postgres.ask(
      "SELECT json_agg(json_build_array(query, calls)) FROM pg_stat_statements WHERE query NOT LIKE '%pg_stat%';",
    );
    const rows = JSON.parse(json) as [string, number][];
    const expected = rows.flatMap(([query, calls]) =>
      Array.from({ length: calls }, () => maskSql(query, "postgresql").text),
    );
    // That view has neither failed statements nor DEALLOCATE.
    const calls = statementsOf("postgresql").filter(
      ({ shape, status }) => status === undefined && shape.operation !== "DEALLOCATE",
    );
    assert.ok(expected.length > 1_300, `${expected.length} statements`);
    assert.deepEqual(countsOf(calls.map(({ shape }) => shape.text)), countsOf(expected));
  });

  test("the counts agree with MariaDB's general log", async () => {
    const log = await databases.mariadb.ask(
      "SELECT hex(argument) FROM mysql.general_log WHERE command_type IN ('Query', 'Execute') AND user_host LIKE 'shop%';",
    );
    // The log has each statement with its values, whose quotes are escaped with backslashes.
    const texts = log.split("\n").map((hex) => Buffer.from(hex, "hex").toString().replaceAll("\\'", "''"));
    assert.deepEqual(
      countsOf(statementsOf("mysql").map(({ shape }) => shape.text)),
      countsOf(texts.map((text) => maskSql(text, "mysql").text)),
    );
  });

  test("the counts agree with Redis's statistics", async () => {
    const info = await databases.redis.ask("INFO commandstats");
    const expected = [...info.matchAll(/cmdstat_(\w+)[^:]*:calls=(\d+)/g)].flatMap(([, name = "", calls]) =>
      Array.from({ length: Number(calls) }, () => name.toUpperCase()),
    );
    const operations = callsOf("redis")
      .filter(({ outcome }) => outcome === "answered")
      .map(({ shape }) => shape.operation);
    // The statistics also have the two sessions of this test.
    assert.deepEqual(countsOf([...operations, "CONFIG", "COMMAND", "AUTH"]), countsOf(expected));
  });

  test("the decoding agrees with tshark", async () => {
    const { ports, file } = recording;
    const decoders = {
      pgsql: [databases.postgres.port],
      mysql: [databases.mariadb.port],
      http2: [ports.grpc],
      http: LANGUAGES.slice(1).map((name) => ports[name]),
    };
    const fields = [
      "pgsql.type",
      "pgsql.query",
      "pgsql.code",
      "mysql.query",
      "mysql.error_code",
      "http.request.uri",
      "http.response.code",
      "http2.headers.path",
    ];
    const options = [
      ...Object.entries(decoders).flatMap(([name, all]) => all.flatMap((port) => ["-d", `tcp.port==${port},${name}`])),
      ...fields.flatMap((field) => ["-e", field]),
    ];
    const { stdout } = await promisify(execFile)("tshark", ["-n", "-r", file, "-Tjson", ...options], {
      maxBuffer: 2 ** 28,
    });
    const packets = JSON.parse(stdout) as { _source: { layers: Record<string, string[]> } }[];
    const valuesOf = (field: string): string[] => packets.flatMap(({ _source }) => _source.layers[field] ?? []);
    const statusesOf = (protocol: Protocol): Counts =>
      countsOf(callsOf(protocol).flatMap(({ status }) => status ?? []));

    const executions = valuesOf("pgsql.type").filter((type) => type === "Simple query" || type === "Execute");
    assert.equal(
      callsOf("postgresql").filter(({ shape }) => !["CONNECT", "PREPARE"].includes(shape.operation)).length,
      executions.length,
    );
    assert.deepEqual(statusesOf("postgresql"), countsOf(valuesOf("pgsql.code")));
    // MariaDB reports its progress as the error 65535.
    assert.deepEqual(statusesOf("mysql"), countsOf(valuesOf("mysql.error_code").filter((code) => code !== "65535")));
    const texts = valuesOf("mysql.query").map((text) => maskSql(text.replaceAll("\\'", "''"), "mysql").text);
    assert.deepEqual(new Set(statementsOf("mysql").map(({ shape }) => shape.text)), new Set(texts));
    assert.deepEqual(
      callsOf("http").map(({ path }) => path),
      valuesOf("http.request.uri").map((uri) => uri.split("?")[0]),
    );
    assert.deepEqual(statusesOf("http"), countsOf(valuesOf("http.response.code")));
    assert.deepEqual(
      countsOf(callsOf("grpc").map(({ shape }) => `/${shape.text}`)),
      countsOf(valuesOf("http2.headers.path")),
    );
  });

  test("if large packets are cut, all statements are still counted", () => {
    const { ended } = decode(recording.file, (frame) => (frame.length > 4_096 ? frame.subarray(0, 1_024) : frame));
    const textsOf = (calls: readonly Call[]): Counts =>
      countsOf(calls.flatMap(({ shape }) => (shape.protocol === "grpc" ? [] : shape.text)));
    assert.deepEqual(textsOf(ended), textsOf(tap.ended));
  });
});
