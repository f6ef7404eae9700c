import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { RouteSpecSchema } from "#gen/api/blixard/v1/route_pb.ts";
import { joiningNode } from "#model/cluster/node.ts";
import { requireUpgradedNodes } from "./route-options.ts";

test("a setting that 0.1.0 would ignore is refused while a node has that version, even a lost one", () => {
  const [current, old] = [
    { ...joiningNode("new"), version: "0.2.0" },
    { ...joiningNode("old"), version: "0.1.0" },
  ];
  const settings = [{ aliases: ["a.test"] }, { redirect: "https://a.test" }, { stripPrefix: true }, { sticky: true }];
  for (const spec of [...settings, { trustedProxies: ["10.0.0.0/8"] }].map((each) => create(RouteSpecSchema, each))) {
    assert.throws(() => requireUpgradedNodes(spec, { nodes: () => [current, old] }), /node old has version 0.1.0/);
    requireUpgradedNodes(spec, { nodes: () => [current, { ...old, removed: true }] });
  }
  requireUpgradedNodes(create(RouteSpecSchema, { host: "a.test" }), { nodes: () => [current, old] });
});
