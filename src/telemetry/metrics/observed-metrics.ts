/** Registry metrics of a group, set through the port's `Observer`. */
import type { Attributes, MetricDescriptor, ObservableGroupOptions } from "../port.ts";
import { type Family, isOverflow } from "./family.ts";
import type { Collection, CollectionTask } from "./observable-group.ts";
import { createOverflowSums, setObservedHistogram, setObservedValue } from "./observed-values.ts";
import type { AnySeries, DropReason } from "./series.ts";

export interface ObservedMetricsContext {
  /** When this process began to count, Unix time in ms. */
  readonly beginMs: number;
  readonly nowMs: () => number;
  readonly familyOf: (descriptor: MetricDescriptor) => Family;
  readonly countDropped: (reason: DropReason) => void;
}

export function observeMetrics(options: ObservableGroupOptions, context: ObservedMetricsContext): CollectionTask {
  const names = new Set(options.metrics.map(({ name }) => name));
  const overflow = createOverflowSums(context);

  function seriesOf(
    collection: Collection,
    descriptor: MetricDescriptor,
    attributes: Attributes,
    startTimeMs?: number,
  ): AnySeries | undefined {
    if (collection.isOver) return undefined;
    if (!names.has(descriptor.name)) {
      context.countDropped("type");
      return undefined;
    }
    const series = context.familyOf(descriptor).ensure(attributes, startTimeMs);
    collection.observe(series);
    return series;
  }

  return {
    name: options.name,
    intervalMs: options.intervalMs,
    timeoutMs: options.timeoutMs,
    toleratedFailures: options.toleratedFailures ?? 0,
    families: () => options.metrics.map((descriptor) => context.familyOf(descriptor)),
    subjects: options.subjects,
    async collect(collection, signal) {
      overflow.begin();
      await options.collect(
        {
          observe: (descriptor, value, attributes, startTimeMs) => {
            const series = seriesOf(collection, descriptor, attributes, startTimeMs);
            if (series === undefined) return;
            if (isOverflow(series)) overflow.add(series, value);
            else setObservedValue(series, value, context, startTimeMs);
          },
          observeHistogram: (descriptor, value, attributes) => {
            const series = seriesOf(collection, descriptor, attributes);
            if (series !== undefined) setObservedHistogram(series, value, context);
          },
        },
        signal,
      );
      if (!collection.isOver) overflow.end();
    },
  };
}
