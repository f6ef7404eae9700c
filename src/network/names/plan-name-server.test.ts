import assert from "node:assert/strict";
import { test } from "node:test";
import { addressFromNumber } from "#model/address-range.ts";
import { aNetwork } from "#test/support/network-scene.ts";
import { parseLeases, planAddresses, planNames } from "./plan-name-server.ts";

test("a new VM has its name and its address before the end of its predecessor is known", () => {
  const old = { id: "old", name: "db", address: "10.9.0.2" };
  const names = planNames(aNetwork(), [old, { name: "db", address: "10.9.0.3" }], [{ name: "db", address: undefined }]);
  assert.deepEqual(names["addn-hosts"], ["10.9.0.3 db.shop.internal db"]);
  const plan = (...ids: string[]) =>
    planAddresses(aNetwork(), { guests: ids.map((id) => ({ ...old, id })), leases: new Map(), searchDomains: [] });
  assert.deepEqual(plan("old", "new"), plan("new"));
});

test("the leases of deleted VMs are forgotten before they fill their file", () => {
  const mustForget = (length: number): boolean => {
    const lines = Array.from({ length }, (_, index) => `1 52:00:00:00:00:01 ${addressFromNumber(index)} * *\n`);
    return planAddresses(aNetwork(), { guests: [], leases: parseLeases(lines.join("")), searchDomains: [] })
      .mustForgetLeases;
  };
  assert.deepEqual([1_000, 10_000].map(mustForget), [false, true]);
});

test("only addresses are taken from the file of leases", () => {
  const text =
    "1 52:00:00:00:00:01 10.9.0.2 * *\n1 52:00:00:00:00:02,ignore 10.9.0.3 * *\n1 52:00:00:00:00:03 10.9.0.4";
  assert.deepEqual([...parseLeases(text)], [["10.9.0.2", "52:00:00:00:00:01"]]);
});
