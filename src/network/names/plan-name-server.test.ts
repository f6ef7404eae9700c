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

test("a service has a name before a VM, a VM before a group, and all of them before those that share a further name", () => {
  const vms = [
    { name: "db", address: "10.9.0.2", aliases: ["Data_1", "web"] },
    { name: "cache", address: "10.9.0.3", aliases: ["data_1"] },
  ];
  const groups = ["db", "web"].map((name, index) => ({ name, address: `10.9.1.${index}`, isGroup: true }));
  const lines = planNames(aNetwork(), vms, [{ name: "cache", address: "10.9.2.1" }, ...groups])["addn-hosts"];
  assert.deepEqual(
    lines?.map((line) => line.replace(/ .* /, " ")),
    ["10.9.0.2 db", "10.9.1.1 web", "10.9.2.1 cache", "10.9.0.2 data_1", "10.9.0.3 data_1"],
  );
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
