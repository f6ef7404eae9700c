import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { bulk, h2, join, mysql, pg, resp, tls } from "#test/support/calls/messages.ts";
import { samplesWith } from "#test/support/calls/samples.ts";
import { Line, Tap, type Turn } from "#test/support/calls/tap.ts";
import { createCallDecoder } from "./call-decoder.ts";
import { type Endpoint, linkTypes } from "./call.ts";
import { MemoryBudget } from "./memory-budget.ts";
import { tcpFlags } from "./packets/segment.ts";
import { MOST_PREPARED_STATEMENTS } from "./protocols/prepared-statements.ts";
import { ShapeCache } from "./shapes/shape-cache.ts";
import { MOST_HELD_BYTES } from "./streams/tcp-stream.ts";

const FIN = tcpFlags.fin | tcpFlags.ack;
const GET: Turn = ["client", "GET /a HTTP/1.1\r\n\r\n"];
const OK: Turn = ["server", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"];
const DONE: Turn = ["server", join(pg.complete, pg.ready)];
const query = (text: string): Turn => ["client", pg.query(text)];

function joined(): readonly [Tap, Line] {
  const tap = new Tap();
  return [tap, tap.connect({ isJoined: true })];
}

function opened(): readonly [Tap, Line] {
  const tap = new Tap();
  return [tap, tap.connect()];
}

describe("times", () => {
  test("a call lasts from the first packet of its request to the last of its answer, and is announced before that", () => {
    const [tap, line] = opened();
    tap.play(line, ["client", "GE"], 3, ["client", "T /orders/17?a HTTP/1.1\r\n\r\n"]);
    assert.deepEqual(
      [...tap.open].map(({ path, outcome }) => [path, outcome]),
      [["/orders/17", "open"]],
    );
    tap.play(line, 40, ["server", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na"], 7, ["server", "b"], 5_000);
    assert.deepEqual(tap.times, ["GET /orders/{id} → 200 50 ms"]);
  });

  test("calls have their durations after the clock was set back", () => {
    const [tap, line] = opened();
    tap.play(line, 60_000, GET, 5, OK, -50_000, GET, 7, OK);
    assert.deepEqual(tap.times, ["GET /a → 200 5 ms", "GET /a → 200 7 ms"]);
  });

  test("a lock that delays a preparation counts for the statement, once", () => {
    const [tap, line] = joined();
    tap.play(line, ["client", join(pg.parse("a", "SELECT a FROM t"), pg.sync)], 5_000, [
      "server",
      join(pg.parsed, pg.ready),
    ]);
    tap.play(line, 1, ["client", join(pg.bind("a", "1"), pg.execute(), pg.sync)], 2, DONE);
    tap.play(
      line,
      ["client", join(pg.parse("b", "SELECT b FROM t"), pg.sync)],
      70,
      ["server", join(pg.parsed, pg.ready)],
      9_000,
    );
    assert.deepEqual(tap.times, ["SELECT a FROM t 5003 ms", "(prepare) SELECT b FROM t 70 ms"]);
  });

  test("the time between a preparation without a Sync and its execution is not part of a call", () => {
    const [tap, line] = joined();
    const prepare = (name: string): Turn => ["client", join(pg.parse(name, `SELECT ${name} FROM t`), pg.message("H"))];
    const execute = (name: string): Turn => ["client", join(pg.bind(name, "1"), pg.execute(), pg.sync)];
    tap.play(line, prepare("a"), 1, ["server", pg.parsed], 9_000, execute("a"), 2, DONE);
    tap.play(line, prepare("b"), 500, ["server", pg.parsed], 1, execute("b"), 2, DONE);
    tap.play(line, prepare("c"), 1, ["server", pg.parsed]);
    tap.add(line.frame("server", "", FIN));
    assert.deepEqual(tap.times, ["SELECT a FROM t 2 ms", "SELECT b FROM t 503 ms"]);
  });

  test("a BEGIN that is sent together with a slow statement does not get that statement's time", () => {
    const [tap, line] = joined();
    const run = (text: string): Buffer => join(pg.parse("", text), pg.bind("", "1"), pg.execute());
    const answer = join(pg.parsed, pg.bound, pg.complete);
    tap.play(line, ["client", join(run("BEGIN"), run("SELECT a FROM t"), pg.sync)], 5_000);
    tap.play(line, ["server", join(answer, answer, pg.ready)]);
    assert.deepEqual(tap.times, ["BEGIN 0 ms", "SELECT a FROM t 5000 ms"]);
  });

  test("the end of a connection completes an answer without a length, and aborts other calls", () => {
    const tap = new Tap();
    const [old, closed, reset, events] = [tap.connect(), tap.connect(), tap.connect(), tap.connect()];
    for (const line of [old, closed, reset, events]) tap.play(line, GET);
    tap.add(old.frame("client", "", FIN));
    tap.play(old, 5, ["server", "HTTP/1.0 200 OK\r\n\r\nbody"]);
    tap.play(closed, ["server", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"]);
    tap.play(events, [
      "server",
      "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n",
    ]);
    tap.add(old.frame("server", "", FIN), closed.frame("server", "", FIN));
    tap.add(reset.frame("client", "", tcpFlags.reset), events.frame("client", "", tcpFlags.reset));
    assert.deepEqual(tap.times, [
      "GET /a → 200 5 ms",
      "GET /a → aborted closed 5 ms",
      "GET /a → aborted reset 5 ms",
      "GET /a → 200, blocking 5 ms",
    ]);
  });

  test("a database that refuses a connection gives its reason, and pg_isready is not a failure", () => {
    const tap = new Tap();
    const [full, probe, busy] = [tap.connect(), tap.connect(), tap.connect()];
    tap.play(full, ["client", pg.startup("user", "app")], ["server", pg.error("53300", "too many clients")]);
    tap.play(probe, ["client", pg.startup("user", "app")], ["server", pg.message("R", "\0\0\0\x03")]);
    tap.add(full.frame("server", "", FIN), probe.frame("client", "", FIN), probe.frame("server", "", FIN));
    tap.play(busy, ["server", mysql.packets(0, mysql.error(1040, "Too many connections"))]);
    assert.deepEqual(tap.lines, ["(connect) → failed 53300", "(connect) → failed 1040"]);
  });

  test("a statement with a syntax error keeps only its summary", () => {
    const [tap, line] = joined();
    tap.play(line, query("UPDATE users SET hint = my first pet"), 3, [
      "server",
      join(pg.error("42601", "at first"), pg.ready),
    ]);
    assert.deepEqual(tap.times, ["UPDATE users … → failed 42601 3 ms"]);
  });

  test("an attempt to connect is a call only if it is slow, refused or never answered", () => {
    const tap = new Tap();
    tap.connect();
    const [slow, refused] = [new Line({ clientPort: 1 }), new Line({ clientPort: 2 })];
    const unanswered = new Line({ clientPort: 3 }).frame("client", "", tcpFlags.syn);
    tap.add(slow.frame("client", "", tcpFlags.syn), unanswered);
    tap.add(refused.frame("client", "", tcpFlags.syn), refused.frame("server", "", tcpFlags.reset));
    tap.wait(80);
    tap.add(slow.frame("server", "", tcpFlags.syn | tcpFlags.ack));
    tap.wait(2_920);
    tap.add(unanswered);
    tap.wait(30_000);
    assert.deepEqual(tap.times, ["connect → failed refused 0 ms", "connect 80 ms", "connect → failed timeout 3000 ms"]);
  });
});

describe("a connection that is joined in the middle", () => {
  for (const sample of samplesWith()) {
    test(`is recognized as ${sample.name} at its next request, even if the server is seen first`, () => {
      const [tap, line] = joined();
      const { turns = [], calls } = sample.exchanges.at(-1) ?? {};
      tap.play(line, ["server", "the rest of an earlier answer"], ...turns);
      assert.deepEqual([tap.lines, tap.losses], [calls, []]);
      assert.equal(tap.ended[0]?.connection.server.port, 9_999);
    });
  }

  test("has the sender of a request as its client, if the ports do not tell", () => {
    const tap = new Tap();
    tap.play(tap.connect({ isJoined: true, clientPort: 40_000, serverPort: 50_051 }), GET, OK);
    assert.equal(tap.ended[0]?.connection.server.port, 50_051);
  });

  test("still counts statements and requests whose names were sent before", () => {
    const tap = new Tap();
    tap.play(tap.connect({ isJoined: true }), ["client", join(pg.bind("old", "1"), pg.execute(), pg.sync)], DONE);
    tap.play(tap.connect({ isJoined: true }), ["client", mysql.execute(4, "a")], ["server", mysql.answer(mysql.ok())]);
    const line = tap.connect({ isJoined: true });
    const blocks = ["\x83\xc5", join("\x83", h2.block({ ":path": "/new" })), "\x83\xbe"];
    for (const [index, block] of blocks.entries())
      tap.play(
        line,
        ["client", h2.frame(1, 5, 101 + 2 * index, block)],
        ["server", h2.frame(1, 5, 101 + 2 * index, "\x88")],
      );
    assert.deepEqual(tap.lines, [
      "(prepared earlier)",
      "(prepared earlier)",
      "POST → 200",
      "POST /new → 200",
      "POST /new → 200",
    ]);
  });
});

describe("gaps", () => {
  test("a gap inside a body or a row loses nothing", () => {
    const [tap, line] = joined();
    tap.play(line, query("SELECT a FROM t"));
    const frames = line.frames([["server", join(pg.row("x".repeat(500_000)), pg.complete, pg.ready)]]);
    const before = tap.budget.usedBytes;
    tap.add(...frames.slice(0, 2).map((frame) => frame.subarray(0, 1_024)));
    assert.equal(tap.budget.usedBytes, before);
    tap.add(...frames.slice(-1));
    assert.deepEqual([tap.lines, tap.losses], [["SELECT a FROM t → 1 rows"], []]);
  });

  test("an answer with a gap ends at its last packet, and each later call gets its own answer", () => {
    const [tap, line] = joined();
    const rows: Turn = [
      "server",
      join(...Array.from({ length: 9_000 }, () => pg.row("some text")), pg.complete, pg.ready),
    ];
    for (const text of ["SELECT a FROM t", "SELECT b FROM t"]) {
      tap.play(line, query(text), 30);
      tap.add(...line.frames([rows]).slice(-1));
      tap.wait(500);
    }
    tap.play(line, query("SELECT c FROM t"), 4, DONE);
    assert.deepEqual(
      [tap.times, tap.losses],
      [["SELECT a FROM t 30 ms", "SELECT b FROM t 30 ms", "SELECT c FROM t 4 ms"], []],
    );
  });

  test("a call whose whole answer is missing has no duration, and the loss is counted", () => {
    const [tap, line] = opened();
    tap.play(line, GET, OK, 10, GET);
    line.frames([OK]);
    tap.play(line, 900, GET, 3, OK);
    assert.deepEqual(
      [tap.times, tap.dropped.length, tap.losses],
      [["GET /a → 200 0 ms", "GET /a → 200 3 ms"], 1, ["gap"]],
    );
  });

  test("a value that looks like a request does not shift the answers of later calls", () => {
    const [tap, line] = joined();
    tap.play(line, ["client", `${resp("DEL", "a").repeat(3)}\r\n`], ["server", "+OK\r\n"]);
    tap.play(line, 5, ["client", resp("GET", "a")], 2, ["server", bulk("b")], ["client", resp("TTL", "a")], 3, [
      "server",
      ":1\r\n",
    ]);
    assert.deepEqual(tap.times.slice(1), ["GET 2 ms", "TTL 3 ms"]);
  });

  test("a statement that the capture has cut keeps its beginning", () => {
    const [tap, line] = joined();
    tap.add(
      line.frame("client", pg.query(`INSERT INTO t VALUES ${"(1, 'text'), ".repeat(500)}(2, 'x')`)).subarray(0, 1_024),
    );
    tap.play(line, DONE);
    assert.deepEqual([tap.lines, tap.losses], [["INSERT INTO t VALUES (?) …"], []]);
  });

  test("a request that is sent again after the end is not a new call, but a new connection on the same ports is read", () => {
    const [tap, line] = opened();
    const frames = [...line.frames([GET, OK]), line.frame("server", "", FIN)];
    tap.add(...frames, ...frames);
    assert.equal(tap.ended.length, 1);
    tap.add(...line.handshake());
    tap.play(line, GET, OK);
    assert.equal(tap.ended.length, 2);
  });
});

describe("changes of protocol", () => {
  test("a database behind TLS gives waits, also for its shortest statements, and keeps its name", () => {
    const tap = new Tap();
    const afterGreeting = [
      ["client", tls.hello("db")],
      1,
      ["server", tls.data(900)],
      ["client", tls.data(7)],
      3_000,
      ["server", tls.data(7)],
    ] as const;
    tap.play(tap.connect(), ["client", pg.tlsRequest], ["server", "S"], ...afterGreeting);
    tap.play(
      tap.connect(),
      ["server", mysql.greeting("8.4.2", "salt")],
      ["client", mysql.login(0xa00)],
      ...afterGreeting,
    );
    assert.deepEqual(tap.times, ["handshake 1 ms", "wait 3000 ms", "handshake 1 ms", "wait 3000 ms"]);
    assert.deepEqual(tap.ended.map(({ connection }) => [connection.system, connection.sessionId]).slice(1, 3), [
      ["postgresql", undefined],
      ["mysql", 77],
    ]);
  });

  test("an upgrade and a tunnel end their request, and what follows is read as what it is", () => {
    const tap = new Tap();
    const upgraded = (name: string): Turn => ["server", `HTTP/1.1 101 Switching\r\nUpgrade: ${name}\r\n\r\n`];
    tap.play(tap.connect(), GET, upgraded("websocket"), ["client", "GET /secret HTTP/1.1\r\n\r\n"], OK);
    tap.play(
      tap.connect(),
      GET,
      upgraded("h2c"),
      ["client", h2.frame(1, 5, 3, "\x82\x84")],
      ["server", h2.frame(1, 5, 3, "\x8d")],
    );
    tap.play(
      tap.connect(),
      ["client", "CONNECT a.example:443 HTTP/1.1\r\n\r\n"],
      ["server", "HTTP/1.1 200 OK\r\n\r\n"],
      ["client", tls.hello("a.example")],
      ["server", tls.data(900)],
    );
    assert.deepEqual(tap.lines, [
      "GET /a → 101",
      "wait",
      "GET /a → 101",
      "GET / → rejected 404",
      "CONNECT → 200",
      "handshake",
    ]);
    assert.equal(tap.ended.at(-1)?.connection.serverName, "a.example");
  });
});

describe("waits", () => {
  const [ask, answer] = [
    (size: number): Turn => ["client", tls.data(size)],
    (size: number): Turn => ["server", tls.data(size)],
  ];

  test("a program waits from its question to the answer, and not while the connection is idle", () => {
    const [tap, line] = opened();
    const [question, reply] = [
      ["client", "\x01".repeat(80)],
      ["server", "\x02".repeat(80)],
    ] as const;
    tap.play(
      line,
      9_000,
      question,
      300,
      reply,
      60_000,
      question,
      5,
      reply,
      100,
      reply,
      100,
      reply,
      60_000,
      reply,
      60_000,
    );
    assert.deepEqual(tap.times, ["wait 300 ms", "wait 5 ms", "receive 200 ms"]);
  });

  test("tickets and settings that come at once do not hide a slow answer", () => {
    const [tap, line] = opened();
    tap.play(
      line,
      ["client", tls.hello("api.example")],
      30,
      answer(3_000),
      ask(36),
      ask(200),
      30,
      answer(500),
      ask(9),
      4_000,
      answer(700),
    );
    tap.play(line, 20_000, ask(200), 30, answer(13), 2_000, answer(700), 5_000);
    assert.deepEqual(tap.times, ["handshake 30 ms", "wait 30 ms", "wait 4000 ms", "wait 30 ms", "wait 2000 ms"]);
  });

  test("heartbeats, messages without an answer and the closing alert are not waits", () => {
    const [tap, line] = joined();
    tap.play(line, ask(8), 15_000, answer(8), 15_000, ask(8), 15_000, answer(17), 1, ask(17), 30_000, answer(400));
    tap.play(line, 9_000, ask(300), 9_000, ask(300), 60_000, answer(2), 1, ask(2));
    tap.add(line.frame("client", "", FIN), line.frame("server", "", FIN));
    assert.deepEqual(tap.times, []);
  });

  test("the consumer of a queue does not wait between an acknowledgement and the next message", () => {
    const [tap, line] = opened();
    const [acknowledgement, message] = [
      ["client", "\x01".repeat(21)],
      ["server", "\x02".repeat(400)],
    ] as const;
    tap.play(
      line,
      acknowledgement,
      2,
      message,
      9_000,
      message,
      50,
      acknowledgement,
      9_000,
      message,
      50,
      acknowledgement,
      600,
      message,
    );
    assert.deepEqual(tap.times, ["wait 2 ms"]);
  });

  test("a repeated request of HTTP/2 is a wait, although it is as small as a heartbeat", () => {
    const [tap, line] = opened();
    tap.play(line, ["client", tls.hello("api.example", "\x02h2")], answer(3_000), ask(200), 5, answer(5_000));
    tap.play(line, 1, ask(13), 9_000, answer(300), 9_000, ask(13), 1_500, answer(300));
    assert.deepEqual(tap.times, ["handshake 0 ms", "wait 5 ms", "wait 1500 ms"]);
  });

  test("a client that gives up has waited until then", () => {
    const [tap, line] = joined();
    tap.play(line, ask(300), 5, answer(300), 100, ask(300), 10_000, ask(2));
    tap.add(line.frame("client", "", FIN));
    assert.deepEqual(tap.times, ["wait 5 ms", "wait → aborted timeout 10000 ms"]);
  });
});

describe("memory", () => {
  test("a connection holds little, whatever it leaves incomplete", () => {
    const [tap, line] = joined();
    for (let index = 0; index < 2 * MOST_PREPARED_STATEMENTS; index++)
      tap.play(
        line,
        ["client", join(pg.parse(`s${index}`, "SELECT 1"), pg.sync)],
        ["server", join(pg.parsed, pg.ready)],
      );
    for (let index = 0; index < 1_000; index++) tap.play(line, ["client", join(pg.bind("", ""), pg.sync)]);
    const frames = line.frames([["client", "x".repeat(1_000_000)]], () => 10_000);
    let mostBytes = 0;
    for (const frame of frames.filter((_, index) => index % 2 === 1)) {
      tap.add(frame);
      mostBytes = Math.max(mostBytes, tap.budget.usedBytes);
    }
    assert.ok(mostBytes < MOST_HELD_BYTES + 150_000, `${mostBytes} bytes`);
    tap.close();
  });

  test("a flood stays within its project's share, and the decoder reads again when it is over", () => {
    const node = new MemoryBudget(1_000_000);
    const [flooded, other] = [new Tap(new MemoryBudget(100_000, node)), new Tap(new MemoryBudget(100_000, node))];
    const line = flooded.connect();
    flooded.play(line, ["client", resp("GET", "a").repeat(2_000)]);
    for (let index = 0; index < 1_000; index++) flooded.connect();
    assert.ok(node.usedBytes <= 100_000);
    assert.deepEqual(new Set(flooded.losses), new Set(["memory"]));
    other.play(other.connect(), GET, OK);
    flooded.play(line, 6_000, ["client", resp("GET", "a")], ["server", bulk("b")]);
    assert.deepEqual([other.lines, flooded.lines], [["GET /a → 200"], ["GET"]]);
  });

  test("a connection without an owner is asked about once, and not read", () => {
    const asked: number[] = [];
    const never = (): void => assert.fail("the listener was called");
    const listener = {
      opened: ({ port }: Endpoint) => void asked.push(port),
      began: never,
      ended: never,
      dropped: never,
      lost: never,
    };
    const decoder = createCallDecoder<never>({ listener, budget: new MemoryBudget(1_000), shapes: new ShapeCache() });
    const line = new Line();
    for (const frame of [...line.handshake(), ...line.frames([GET, OK])])
      decoder.addPacket(linkTypes.raw, frame, 14, frame.length, 0);
    assert.deepEqual(asked, [40_000]);
  });
});

test("a value that the database has taken for an unknown name is masked, and a missing column is still named", () => {
  const [tap, line] = joined();
  const unknown: Turn = ["server", join(pg.error("42703", "no such column"), pg.ready)];
  tap.play(line, query('SELECT a FROM t WHERE b = "ogtiwuna"'), unknown, query("SELECT discount FROM t"), unknown);
  assert.deepEqual(
    tap.ended.map(({ shape }) => shape.text),
    ['SELECT a FROM t WHERE b = "?"', "SELECT discount FROM t"],
  );
});
