import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { compareStrings, createSortedSet } from "./sorted-set.ts";

test("a sorted set has the content and the order of a sorted array, whatever was added and removed", () => {
  const change = fc.record({ item: fc.integer({ min: 0, max: 5000 }), isRemoved: fc.boolean() });
  fc.assert(
    fc.property(fc.array(change, { size: "max", maxLength: 8000 }), fc.integer({ min: 0, max: 5000 }), (all, start) => {
      const set = createSortedSet<number>((left, right) => left - right);
      const expected = new Set<number>();
      for (const { item, isRemoved } of all) {
        set[isRemoved ? "delete" : "add"](item);
        expected[isRemoved ? "delete" : "add"](item);
      }
      const sorted = [...expected].toSorted((left, right) => left - right);
      assert.deepEqual([...set.from()], sorted);
      assert.deepEqual(
        [...set.from(start)],
        sorted.filter((item) => item >= start),
      );
      assert.equal(set.size, sorted.length);
    }),
    { numRuns: 30 },
  );
});

test("a page of a large set does not read the rest", () => {
  const set = createSortedSet(compareStrings);
  for (let index = 0; index < 20_000; index++) set.add(`vm-${index}`);
  assert.deepEqual([...set.from("vm-19998").take(3)], ["vm-19998", "vm-19999", "vm-2"]);
});
