import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { firstRows, foldOtherVms, foldSpans } from "./fold-spans.ts";
import { orderSpans } from "./span-tree.ts";
import { toWaterfallSpans } from "./trace-texts.ts";

function call(name: string, system: string, durationMs: number, error = false) {
  return create(SpanSchema, {
    spanId: name,
    parentSpanId: "root",
    name,
    error,
    endTimeUnixNano: BigInt(durationMs) * 1_000_000n,
    attributes: { "db.system.name": { value: { case: "stringValue", value: system } } },
  });
}

test("a trace leaves out short calls to the store, but not slow or failed ones, or those to other databases", () => {
  const { spans, folded } = foldSpans([
    call("short", "etcd", 3),
    call("almost slow", "etcd", 99),
    call("slow", "etcd", 100),
    call("failed", "etcd", 3, true),
    call("query", "postgresql", 3),
  ]);
  assert.deepEqual(
    spans.map(({ name }) => name),
    ["slow", "failed", "query"],
  );
  assert.equal(folded, "2 short calls to the store");
});

test("the trace of one VM leaves out what an apply did for others", () => {
  const span = (spanId: string, parentSpanId: string, vm?: string) =>
    create(SpanSchema, {
      spanId,
      parentSpanId,
      attributes: vm === undefined ? {} : { "blixard.vm.name": { value: { case: "stringValue", value: vm } } },
    });
  const own = [span("apply", ""), span("create web", "apply", "web"), span("boot web", "create web")];
  const all = [...own, span("create service", "apply")];
  assert.deepEqual(foldOtherVms(all, "web"), { spans: all, folded: "" });
  all.push(span("create db", "apply", "db"), span("boot db", "create db"));
  assert.deepEqual(foldOtherVms(all, "web"), { spans: own, folded: "3 spans of other VMs and objects" });
});

test("the first rows of a long trace include a later failure with its ancestors", () => {
  const spans = [
    ...["a", "b", "c", "d", "parent", "e"].map((name) => call(name, "postgresql", 1)),
    { ...call("failed", "postgresql", 1, true), parentSpanId: "parent" },
  ];
  assert.deepEqual(
    firstRows(orderSpans(toWaterfallSpans(spans, false)), 2).map(({ span }) => span.name),
    ["a", "b", "parent", "failed"],
  );
});
