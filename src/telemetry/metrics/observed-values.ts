/** Sets series to values that were counted elsewhere, and handles totals that were reset. */
import type { ObservedHistogram } from "../port.ts";
import {
  type AnySeries,
  BucketSeries,
  CounterSeries,
  type DropReason,
  GaugeSeries,
  UpDownCounterSeries,
} from "./series.ts";
import type { InheritedTotal } from "./snapshot.ts";

export interface ObservationContext {
  /** Returns for how long this process has counted, on a clock that cannot jump. */
  readonly uptimeMs: () => number;
  readonly nowMs: () => number;
  readonly countDropped: (reason: DropReason) => void;
}

const MAXIMUM_BOUNDS = 200;

/**
 * Sets a gauge, an up-down counter, or the running total of a counter. If a total decreases, or has a later start, it
 * was reset, and the series gets a new start time.
 */
export function setObservedValue(
  series: AnySeries,
  value: number,
  context: ObservationContext,
  startTimeMs?: number,
): void {
  const { nowMs, countDropped } = context;
  if (series instanceof BucketSeries) return countDropped("type");
  const problem = problemOf(series, value);
  if (problem !== undefined) return countDropped(problem);
  if (series instanceof CounterSeries) {
    if (startTimeMs !== undefined) series.inherited ??= inheritedOf(value, startTimeMs, context);
    if (startTimeMs !== undefined && startTimeMs > series.startTimeMs) series.startTimeMs = startTimeMs;
    else if (value < series.value) series.startTimeMs = nowMs();
  }
  series.value = value;
}

/**
 * A total from the future began before the clock was corrected, so an earlier process may have sent it.
 * @param value of the first observation
 */
function inheritedOf(value: number, startTimeMs: number, { uptimeMs, nowMs }: ObservationContext): InheritedTotal {
  const timeMs = nowMs();
  const isOwn = startTimeMs <= timeMs && timeMs - startTimeMs <= uptimeMs();
  return isOwn ? { value: 0, timeMs: startTimeMs } : { value, timeMs };
}

function problemOf(series: Exclude<AnySeries, BucketSeries>, value: number): DropReason | undefined {
  if (Number.isNaN(value)) return "not_finite";
  if (series instanceof GaugeSeries || series instanceof UpDownCounterSeries) return undefined;
  if (value < 0) return "negative";
  return value === Infinity ? "not_finite" : undefined;
}

/** Values of overflow series during a collection. Each of these series stands for many objects. */
export interface OverflowSums {
  begin(): void;
  add(series: AnySeries, value: number): void;
  /** Sets the sums. Before, they are incomplete. */
  end(): void;
}

/**
 * An up-down counter becomes the sum of all objects. A counter grows by the difference to the previous sum. If an object
 * ends, the sum decreases, but that is not a reset: readers would count the totals of all other objects again.
 */
export function createOverflowSums(context: ObservationContext): OverflowSums {
  let previous: ReadonlyMap<AnySeries, number> = new Map();
  let sums = new Map<CounterSeries | UpDownCounterSeries, number>();
  return {
    begin: () => void (sums = new Map()),
    add(series, value) {
      if (!(series instanceof CounterSeries || series instanceof UpDownCounterSeries)) {
        return setObservedValue(series, value, context);
      }
      const problem = problemOf(series, value);
      if (problem !== undefined) return context.countDropped(problem);
      sums.set(series, (sums.get(series) ?? 0) + value);
    },
    end() {
      for (const [series, sum] of sums) {
        if (series instanceof UpDownCounterSeries) series.value = sum;
        else {
          series.inherited ??= inheritedOf(sum, series.startTimeMs, context);
          series.value += Math.max(0, sum - (previous.get(series) ?? 0));
        }
      }
      previous = sums;
    },
  };
}

/** Sets a histogram with its own bounds and cumulative counts. A last bound of +Inf is optional. */
export function setObservedHistogram(
  series: AnySeries,
  value: ObservedHistogram,
  { nowMs, countDropped }: ObservationContext,
): void {
  if (!(series instanceof BucketSeries)) return countDropped("type");
  const bounds = value.bounds.at(-1) === Infinity ? value.bounds.slice(0, -1) : value.bounds;
  if (!isUsable(value, bounds)) return countDropped("not_finite");
  if (value.count < series.count) series.startTimeMs = nowMs();
  series.bounds = bounds;
  series.bucketCounts = [];
  let below = 0;
  for (let index = 0; index < bounds.length; index++) {
    const upTo = Math.max(below, Math.min(value.cumulativeCounts[index] ?? 0, value.count));
    series.bucketCounts[index] = upTo - below;
    below = upTo;
  }
  series.bucketCounts[bounds.length] = value.count - below;
  series.count = value.count;
  series.sum = value.sum;
}

function isUsable(value: ObservedHistogram, bounds: readonly number[]): boolean {
  return (
    // One infinite measurement makes the sum infinite for good. The buckets stay correct.
    !Number.isNaN(value.sum) &&
    Number.isSafeInteger(value.count) &&
    value.count >= 0 &&
    bounds.length <= MAXIMUM_BOUNDS &&
    value.cumulativeCounts.length >= bounds.length &&
    bounds.every((bound, index) => Number.isFinite(bound) && (index === 0 || bound > (bounds[index - 1] ?? bound)))
  );
}
