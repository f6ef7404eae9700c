/**
 * Our metrics engine: bound cells that can be removed, a limit on the series of each metric, and groups that are
 * collected in the background.
 *
 * Domain code records through the port (`Metrics`). The page and the OTLP exporter read through `MetricsSource`
 * (snapshot.ts). The engine has no I/O and never throws into a caller; it counts what it cannot record. Time is a
 * parameter.
 *
 *   bind ─► series (a cell) ─► remove ─► reported once to every reader, then forgotten
 *   observeGroup ─► collect, every interval ─► series that were not observed end
 */
import { AsyncLocalStorage } from "node:async_hooks";
import {
  telemetryExemplars,
  telemetryMeasurementsDropped,
  telemetrySeriesCount,
  telemetrySeriesLimit,
  telemetrySeriesOverflows,
  telemetryTombstonesDropped,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import type { AttributesOf, CellsByInstrument, MetricDescriptor, Metrics, ObservableGroupOptions } from "../port.ts";
import { type CardinalityReport, reportCardinality } from "./cardinality.ts";
import { createEndedLog } from "./ended-log.ts";
import { EPOCH_MS, ExemplarKeeper, type ExemplarSource } from "./exemplars.ts";
import { Family, type FamilyContext } from "./family.ts";
import { inertCell } from "./inert-metrics.ts";
import { ObservableGroup } from "./observable-group.ts";
import { dropReasons, type SeriesByInstrument, type UpDownCounterSeries } from "./series.ts";
import type { MetricFamily, MetricsSource } from "./snapshot.ts";

export interface MetricsEngineOptions {
  readonly clock: Clock;
  /** Maximum number of series per metric. Default: the descriptor's limit, otherwise 2,000. */
  readonly seriesLimit?: number | undefined;
  /** Limits for single metrics, by name. */
  readonly seriesLimits?: Readonly<Record<string, number>> | undefined;
  /** If true, histograms also record exponential buckets. Default true. */
  readonly exponentialHistograms?: boolean | undefined;
  /** Maximum number of ended series to remember for readers. Default 250,000. */
  readonly maximumEnded?: number;
  /** Called if the collection of a group failed or timed out. */
  readonly onCollectionError?: (group: string, error: unknown) => void;
}

export interface MetricsEngine extends Metrics, MetricsSource {
  /** Starts to store exemplars. Call it at most once. */
  keepExemplars(source: ExemplarSource): void;
  /** Current number of series of each metric. */
  cardinality(): CardinalityReport;
  /** Stops all groups. Cells keep their values for a last export. */
  stop(): void;
}

const DEFAULT_SERIES_LIMIT = 2_000;
const DEFAULT_MAXIMUM_ENDED = 250_000;
/** These metrics would count themselves. */
const uncounted = new Set<string>([telemetrySeriesCount.name, telemetrySeriesLimit.name]);
/** One series per metric. A global limit must not hide which metrics reach it. */
const accounts = new Set<string>([...uncounted, telemetrySeriesOverflows.name]);

/** Holds the series of all metrics, and the metrics about them. */
function createFamilies(options: MetricsEngineOptions) {
  const { clock } = options;
  const byName = new Map<string, Family>();
  const counts = new Map<Family, UpDownCounterSeries>();
  let sorted: Family[] | undefined;
  let sequence = 0;

  const ended = createEndedLog({
    maximum: options.maximumEnded ?? DEFAULT_MAXIMUM_ENDED,
    sequence: () => sequence,
    onDropped: (count) => droppedEnds.add(count),
  });

  const keeper = new ExemplarKeeper(
    () => clock.now(),
    // Does not use `add`, because the counter of exemplars has no exemplars itself.
    () => cell(telemetryExemplars, {}).value++,
  );

  const context: FamilyContext = {
    keeper,
    exponentialHistograms: options.exponentialHistograms ?? true,
    nowMs: () => clock.now(),
    nextSequence: () => ++sequence,
    onAdded: (family) => counts.get(family)?.add(1),
    onRemoved(family, series) {
      counts.get(family)?.add(-1);
      ended.push(family, series);
    },
    onOverflow(family) {
      const { name } = family.descriptor;
      // The counter of overflows must not count its own overflow.
      if (name !== telemetrySeriesOverflows.name)
        cell(telemetrySeriesOverflows, { "blixard.telemetry.metric": name }).add(1);
    },
    onDropped: (reason) => dropped.get(reason)?.add(1),
  };

  // These counters begin at 0, so that a backend shows their first increase.
  const droppedEnds = cell(telemetryTombstonesDropped, {});
  const dropped = new Map(
    dropReasons.map((reason) => [
      reason,
      cell(telemetryMeasurementsDropped, { "blixard.telemetry.drop_reason": reason }),
    ]),
  );

  function familyOf(descriptor: MetricDescriptor): Family {
    const present = byName.get(descriptor.name);
    if (present !== undefined) return present;
    const { name } = descriptor;
    const limitOfAll = accounts.has(name) ? undefined : options.seriesLimit;
    const limit = options.seriesLimits?.[name] ?? limitOfAll ?? descriptor.seriesLimit ?? DEFAULT_SERIES_LIMIT;
    const family = new Family(descriptor, limit, context);
    byName.set(name, family);
    sorted = undefined;
    if (!uncounted.has(name)) {
      const attributes = { "blixard.telemetry.metric": name };
      counts.set(family, cell(telemetrySeriesCount, attributes));
      cell(telemetrySeriesLimit, attributes).add(limit);
    }
    return family;
  }

  function cell<D extends MetricDescriptor>(
    descriptor: D,
    attributes: AttributesOf<D>,
  ): SeriesByInstrument[D["instrument"]] {
    // The family's instrument determines the class of its series, which TypeScript cannot express.
    return familyOf(descriptor).ensure(attributes) as SeriesByInstrument[D["instrument"]];
  }

  function withSeries(): readonly MetricFamily[] {
    sorted ??= [...byName.values()].toSorted((left, right) => (left.descriptor.name < right.descriptor.name ? -1 : 1));
    return sorted.filter((family) => family.series.length > 0);
  }

  return { familyOf, cell, withSeries, all: () => byName.values(), context, keeper, ended };
}

export function createMetricsEngine(options: MetricsEngineOptions): MetricsEngine {
  const { clock } = options;
  const beginMs = clock.monotonicMs();
  const { familyOf, cell, withSeries, all, context, keeper, ended } = createFamilies(options);
  const groups = new Set<ObservableGroup>();
  const stopped = new AbortController();
  /** Collections must not belong to the span that started them. */
  const outside = AsyncLocalStorage.snapshot();

  async function countEpochs(): Promise<void> {
    while (await pause(clock, EPOCH_MS, stopped.signal)) keeper.epoch++;
  }

  function observeGroup(groupOptions: ObservableGroupOptions): Disposable {
    const group = new ObservableGroup(groupOptions, {
      uptimeMs: () => clock.monotonicMs() - beginMs,
      nowMs: context.nowMs,
      familyOf,
      countDropped: context.onDropped,
      clock,
      bind: cell,
      onError: options.onCollectionError ?? (() => {}),
    });
    groups.add(group);
    outside(() => group.start());
    return {
      [Symbol.dispose]() {
        groups.delete(group);
        group.dispose();
      },
    };
  }

  function families(): readonly MetricFamily[] {
    keeper.confirm();
    for (const group of groups) group.refresh();
    return withSeries();
  }

  return {
    bind(descriptor, attributes) {
      const family = familyOf(descriptor);
      if (family.descriptor.instrument !== descriptor.instrument) {
        context.onDropped("type");
        return inertCell;
      }
      const bound: CellsByInstrument[keyof CellsByInstrument] =
        descriptor.instrument === "stateset" ? family.ensureStateset(attributes) : family.ensure(attributes);
      return bound as CellsByInstrument[(typeof descriptor)["instrument"]];
    },
    observeGroup,
    keepExemplars(source) {
      keeper.start(source);
      if (keeper.epoch > 0) countEpochs().catch((error: unknown) => options.onCollectionError?.("exemplars", error));
    },
    cardinality: () => reportCardinality(all()),
    families,
    createReader: () => ended.createReader(families),
    stop() {
      stopped.abort();
      for (const group of groups) group.stop();
    },
  };
}
