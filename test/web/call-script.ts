// A stack whose pages waited for a lock twenty minutes ago.

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { ListCallsRequest } from "#gen/api/blixard/v1/call_pb.ts";
import { SpanKind } from "#gen/api/blixard/v1/telemetry_pb.ts";

const MINUTE_MS = 60_000;
const endMs = Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS;
export const SLOW_MINUTE_MS = endMs - 20 * MINUTE_MS;
export const CALL_TRACE_ID = "7c3a0e6927335f6e86b1cf11f3821902";
export const STATEMENT = "SELECT * FROM customers WHERE id = ?";

const service = (name: string, kind = "group") => ({ kind, name: `shop-${name}`, service: name, stack: "shop" });
const [web, worker, db, cache] = [service("web"), service("worker"), service("db", "vm"), service("cache", "vm")];
const [edge, payments] = [
  { kind: "route", name: "shop" },
  { kind: "outside", name: "api.payments.example" },
];

function figuresOf(calls: number, medianSeconds: number, p99Seconds: number, more = {}) {
  const durations = {
    medianSeconds,
    p90Seconds: 2 * medianSeconds,
    p99Seconds,
    totalSeconds: 1.5 * calls * medianSeconds,
  };
  return { calls, callsPerSecond: calls / 3600, ...durations, ...more };
}

const rows = (
  [
    [edge, web, "http", "GET /customers/{id}", figuresOf(21_600, 0.04, 5.2, { failures: 430 })],
    [web, db, "postgresql", STATEMENT, figuresOf(864_000, 0.0008, 5.1, { callsPerRequest: 40 })],
    [web, payments, "tls", "wait", figuresOf(900, 0.21, 0.9, { callsPerRequest: 0.04 })],
    [
      worker,
      db,
      "postgresql",
      `UPDATE orders SET ${"status = ?, ".repeat(24)}paid = ? WHERE id IN (?)`,
      figuresOf(360, 0.3, 5),
    ],
    [web, cache, "redis", "GET", figuresOf(43_200, 0.0004, 0.002, { callsPerRequest: 2 })],
  ] as const
).map(([caller, callee, protocol, operation, figures]) => ({
  caller,
  callee,
  protocol,
  port: 443,
  operation,
  figures,
}));

export function ListCalls({ baseline, period, text }: ListCallsRequest) {
  const compared = rows.map((row) => ({
    ...row,
    baseline: {
      ...row.figures,
      calls: row.figures.calls / 2,
      ...(row.operation === STATEMENT && { callsPerRequest: 3 }),
    },
    addedSeconds: row.figures.totalSeconds / 2,
  }));
  const times = { startTime: timestampFromMs(endMs - 60 * MINUTE_MS), endTime: timestampFromMs(endMs) };
  return {
    subject: "stack shop",
    period: { ...times, version: period?.version ?? 0 },
    baseline: baseline && { ...times, version: baseline.version },
    rows: compared.filter(({ operation }) => operation.includes(text)),
    rowCount: rows.length,
    links: compared,
    versions: [8, 7],
    step: { seconds: 60n },
    points: Array.from({ length: 60 }, (_, index) => {
      const timeMs = endMs - (60 - index) * MINUTE_MS;
      const [calls, isSlow] = [20_000 + 900 * (index % 7), timeMs === SLOW_MINUTE_MS];
      return {
        time: timestampFromMs(timeMs),
        requests: figuresOf(calls, isSlow ? 2 : 0.04, isSlow ? 5.2 : 0.2, { failures: isSlow ? 4000 : 0 }),
        others: figuresOf(9 * calls, 0.001, isSlow ? 5.1 : 0.01),
      };
    }),
  };
}

function span(
  id: number,
  parent: number,
  name: string,
  fromMs: number,
  toMs: number,
  texts: Record<string, string>,
  more = {},
) {
  const nano = (offsetMs: number): bigint => BigInt(Math.round((SLOW_MINUTE_MS + 7000 + offsetMs) * 1000)) * 1000n;
  const attributes = Object.entries({ "blixard.vm.name": "web-1", "blixard.group.name": "shop-web", ...texts }).map(
    ([key, value]) => [key, { value: { case: "stringValue", value } }],
  );
  return {
    ...{ spanId: String(id), parentSpanId: parent === 0 ? "" : String(parent), name, kind: SpanKind.CLIENT },
    ...{ service: "shop-web", stackService: "shop/web", guest: true, attributes: Object.fromEntries(attributes) },
    ...{ startTimeUnixNano: nano(fromMs), endTimeUnixNano: nano(toMs), ...more },
  };
}

const path = { "url.path": "/customers/7" };
const toDb = { "blixard.call.callee": "vm/shop-db", "blixard.call.parent": "guessed" };
const lock = { "blixard.db.lock.holder": "group/shop-worker", "blixard.db.lock.statement": "LOCK TABLE `customers`" };
export const callTrace = {
  traceId: CALL_TRACE_ID,
  spans: [
    span(
      1,
      0,
      "GET /",
      0,
      5220,
      { ...path, "blixard.edge.request.result": "answered" },
      { guest: false, stackService: "" },
    ),
    span(
      2,
      1,
      "GET /customers/{id}",
      5,
      5215,
      { ...path, "blixard.call.caller": "route/shop" },
      { kind: SpanKind.SERVER },
    ),
    span(
      3,
      2,
      "GET",
      20,
      20.4,
      { "blixard.call.callee": "vm/shop-cache", "blixard.call.parent": "exact" },
      { callee: "cache" },
    ),
    span(4, 2, "SELECT customers", 40, 5170, { ...toDb, "db.query.text": STATEMENT }, { callee: "db" }),
    span(
      5,
      4,
      "db.activity",
      50,
      5100,
      { "blixard.db.wait.type": "lock", ...lock },
      { lockHolder: "worker", kind: SpanKind.INTERNAL },
    ),
    span(6, 2, "COMMIT", 5180, 5190, { ...toDb, "blixard.call.parent": "meanwhile" }, { callee: "db" }),
  ],
};
