import assert from "node:assert/strict";
import { test } from "node:test";
import { guestRuleOf } from "./guest-rule.ts";

const stateless = { onNodeLoss: "restart", diskCopies: 1 } as const;

test("a guest may overlap only if its owner says so", () => {
  assert.equal(guestRuleOf(stateless, { mayOverlap: true }), "may_overlap");
  assert.equal(guestRuleOf(stateless, {}), "exclusive");
  assert.equal(guestRuleOf(stateless, undefined), "exclusive");
});

test("a guest with data never overlaps, whatever its owner says", () => {
  assert.equal(guestRuleOf({ onNodeLoss: "hold", diskCopies: 1 }, { mayOverlap: true }), "one_copy");
  assert.equal(guestRuleOf({ onNodeLoss: "hold", diskCopies: 2 }, { mayOverlap: true }), "two_copies");
});
