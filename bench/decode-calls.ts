/** CPU time of the decoder for each call, from its packets to the listener, without the capture and the counting. */
import { createCallDecoder } from "#calls/call-decoder.ts";
import { linkTypes } from "#calls/call.ts";
import { MemoryBudget } from "#calls/memory-budget.ts";
import { ShapeCache } from "#calls/shapes/shape-cache.ts";
import { bulk, h2, join, mysql, pg, resp, tls } from "#test/support/calls/messages.ts";
import { type Bytes, Line } from "#test/support/calls/tap.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const CALLS = 5_000;
const BLOCKS = 20;
/** Blocks before the optimizing compiler has compiled the parsers. */
const WARM_UP_BLOCKS = 5;
/** The whole reader may take 10 µs. */
const BUDGET_MICROSECONDS = 3;

const columns = Array.from({ length: 20 }, (_, index) => `"shop_customer"."column_${index}"`).join(", ");
const pgAnswer = join(pg.columns("name"), pg.row("Ann"), pg.complete, pg.ready);
const grpcHeaders = h2.block({ ":path": "/shop.Orders/Get", "content-type": "application/grpc" });

const SUBJECTS: Readonly<Record<string, (id: number) => readonly [request: Bytes, answer: Bytes]>> = {
  "a query of pgbench": (id) => [pg.query(`SELECT abalance FROM pgbench_accounts WHERE aid = ${id};`), pgAnswer],
  "a prepared statement": (id) => [
    join(
      id === 0 ? pg.parse("P_1", "SELECT name FROM t WHERE id = $1") : "",
      pg.bind("P_1", `${id}`),
      pg.execute(),
      pg.sync,
    ),
    join(pg.bound, pgAnswer),
  ],
  "a query of an ORM, with 700 bytes": (id) => [
    pg.query(`SELECT ${columns} FROM "shop_customer" WHERE "id" = ${id}`),
    pgAnswer,
  ],
  "a query of MariaDB": (id) => [
    mysql.command(`\x03SELECT option_value FROM wp_options WHERE option_name = 'name${id}' LIMIT 1`),
    mysql.answer("\x01", mysql.column("option_value"), mysql.eof(), mysql.short("value"), mysql.eof()),
  ],
  "a command of Redis": (id) => [resp("GET", `session:${id}`), bulk("x".repeat(200))],
  "a request of HTTP/1.1": (id) => [
    `GET /customers/${id}?page=2 HTTP/1.1\r\nHost: shop.example\r\nUser-Agent: curl/8.5.0\r\nAccept: */*\r\nCookie: ${"c".repeat(100)}\r\n\r\n`,
    `HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nCache-Control: no-store\r\nContent-Length: 2000\r\n\r\n${"x".repeat(2_000)}`,
  ],
  "a call of gRPC": (id) => [
    join(
      h2.frame(1, 4, 2 * id + 1, "\x83", id === 0 ? grpcHeaders : "\xbf\xbe"),
      h2.frame(0, 1, 2 * id + 1, "request"),
    ),
    join(
      h2.frame(1, 4, 2 * id + 1, "\x88"),
      h2.frame(0, 0, 2 * id + 1, "answer"),
      h2.frame(1, 5, 2 * id + 1, id === 0 ? h2.block({ "grpc-status": "0" }) : "\xbe"),
    ),
  ],
  "a wait on TLS": () => [tls.data(300), tls.data(900)],
};

export function benchDecodeCalls(): BenchmarkRow[] {
  const subjects = Object.entries(SUBJECTS).map(([name, exchangeOf]) => {
    const line = new Line();
    const frames = Array.from({ length: CALLS }, (_, id) => exchangeOf(id)).flatMap(([request, answer]) => [
      line.frame("client", request),
      line.frame("server", answer),
    ]);
    return {
      name,
      ring: Buffer.concat(frames),
      lengths: frames.map(({ length }) => length),
      microseconds: [] as number[],
    };
  });
  // The protocols take turns, because a node's decoder is compiled for all of them.
  for (let block = -WARM_UP_BLOCKS; block < BLOCKS; block++) {
    for (const { ring, lengths, microseconds } of subjects) {
      const each = timeDecoding(ring, lengths);
      if (block >= 0) microseconds.push(each);
    }
  }
  return subjects.map(({ name, microseconds }) => ({
    what: `CPU to decode ${name}`,
    unit: "µs",
    interval: bootstrap(microseconds, median),
    budget: speedBudget({ atMost: BUDGET_MICROSECONDS }),
    observations: BLOCKS,
  }));
}

function timeDecoding(ring: Buffer, lengths: readonly number[]): number {
  let count = 0;
  const ignore = (): void => undefined;
  const listener = { opened: () => true, began: ignore, ended: () => void count++, dropped: ignore, lost: ignore };
  const decoder = createCallDecoder({ listener, budget: new MemoryBudget(1_000_000), shapes: new ShapeCache() });
  const before = process.cpuUsage();
  let at = 0;
  for (const length of lengths) {
    decoder.addPacket(linkTypes.ethernet, ring, at, at + length, 1.8e12 + at / 1_000);
    at += length;
  }
  const { user, system } = process.cpuUsage(before);
  if (count !== CALLS) throw new Error(`the decoder has found ${count} of ${CALLS} calls`);
  return (user + system) / CALLS;
}
