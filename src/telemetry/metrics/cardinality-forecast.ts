/** Forecasts the number of series for more VMs or one more attribute, from a report. */
import type { CardinalityReport, MetricCardinality } from "./cardinality.ts";

export interface CardinalityForecast {
  /** Series with the additional VMs. */
  readonly seriesWithAdditionalVms: number;
  /** Series if every series had an additional attribute with this number of values. */
  readonly seriesWithAdditionalAttribute: number;
  /** Number of additional VMs until the limit is reached. Undefined if the number of VMs has no influence. */
  readonly vmsUntilLimit: number | undefined;
}

export interface ForecastOptions {
  readonly additionalVms: number;
  readonly additionalAttributeValues: number;
  /** Number of VMs that the current series belong to. */
  readonly vms: number;
}

export interface CardinalityForecasts {
  /** The forecast for each metric of the report, by its name. */
  readonly metrics: ReadonlyMap<string, CardinalityForecast>;
  /** Totals. `vmsUntilLimit` is the smallest value of all metrics. */
  readonly total: CardinalityForecast;
}

export function forecastCardinality(report: CardinalityReport, options: ForecastOptions): CardinalityForecasts {
  const metrics = new Map(report.metrics.map((metric) => [metric.name, forecastMetric(metric, options)]));
  const all = [...metrics.values()];
  const limits = all.flatMap(({ vmsUntilLimit }) => (vmsUntilLimit === undefined ? [] : [vmsUntilLimit]));
  return {
    metrics,
    total: {
      seriesWithAdditionalVms: all.reduce((sum, one) => sum + one.seriesWithAdditionalVms, 0),
      seriesWithAdditionalAttribute: all.reduce((sum, one) => sum + one.seriesWithAdditionalAttribute, 0),
      vmsUntilLimit: limits.length === 0 ? undefined : Math.min(...limits),
    },
  };
}

function forecastMetric(metric: MetricCardinality, options: ForecastOptions): CardinalityForecast {
  const { series, limit, perVm } = metric;
  // If there is no VM to measure, assume the minimum of one series per VM.
  const seriesPerVm = perVm ? Math.max(1, options.vms === 0 ? 0 : series / options.vms) : 0;
  return {
    seriesWithAdditionalVms: series + Math.ceil(seriesPerVm * options.additionalVms),
    seriesWithAdditionalAttribute: series * Math.max(1, options.additionalAttributeValues),
    // One series is reserved for the overflow series.
    vmsUntilLimit: perVm ? Math.max(0, Math.floor((limit - 1 - series) / seriesPerVm)) : undefined,
  };
}
