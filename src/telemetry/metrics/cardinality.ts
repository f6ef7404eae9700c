/**
 * Counts the series and page lines of each metric on request. The scan of attributes is limited, so the cost does not
 * grow with the number of series.
 */
import type { MetricDescriptor } from "../port.ts";
import type { Family } from "./family.ts";

export interface AttributeCardinality {
  readonly name: string;
  /** Counted in the first 20,000 series of the metric. If there are more, this is a lower bound. */
  readonly distinctValues: number;
}

export interface MetricCardinality {
  /** Name in OpenTelemetry. */
  readonly name: string;
  readonly prometheusName: string;
  readonly instrument: MetricDescriptor["instrument"];
  /** Number of live series. */
  readonly series: number;
  /** Lines on the metrics page. A histogram has one line per bucket and two more. */
  readonly samples: number;
  /** Maximum number of series. Further ones are merged into one. */
  readonly limit: number;
  /** Number of series that exceeded the limit since the node started. */
  readonly overflows: number;
  /** Attributes of the series, sorted by number of distinct values, highest first. */
  readonly attributes: readonly AttributeCardinality[];
  /** True if each VM has its own series. */
  readonly perVm: boolean;
}

export interface CardinalityReport {
  /** Sorted by number of series, highest first. Metrics without series are omitted. */
  readonly metrics: readonly MetricCardinality[];
  /** Totals over all metrics. */
  readonly series: number;
  readonly samples: number;
}

const MAXIMUM_SERIES_WALKED = 20_000;
const perVmAttributes = ["blixard.vm.id", "blixard.vm.name"];

export function reportCardinality(families: Iterable<Family>): CardinalityReport {
  const metrics: MetricCardinality[] = [];
  for (const family of families) {
    if (family.series.length > 0 || family.overflows > 0) metrics.push(describeFamily(family));
  }
  metrics.sort((left, right) => right.series - left.series || (left.name < right.name ? -1 : 1));
  return {
    metrics,
    series: metrics.reduce((sum, metric) => sum + metric.series, 0),
    samples: metrics.reduce((sum, metric) => sum + metric.samples, 0),
  };
}

function describeFamily({ descriptor, series, limit, overflows }: Family): MetricCardinality {
  const values = new Map<string, Set<unknown>>();
  for (const { attributes } of series.slice(0, MAXIMUM_SERIES_WALKED)) {
    for (const [key, value] of attributes) values.getOrInsertComputed(key, () => new Set()).add(value);
  }
  const first = series[0];
  const linesEach = first?.kind === "histogram" ? first.bucketCounts.length + 2 : 1;
  return {
    name: descriptor.name,
    prometheusName: descriptor.prometheusName,
    instrument: descriptor.instrument,
    series: series.length,
    samples: series.length * linesEach,
    limit,
    overflows,
    attributes: [...values]
      .map(([name, distinct]) => ({ name, distinctValues: distinct.size }))
      .toSorted((left, right) => right.distinctValues - left.distinctValues),
    perVm: perVmAttributes.some((name) => name in descriptor.attributes),
  };
}
