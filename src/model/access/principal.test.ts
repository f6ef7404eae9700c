import assert from "node:assert/strict";
import { test } from "node:test";
import { mayCall, type Principal, type RequiredRole, userRoles } from "./principal.ts";

const everyRequirement: readonly RequiredRole[] = ["public", ...userRoles, "node", "server"];
const allowed = (principal: Principal): RequiredRole[] =>
  everyRequirement.filter((required) => mayCall(principal, required));

test("each role includes the rights of the lower ones, and nodes have none of these roles", () => {
  assert.deepEqual(allowed({ kind: "anonymous" }), ["public"]);
  assert.deepEqual(allowed({ kind: "user", name: "ada", role: "viewer" }), ["public", "viewer"]);
  assert.deepEqual(allowed({ kind: "user", name: "ada", role: "operator" }), ["public", "viewer", "operator"]);
  assert.deepEqual(allowed({ kind: "user", name: "ada", role: "admin" }), ["public", "viewer", "operator", "admin"]);
  assert.deepEqual(allowed({ kind: "owner" }), ["public", "viewer", "operator", "admin"]);
  assert.deepEqual(allowed({ kind: "node", nodeId: "node-2" }), ["public", "node"]);
  assert.deepEqual(allowed({ kind: "node", nodeId: "node-1", isServer: true }), ["public", "node", "server"]);
});
