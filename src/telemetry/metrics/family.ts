/**
 * All series of one metric: finds the series for a set of attributes, enforces the metric's limit, and reports new and
 * removed series to the engine.
 */
import { plainValue } from "../plain-value.ts";
import type { Attributes, MetricDescriptor, StatesetCell } from "../port.ts";
import type { ExemplarKeeper } from "./exemplars.ts";
import { inertCell } from "./inert-metrics.ts";
import {
  type AnySeries,
  BucketSeries,
  CounterSeries,
  type DropReason,
  GaugeSeries,
  InfoSeries,
  type SeriesFields,
  type SeriesOwner,
  UpDownCounterSeries,
} from "./series.ts";
import type { MetricFamily, SeriesAttribute } from "./snapshot.ts";

/** Services of the engine for its families. */
export interface FamilyContext {
  readonly nowMs: () => number;
  readonly nextSequence: () => number;
  readonly onAdded: (family: Family) => void;
  readonly onRemoved: (family: Family, series: AnySeries) => void;
  /** A series exceeded the limit and was merged into the overflow series. */
  readonly onOverflow: (family: Family) => void;
  readonly onDropped: (reason: DropReason) => void;
  readonly keeper: ExemplarKeeper;
  readonly exponentialHistograms: boolean;
}

const OVERFLOW_KEY = "overflow";
const overflowAttributes: readonly SeriesAttribute[] = [["otel.metric.overflow", true]];

/** Returns whether this series collects the measurements beyond its metric's limit of series. */
export function isOverflow(series: { readonly key: string }): boolean {
  return series.key === OVERFLOW_KEY;
}

export class Family implements MetricFamily, SeriesOwner {
  readonly descriptor: MetricDescriptor;
  readonly series: AnySeries[] = [];
  readonly limit: number;
  overflows = 0;
  readonly #context: FamilyContext;
  readonly #keys: readonly string[];
  readonly #byKey = new Map<string, AnySeries>();

  constructor(descriptor: MetricDescriptor, limit: number, context: FamilyContext) {
    this.descriptor = descriptor;
    this.limit = limit;
    this.#context = context;
    this.#keys = Object.keys(descriptor.attributes);
  }

  /**
   * Returns the series with these attributes and creates it if necessary. Above the limit, returns the overflow series.
   * @param startTimeMs of a new series. Default now
   */
  ensure(attributes: Attributes, startTimeMs?: number): AnySeries {
    const key = identityOf(this.#keys, attributes);
    return this.#byKey.get(key) ?? this.#addWithinLimit(key, attributesOf(this.#keys, attributes), startTimeMs);
  }

  /** All states of a state set, or none if the limit does not allow all of them. */
  ensureStateset(attributes: Attributes): StatesetCell {
    const stateKey = this.descriptor.name;
    const states = this.descriptor.attributes[stateKey]?.values ?? [];
    const identities = states.map((state) => ({ ...attributes, [stateKey]: state }));
    const missing = identities.filter((identity) => !this.#byKey.has(identityOf(this.#keys, identity)));
    if (this.#named + missing.length >= this.limit) {
      this.#countOverflow();
      return inertCell;
    }
    const series = identities.map((identity) => this.ensure(identity)).filter((one) => one instanceof GaugeSeries);
    return {
      set: (state) => {
        if (!states.includes(state)) return this.countDropped("type");
        for (const [index, one] of series.entries()) one.set(states[index] === state ? 1 : 0);
      },
      remove() {
        for (const one of series) one.remove();
      },
    };
  }

  /** The live series with the same identity as `series`, which may have ended. */
  successorOf(series: { readonly key: string }): AnySeries | undefined {
    return this.#byKey.get(series.key);
  }

  remove(series: AnySeries): void {
    // The overflow series is shared, so a single user must not end it.
    if (!isOverflow(series)) this.end(series);
  }

  /** Ends a series, including the overflow series. */
  end(series: AnySeries): void {
    if (series.removed) return;
    series.removed = true;
    this.#byKey.delete(series.key);
    const last = this.series.pop();
    if (last !== undefined && last !== series) {
      this.series[series.position] = last;
      last.position = series.position;
    }
    this.#context.onRemoved(this, series);
  }

  countDropped(reason: DropReason): void {
    this.#context.onDropped(reason);
  }

  /** The number of series without the overflow series. */
  get #named(): number {
    return this.#byKey.size - (this.#byKey.has(OVERFLOW_KEY) ? 1 : 0);
  }

  #addWithinLimit(key: string, attributes: readonly SeriesAttribute[], startTimeMs = this.#context.nowMs()): AnySeries {
    // One series is reserved for the overflow series.
    if (this.#named < this.limit - 1) return this.#add(key, attributes, startTimeMs);
    this.#countOverflow();
    return this.#byKey.get(OVERFLOW_KEY) ?? this.#add(OVERFLOW_KEY, overflowAttributes, startTimeMs);
  }

  #countOverflow(): void {
    this.overflows++;
    this.#context.onOverflow(this);
  }

  #add(key: string, attributes: readonly SeriesAttribute[], startTimeMs: number): AnySeries {
    const series = this.#create({
      owner: this,
      key,
      attributes,
      startTimeMs,
      sequence: this.#context.nextSequence(),
    });
    series.position = this.series.length;
    this.series.push(series);
    this.#byKey.set(key, series);
    this.#context.onAdded(this);
    return series;
  }

  #create(fields: SeriesFields): AnySeries {
    const { instrument, buckets = [] } = this.descriptor;
    switch (instrument) {
      case "counter":
        return new CounterSeries(fields, this.#context.keeper);
      case "updowncounter":
        return new UpDownCounterSeries(fields);
      case "gauge":
      case "stateset":
        return new GaugeSeries(fields);
      case "info":
        return new InfoSeries(fields);
      case "histogram":
        return new BucketSeries(fields, this.#context.keeper, buckets, this.#context.exponentialHistograms);
    }
  }
}

/** Serializes the attributes in the descriptor's order. Values of different types or lengths give different keys. */
function identityOf(keys: readonly string[], attributes: Attributes): string {
  let identity = "";
  for (const key of keys) {
    const value = attributes[key];
    if (typeof value === "string") identity += `s${value.length}:${value}`;
    else identity += value === undefined ? "u" : `${typeof value === "number" ? "n" : "b"}${value};`;
  }
  return identity;
}

function attributesOf(keys: readonly string[], attributes: Attributes): SeriesAttribute[] {
  const present: SeriesAttribute[] = [];
  for (const key of keys) {
    const value: unknown = attributes[key];
    if (value !== undefined && value !== null) present.push([key, plainValue(value)]);
  }
  return present;
}
