import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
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
