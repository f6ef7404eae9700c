import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { type Span, SpanKind, SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { toWaterfallSpans } from "./trace-texts.ts";

/** @param ids its own and that of its parent, as one character each */
function span(
  ids: string,
  name: string,
  [startMs, endMs]: readonly [number, number],
  texts: object,
  more: Partial<Span> = {},
): Span {
  const attributes = Object.entries(texts).map(([key, value]) => [key, { value: { case: "stringValue", value } }]);
  const times = { startTimeUnixNano: BigInt(startMs * 1e6), endTimeUnixNano: BigInt(endMs * 1e6) };
  const place = { spanId: ids.charAt(0), parentSpanId: ids.charAt(1), kind: SpanKind.CLIENT, stackService: "shop/web" };
  return {
    ...create(SpanSchema, { ...place, ...times, name, guest: true, attributes: Object.fromEntries(attributes) }),
    ...more,
  };
}

const served = { "blixard.call.caller": "route/shop" };
const request = span("a", "GET /", [0, 5000], served, { kind: SpanKind.SERVER });
const query = (endMs: number) =>
  span("ba", "wait db:5432", [10, endMs], { "blixard.call.callee": "vm/db" }, { callee: "db" });
const activity = (texts: object, lockHolder = "") =>
  span("cb", "db.activity", [10, 20], texts, { kind: SpanKind.INTERNAL, lockHolder });
const linesOf = (...spans: readonly Span[]): readonly string[] =>
  toWaterfallSpans(spans, false).flatMap(({ party, name, notes }) => [`${party} ${name}`, ...notes]);

test("a lock, a slow query and slow code give three different answers, also behind TLS", () => {
  const statement = { "db.query.text": "SELECT ?" };
  const lock = { ...statement, "blixard.db.wait.type": "lock" };
  const start = ["web GET /", "db SELECT ?"];
  assert.deepEqual(linesOf(request, query(4990), activity(lock, "worker")), [
    ...start,
    "waited for a lock, held by worker",
  ]);
  assert.deepEqual(linesOf(request, query(4990), activity(lock)), [...start, "waited for a lock"]);
  assert.deepEqual(linesOf(request, query(4990), activity(statement)), start);
  assert.equal(linesOf(request, query(110))[1], "spent 4.90s in its own code or VM, without waiting for a call");
});

test("a request whose calls have no spans does not blame its own code", () => {
  const busy = span("a", "GET /", [0, 5000], { ...served, "blixard.call.omitted": "372" }, { kind: SpanKind.SERVER });
  assert.deepEqual(linesOf(busy), ["web GET /", "made 372 further calls that have no span"]);
});

test("a call between two services is one line, unless much of its time passed before the callee got it", () => {
  const client = span("ba", "GET /prices", [0, 4990], { "blixard.call.callee": "group/api" }, { callee: "api" });
  const namesOf = (startMs: number) => {
    const server = span("cb", "GET /prices", [startMs, 4990], served, {
      kind: SpanKind.SERVER,
      stackService: "shop/api",
    });
    return toWaterfallSpans([request, client, server], false).map(({ spanId, parentSpanId }) => spanId + parentSpanId);
  };
  assert.deepEqual(
    [namesOf(1), namesOf(4000)],
    [
      ["a", "ca"],
      ["a", "ba", "cb"],
    ],
  );
});

test("a worker's query names both ends, because no request stands above it", () => {
  assert.deepEqual(linesOf({ ...query(20), parentSpanId: "" }), ["web to db wait db:5432"]);
});
