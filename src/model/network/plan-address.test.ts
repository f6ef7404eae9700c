import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { gatewayOf } from "../address-range.ts";
import { addressCountOf, chooseAddress, chooseRange, isInRange, parseRange } from "./plan-address.ts";

test("a range gives out each of its usable addresses once, and is then full", () => {
  const ranges = fc.constantFrom("10.9.0.8/29", "192.168.7.128/25", "172.16.4.0/23");
  fc.assert(
    fc.property(ranges, fc.infiniteStream(fc.uuid()), (range, ids) => {
      const taken = new Set<string>();
      for (const id of ids) {
        const address = chooseAddress(range, taken, id);
        if (address === undefined) break;
        assert.ok(isInRange(range, address) && !taken.has(address) && address !== gatewayOf(range), address);
        assert.doesNotMatch(address, /\.(0|255)$/);
        taken.add(address);
      }
      assert.equal(taken.size, addressCountOf(range));
    }),
    { numRuns: 10 },
  );
  assert.deepEqual(["10.9.0.8/29", "10.9.0.0/24", "10.9.0.0/16"].map(addressCountOf), [5, 253, 65_023]);
});

test("a chosen range contains no node, and differs from those of other networks while that is possible", () => {
  assert.equal(chooseRange([], new Set()), "10.150.0.0/16");
  assert.equal(chooseRange(["10.150.3.4"], new Set(["10.151.0.0/16"])), "10.152.0.0/16");
  const all = new Set(Array.from({ length: 50 }, (_, index) => `10.${150 + index}.0.0/16`));
  assert.equal(chooseRange(["10.150.3.4"], all), "10.151.0.0/16");
});

test("a range that cannot be used is refused with the reason", () => {
  for (const [text, reason] of [
    ["10.9.0.0", /is not a range/],
    ["10.09.0.0/16", /is not a range/],
    ["10.9.0.5/16", /does not begin at its lowest address/],
    ["10.9.0.0/30", /is too small/],
    ["8.8.8.0/24", /is not a private range/],
    ["10.0.0.0/7", /is not a private range/],
    ["169.254.0.0/16", /is not a private range/],
  ] as const) {
    assert.throws(() => parseRange(text, "range"), reason);
  }
  assert.equal(parseRange("100.64.0.0/10", "range"), "100.64.0.0/10");
});
