import assert from "node:assert/strict";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { fakeVm } from "#test/support/fake-vm.ts";
import {
  allVms,
  countStates,
  explainNoMatch,
  formatSelection,
  parseSelection,
  selectVms,
  type VmSelection,
} from "./vm-selection.ts";

const vms = [
  fakeVm({ name: "web-2", status: { state: VmState.RUNNING, nodeId: "node-1" } }),
  fakeVm({ name: "db", status: { state: VmState.STOPPED, nodeId: "node-2" } }),
  { ...fakeVm({ name: "web-1", status: { state: VmState.FAILED, nodeId: "node-2" } }) },
];

function select(selection: Partial<VmSelection>): readonly string[] {
  return selectVms(vms, { ...allVms, ...selection }).map(({ name }) => name);
}

test("VMs are found by name, image, state and node", () => {
  assert.deepEqual(select({}), ["db", "web-1", "web-2"]);
  assert.deepEqual(select({ text: " WEB" }), ["web-1", "web-2"]);
  assert.deepEqual(select({ text: "demo", state: "stopped" }), ["db"]);
  assert.deepEqual(select({ node: "node-2" }), ["db", "web-1"]);
  assert.deepEqual(select({ text: "nothing" }), []);
});

test("a link with an unknown state or node says so", () => {
  assert.equal(explainNoMatch(vms, parseSelection("?state=runing")), 'There is no state "runing".');
  assert.equal(explainNoMatch(vms, parseSelection("?node=node-9")), 'No VM is on a node named "node-9".');
  assert.equal(explainNoMatch(vms, parseSelection("?state=paused&node=node-1")), "No VM matches.");
});

test("what needs attention comes first when VMs are sorted by state", () => {
  assert.deepEqual(select({ sort: "state" }), ["web-1", "web-2", "db"]);
  assert.deepEqual(select({ sort: "state", descending: true }), ["db", "web-2", "web-1"]);
  assert.deepEqual(countStates(vms), [
    ["failed", 1],
    ["running", 1],
    ["stopped", 1],
  ]);
});

test("the address contains the selection, and nothing for all VMs", () => {
  assert.equal(formatSelection(allVms), "");
  const selection: VmSelection = {
    ...{ text: "tier=a&b", state: "failed", node: "node-1" },
    ...{ sort: "age", descending: true, page: 2 },
  };
  assert.deepEqual(parseSelection(formatSelection(selection)), selection);
  assert.deepEqual(parseSelection("?sort=nonsense&page=-7&state="), allVms);
});
