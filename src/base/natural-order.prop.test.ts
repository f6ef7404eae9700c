import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { compareNaturally } from "./natural-order.ts";

test("numbers in names sort by their value", () => {
  const names = ["db", "web", "web-1", "web-1-b", "web-1a", "web-2", "web-10", "web-19", "web-100", "web-a"];
  assert.deepEqual(names.toReversed().toSorted(compareNaturally), names);
});

test("the order is total, so that pages have every name once", () => {
  const name = fc.string({ unit: fc.constantFrom("a", "-", "0", "1", "9"), maxLength: 5 });
  fc.assert(
    fc.property(fc.uniqueArray(name, { maxLength: 30, size: "max" }), (names) => {
      const sorted = names.toSorted(compareNaturally);
      for (const [index, earlier] of sorted.entries())
        for (const later of sorted.slice(index + 1))
          assert.ok(
            compareNaturally(earlier, later) < 0 && compareNaturally(later, earlier) > 0,
            `${earlier} ${later}`,
          );
    }),
  );
});
