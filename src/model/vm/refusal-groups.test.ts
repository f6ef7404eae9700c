import assert from "node:assert/strict";
import { test } from "node:test";
import { groupRefusals, summarizeRefusals } from "./refusal-groups.ts";

const refusal = (nodeId: string, reason: string, message: string) => ({ nodeId, reason, message });
const cordoned = (nodeId: string) => refusal(nodeId, "cordoned", "is cordoned");
const full = (nodeId: string, free: string) => refusal(nodeId, "insufficient_memory", `has ${free} free`);

test("a VM that several nodes refuse for the same reason gets one sentence", () => {
  assert.deepEqual(summarizeRefusals([full("a", "1 GiB"), cordoned("b"), full("c", "1 GiB")]), [
    "each of a and c has 1 GiB free",
    "b is cordoned",
  ]);
  assert.deepEqual(summarizeRefusals(["a", "b", "c", "d", "e"].map(cordoned)), [
    "each of a, b, c and 2 more is cordoned",
  ]);
});

test("nodes that lack different amounts share a sentence, and keep their figures in the details", () => {
  const more = { nodeId: "", reason: "insufficient_memory", message: "9 more nodes: insufficient memory" };
  const refusals = [full("a", "1 GiB"), full("b", "2 GiB"), full("c", "1 GiB"), more];
  assert.deepEqual(summarizeRefusals(refusals), [
    "each of a, b and c has too little free memory (a has 1 GiB free)",
    more.message,
  ]);
  assert.deepEqual(
    groupRefusals(refusals).map(({ nodeIds, text }) => [nodeIds.join(), text]),
    [
      ["a,c", "has 1 GiB free"],
      ["b", "has 2 GiB free"],
      ["", more.message],
    ],
  );
});
