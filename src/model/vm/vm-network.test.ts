import assert from "node:assert/strict";
import { test } from "node:test";
import { describeHiddenRange, listOutsideNeighbors } from "./vm-network.ts";

test("the gateway of the user network stands in for the machines that egress ranges name in it", () => {
  assert.deepEqual(listOutsideNeighbors(["10.0.2.14/31", "10.0.1.0/24", "10.0.2.40/32"]), ["10.0.2.14", "10.0.2.40"]);
  assert.equal(listOutsideNeighbors(["10.0.0.0/8"]).length, 250);
});

test("a machine that the user network hides is reported with the way around", () => {
  assert.match(describeHiddenRange(["192.168.0.0/16", "10.0.2.15/32"]) ?? "", /10\.0\.2\.15 .* a private network/);
  assert.equal(describeHiddenRange(["10.0.0.0/8", "10.0.2.0/24", "10.0.2.40/32"]), undefined);
});
