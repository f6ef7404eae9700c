import assert from "node:assert/strict";
import { test } from "node:test";
import { FORMER_SERVER_MS, type ServerPart } from "#model/cluster/consensus.ts";
import { joiningNode } from "#model/cluster/node.ts";
import { isServer } from "./node-rights.ts";

function viewWith(invitation: ServerPart["invitation"]) {
  const part = { value: { nodeId: "node-2", invitation, changeTimeMs: 0 }, modRevision: 1n, createRevision: 1n };
  return { serverParts: new Map([["node-2", part]]), node: (id: string) => ({ ...joiningNode(id), server: true }) };
}

test("a former server counts as one only while it may finish its calls, whatever its registration says", () => {
  assert.equal(isServer(viewWith({ memberId: "1", peerUrl: "", members: [] }), "node-2", FORMER_SERVER_MS), true);
  assert.equal(isServer(viewWith(undefined), "node-2", FORMER_SERVER_MS - 1), true);
  assert.equal(isServer(viewWith(undefined), "node-2", FORMER_SERVER_MS), false);
});
