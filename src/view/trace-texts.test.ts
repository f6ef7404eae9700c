import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { CUT_MARK } from "#model/telemetry/recorded-span.ts";
import { toWaterfallSpans } from "./trace-texts.ts";

const links = [{ relation: "origin", traceId: "a1" }];
const command = create(SpanSchema, { service: "blixard-cli" });
const onNode = (nodeId: string) => create(SpanSchema, { service: "blixard", nodeId, links });

test("the trace of a move says which node did what, and names the VM's origin once", () => {
  const spans = toWaterfallSpans([command, onNode("node-1"), onNode("node-2")], false);
  assert.deepEqual(
    spans.map(({ service, notes }) => [service, ...notes]),
    [["blixard-cli"], ["node-1", "linked to origin trace a1"], ["node-2"]],
  );
  assert.equal(toWaterfallSpans([command, onNode("node-1")], false)[1]?.service, "blixard");
});

const text = (value: string) => ({ value: { case: "stringValue", value } }) as const;
const ofVm = (vm: string, spanId: string, parentSpanId = "") =>
  create(SpanSchema, { name: "step", spanId, parentSpanId, attributes: { "blixard.vm.name": text(vm) } });

test("a span says which of its values were cut, also if they are not shown", () => {
  const span = create(SpanSchema, { attributes: { body: text(`long${CUT_MARK}`), method: text("GET") } });
  assert.deepEqual(toWaterfallSpans([span], false)[0]?.notes, ["too long, and cut: body"]);
  assert.deepEqual(toWaterfallSpans([span], true)[0]?.notes, ["body = long… (cut)", "method = GET"]);
});

test("a trace with several VMs names the VM of each branch", () => {
  const spans = [ofVm("old", "1"), ofVm("old", "2", "1"), ofVm("new", "3")];
  const names = (count: number) => toWaterfallSpans(spans.slice(0, count), false).map(({ name }) => name);
  assert.deepEqual(names(3), ["step (old)", "step", "step (new)"]);
  assert.deepEqual(names(2), ["step", "step"]);
});

test("a failed request without a message shows its status and its VM", () => {
  const attributes = { "blixard.vm.name": text("web"), "http.response.status_code": text("500") };
  const spans = ["", "no price"].map((statusMessage) => create(SpanSchema, { error: true, statusMessage, attributes }));
  assert.deepEqual(
    toWaterfallSpans(spans, false).map(({ statusMessage }) => statusMessage),
    ["HTTP status 500 (VM web)", "no price"],
  );
});
