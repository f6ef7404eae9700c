import assert from "node:assert/strict";
import { test } from "node:test";
import { bootstrap, median, quantile } from "./statistics.ts";

test("quantiles interpolate between the values around them", () => {
  assert.equal(quantile([4, 1, 3, 2], 0.5), 2.5);
  assert.equal(quantile([1, 2, 3, 4, 5], 1), 5);
  assert.throws(() => quantile([], 0.5), /nothing/);
});

test("an interval contains its estimate and becomes narrower with more observations", () => {
  const values = (count: number): number[] => Array.from({ length: count }, (_, index) => 100 + ((index * 37) % 11));
  const few = bootstrap(values(8), median);
  const many = bootstrap(values(400), median);
  assert.ok(few.low <= few.estimate && few.estimate <= few.high);
  assert.ok(many.high - many.low < few.high - few.low);
});
