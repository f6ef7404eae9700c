import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { ExponentialHistogram, finestBucketOf, MAXIMUM_BUCKETS, MAXIMUM_SCALE } from "./exponential-histogram.ts";

const positive = fc
  .double({ min: 0, max: Number.MAX_VALUE, noNaN: true, noDefaultInfinity: true })
  .filter((value) => value > 0);
/** Durations, sizes: what is really measured. */
const everyday = fc.double({ min: 1e-6, max: 1e6, noNaN: true, noDefaultInfinity: true });
const measurement = fc.oneof(positive, everyday, fc.constant(0));

function histogramOf(values: readonly number[]): ExponentialHistogram {
  const histogram = new ExponentialHistogram();
  for (const value of values) histogram.record(value);
  return histogram;
}

function total(counts: ArrayLike<number>): number {
  return Array.from(counts).reduce((sum, count) => sum + count, 0);
}

/** Base-2 logarithm of the bound below bucket `bucket`; bounds themselves leave the range of doubles. */
const logBound = (bucket: number, scale: number): number => bucket * 2 ** -scale;
/** Logarithms of neighbouring doubles round to the same; a hair is allowed. */
const HAIR = 1e-12;

function bucketCountOf(histogram: ExponentialHistogram, value: number): number {
  const bucket = finestBucketOf(value) >> (MAXIMUM_SCALE - histogram.scale);
  return histogram.positiveCounts[bucket - histogram.positiveOffset] ?? 0;
}

describe("exponential buckets", () => {
  test("contain values above their lower bound, up to and including their upper bound", () => {
    fc.assert(
      fc.property(positive, (value) => {
        const bucket = finestBucketOf(value);
        assert.ok(logBound(bucket, MAXIMUM_SCALE) <= Math.log2(value) + HAIR);
        assert.ok(Math.log2(value) <= logBound(bucket + 1, MAXIMUM_SCALE) + HAIR);
      }),
    );
  });

  test("include their upper bound at every scale", () => {
    for (const exponent of [-1074, -1023, -1022, -10, -1, 0, 1, 10, 1023]) {
      const bucket = finestBucketOf(2 ** exponent);
      for (let scale = MAXIMUM_SCALE; scale >= 0; scale--) {
        assert.equal(bucket >> (MAXIMUM_SCALE - scale), exponent * 2 ** scale - 1, `2^${exponent} at scale ${scale}`);
      }
    }
    assert.equal(finestBucketOf(2 ** 0.5), 2 ** MAXIMUM_SCALE / 2 - 1);
  });

  test("keep the order of values", () => {
    fc.assert(
      fc.property(positive, positive, (one, two) => {
        assert.ok(finestBucketOf(Math.min(one, two)) <= finestBucketOf(Math.max(one, two)));
      }),
    );
  });

  test("lose no measurement, in any order", () => {
    fc.assert(
      fc.property(fc.array(measurement, { maxLength: 200 }), (values) => {
        const histogram = histogramOf(values);
        const nonZero = values.filter((value) => value > 0);
        assert.equal(histogram.zeroCount, values.length - nonZero.length);
        assert.equal(total(histogram.positiveCounts), nonZero.length);
        for (const value of nonZero) assert.ok(bucketCountOf(histogram, value) > 0, String(value));
        assert.ok(histogram.positiveCounts.length <= MAXIMUM_BUCKETS);
        assert.ok(histogram.scale >= -4 && histogram.scale <= MAXIMUM_SCALE);
        assert.equal(histogram.minimum, values.length === 0 ? Number.NaN : Math.min(...values));
        assert.equal(histogram.maximum, values.length === 0 ? Number.NaN : Math.max(...values));
      }),
    );
  });

  test("have the finest scale at which the measurements fit", () => {
    fc.assert(
      fc.property(fc.array(positive, { minLength: 1, maxLength: 100 }), (values) => {
        const histogram = histogramOf(values);
        const buckets = values.map((value) => finestBucketOf(value) >> (MAXIMUM_SCALE - histogram.scale - 1));
        if (histogram.scale < MAXIMUM_SCALE) {
          assert.ok(Math.max(...buckets) - Math.min(...buckets) >= MAXIMUM_BUCKETS);
        }
      }),
    );
  });

  test("do not depend on the order of measurements", () => {
    fc.assert(
      fc.property(fc.array(measurement, { maxLength: 100 }), (values) => {
        const one = histogramOf(values);
        const two = histogramOf(values.toReversed());
        assert.equal(one.scale, two.scale);
        assert.equal(one.positiveOffset, two.positiveOffset);
        assert.deepEqual(Array.from(one.positiveCounts), Array.from(two.positiveCounts));
      }),
    );
  });

  test("can hold the smallest and the largest double together", () => {
    const histogram = histogramOf([Number.MIN_VALUE, Number.MAX_VALUE, 1e308, 2 ** -1022, 1]);
    assert.equal(histogram.scale, -4);
    assert.equal(total(histogram.positiveCounts), 5);
  });

  test("have the finest scale for a single value", () => {
    const histogram = histogramOf([0.25, 0.25]);
    assert.equal(histogram.scale, MAXIMUM_SCALE);
    assert.equal(histogram.positiveOffset, finestBucketOf(0.25));
    assert.deepEqual(Array.from(histogram.positiveCounts), [2]);
  });
});
