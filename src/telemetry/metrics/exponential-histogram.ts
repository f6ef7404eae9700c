/**
 * Base-2 exponential buckets with automatic scale: it starts at 8 and decreases by one whenever the measurements need
 * more than 160 buckets. Source: OpenTelemetry metrics data model, "ExponentialHistogram".
 *
 * 8 is the finest scale of Prometheus's native histograms (0.3 % per bucket). At -4, 160 buckets cover all positive
 * doubles.
 */
import type { ExponentialBuckets } from "./snapshot.ts";

export const MAXIMUM_SCALE = 8;
export const MAXIMUM_BUCKETS = 160;
const SUBDIVISIONS = 2 ** MAXIMUM_SCALE;
/** Equal parts of an octave, so small that none contains two bounds. */
const PIECES = 2 * SUBDIVISIONS;
const EXPONENT_BIAS = 1023;
const SUBNORMAL_SHIFT = 54;
/** High word of the smallest normal double. */
const FIRST_NORMAL_HIGH = 0x100000;
const NO_OFFSET = 0x1000000;

// These arrays are constants of the module, so the compiler knows their addresses and lengths. As fields of an object,
// they would be checked again for each measurement.
const double = new Float64Array(1);
/** The same eight bytes. All architectures that Blixard supports are little-endian. */
const words = new Uint32Array(double.buffer);
/** The bounds from 1 to 2, as the 52 bits of their fractions. */
const bounds = Float64Array.from({ length: SUBDIVISIONS + 1 }, (_, at) => (2 ** (at / SUBDIVISIONS) - 1) * 2 ** 52);
/** For each part of an octave, this has the first bound that is not below it. */
const firstBounds = Uint16Array.from({ length: PIECES }, (_, at) =>
  Math.ceil(Math.log2(1 + at / PIECES) * SUBDIVISIONS),
);

/**
 * Returns the bucket of a value at scale 8. For scale 8 - n, shift it by n bits. A logarithm would take too long. The
 * value's leading bits select one of the equal parts of its octave, and one comparison decides on which side of that
 * part's bound the value lies.
 * @param value positive and finite
 */
export function finestBucketOf(value: number): number {
  double[0] = value;
  const high = words[1] ?? 0;
  if (high < FIRST_NORMAL_HIGH) return finestBucketOf(value * 2 ** SUBNORMAL_SHIFT) - SUBNORMAL_SHIFT * SUBDIVISIONS;
  const fraction = (high & 0xfffff) * 2 ** 32 + (words[0] ?? 0);
  const bound = firstBounds[(high & 0xfffff) >>> 11] ?? 0;
  const above = ((high >>> 20) - EXPONENT_BIAS) * SUBDIVISIONS + bound;
  return fraction > (bounds[bound] ?? 0) ? above : above - 1;
}

export class ExponentialHistogram implements ExponentialBuckets {
  zeroCount = 0;
  minimum = Number.NaN;
  maximum = Number.NaN;
  /** A typed array would make each measurement slower. */
  readonly #counts = Array.from({ length: MAXIMUM_BUCKETS }, () => 0);
  /** Bucket of `#counts[0]`. Before the first measurement, an impossible value. */
  #offset = NO_OFFSET;
  /** Difference between 8 and the current scale. */
  #shift = 0;

  get scale(): number {
    return MAXIMUM_SCALE - this.#shift;
  }

  get positiveOffset(): number {
    return this.#offset === NO_OFFSET ? 0 : this.#offset + this.#firstUsed();
  }

  get positiveCounts(): readonly number[] {
    return this.#counts.slice(this.#firstUsed(), this.#lastUsed() + 1);
  }

  /** `value` must be finite and not negative. */
  record(value: number): void {
    if (!(value >= this.minimum)) this.minimum = value;
    if (!(value <= this.maximum)) this.maximum = value;
    if (value === 0) {
      this.zeroCount++;
      return;
    }
    const index = finestBucketOf(value);
    let place = (index >> this.#shift) - this.#offset;
    // The unsigned comparison also covers values below the window.
    if (place >>> 0 >= MAXIMUM_BUCKETS) {
      this.#makeRoom(index);
      place = (index >> this.#shift) - this.#offset;
    }
    this.#counts[place] = (this.#counts[place] ?? 0) + 1;
  }

  /** Moves the window so that it contains all counts and `index`, with a coarser scale if necessary. */
  #makeRoom(index: number): void {
    if (this.#offset === NO_OFFSET) {
      this.#offset = index - MAXIMUM_BUCKETS / 2;
      return;
    }
    const first = this.#firstUsed();
    const used = this.#counts.slice(first, this.#lastUsed() + 1);
    const lowest = this.#offset + first;
    const highest = lowest + used.length - 1;
    let coarser = 0;
    const bucketsAt = (shift: number): [low: number, high: number] => {
      const wanted = index >> (this.#shift + shift);
      return [Math.min(lowest >> shift, wanted), Math.max(highest >> shift, wanted)];
    };
    let [low, high] = bucketsAt(coarser);
    while (high - low >= MAXIMUM_BUCKETS) [low, high] = bucketsAt(++coarser);
    this.#shift += coarser;
    // Leaves space on both sides, because the next value can be smaller or larger.
    this.#offset = low - Math.floor((MAXIMUM_BUCKETS - (high - low + 1)) / 2);
    this.#counts.fill(0);
    for (let place = 0; place < used.length; place++) {
      const target = ((lowest + place) >> coarser) - this.#offset;
      this.#counts[target] = (this.#counts[target] ?? 0) + (used[place] ?? 0);
    }
  }

  #firstUsed(): number {
    return this.#counts.findIndex((count) => count > 0);
  }

  #lastUsed(): number {
    return this.#counts.findLastIndex((count) => count > 0);
  }
}
