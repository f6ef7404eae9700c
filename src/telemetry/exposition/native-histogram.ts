/**
 * Converts OpenTelemetry's exponential buckets to Prometheus's native histograms. Both have the bounds 2^(i·2^-scale),
 * but OpenTelemetry numbers a bucket by its lower bound and Prometheus by its upper one. Source: Prometheus "Native
 * histograms"; OpenTelemetry metrics data model.
 */
import type { ExponentialBuckets } from "../metrics/snapshot.ts";

export interface NativeHistogram {
  /** -4 to 8. */
  readonly schema: number;
  readonly zeroCount: number;
  readonly spans: readonly BucketSpan[];
  /** Difference of each count to the previous one, over all spans. */
  readonly deltas: readonly number[];
}

export interface BucketSpan {
  /** For the first span, the index of its first bucket. For the others, the number of empty buckets before it. */
  readonly offset: number;
  readonly length: number;
}

/**
 * The zero bucket contains only exact zeros. A threshold above zero marks a histogram as native even if it is empty.
 * Prometheus and the Collector use this value for OTLP histograms without a threshold, so both paths give equal
 * results.
 */
export const ZERO_THRESHOLD = 1e-128;

const MINIMUM_SCHEMA = -4;
const MAXIMUM_SCHEMA = 8;
/** For gaps up to this size, empty buckets need less space than a new span. */
const MAXIMUM_GAP = 2;

/** Undefined if the buckets are wider than Prometheus supports. */
export function nativeHistogramOf(buckets: ExponentialBuckets): NativeHistogram | undefined {
  if (buckets.scale < MINIMUM_SCHEMA) return undefined;
  const schema = Math.min(buckets.scale, MAXIMUM_SCHEMA);
  const counts = countsByIndex(buckets, buckets.scale - schema);
  const spans: { offset: number; length: number }[] = [];
  const deltas: number[] = [];
  let end = 0;
  let last = 0;
  for (const [index, count] of counts) {
    const gap = index - end;
    const span = spans.at(-1);
    if (span === undefined || gap > MAXIMUM_GAP) {
      spans.push({ offset: gap, length: 1 });
    } else {
      for (let empty = 0; empty < gap; empty++) {
        deltas.push(0 - last);
        last = 0;
      }
      span.length += gap + 1;
    }
    deltas.push(count - last);
    last = count;
    end = index + 1;
  }
  return { schema, zeroCount: buckets.zeroCount, spans, deltas };
}

/** Prometheus's index and the count of each non-empty bucket, ascending. 2^`shift` neighbours are merged. */
function countsByIndex({ positiveOffset, positiveCounts }: ExponentialBuckets, shift: number): Map<number, number> {
  const counts = new Map<number, number>();
  for (const [place, count] of positiveCounts.entries()) {
    if (count === 0) continue;
    const index = Math.floor((positiveOffset + place) / 2 ** shift) + 1;
    counts.set(index, (counts.get(index) ?? 0) + count);
  }
  return counts;
}
