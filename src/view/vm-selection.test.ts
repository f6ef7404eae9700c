import assert from "node:assert/strict";
import { test } from "node:test";
import { VmOrder, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { allVms, formatSelection, parseSelection, toSearchRequest, type VmSelection } from "./vm-selection.ts";

test("the node is asked for what the address names", () => {
  assert.deepEqual(toSearchRequest(parseSelection("?q=web+team%3Dshop&state=failed&node=node-1&sort=-age&page=3")), {
    filter: { labels: { team: "shop" }, states: [VmState.FAILED], nodeId: "node-1" },
    ...{ text: "web", hasTrouble: false, order: VmOrder.AGE, descending: true, page: 2 },
  });
  assert.partialDeepStrictEqual(toSearchRequest(parseSelection("?state=problems")), { hasTrouble: true });
});

test("the address contains the selection, and nothing for all VMs", () => {
  assert.equal(formatSelection(allVms), "");
  const selection: VmSelection = {
    ...{ text: "tier=a&b", state: "failed", node: "node-1" },
    ...{ sort: "age", descending: true, page: 2 },
  };
  assert.deepEqual(parseSelection(formatSelection(selection)), selection);
  assert.deepEqual(parseSelection("?sort=nonsense&page=-7&state=runing"), allVms);
});
