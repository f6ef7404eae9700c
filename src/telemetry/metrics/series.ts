/** A series is also the cell on which domain code records, so that a bound counter needs only one addition. */
import type { TraceContext } from "#base/trace-context.ts";
import type { CounterCell, GaugeCell, HistogramCell, UpDownCounterCell } from "../port.ts";
import { type ExemplarKeeper, SeriesExemplars } from "./exemplars.ts";
import { ExponentialHistogram } from "./exponential-histogram.ts";
import type { Exemplar, HistogramSeries, InheritedTotal, NumberSeries, SeriesAttribute } from "./snapshot.ts";

export const dropReasons = ["negative", "not_finite", "type"] as const;
export type DropReason = (typeof dropReasons)[number];

/** The part of the family that its series use. */
export interface SeriesOwner {
  remove(series: AnySeries): void;
  countDropped(reason: DropReason): void;
}

export type AnySeries = CounterSeries | UpDownCounterSeries | GaugeSeries | BucketSeries | InfoSeries;

export interface SeriesByInstrument {
  counter: CounterSeries;
  updowncounter: UpDownCounterSeries;
  gauge: GaugeSeries;
  histogram: BucketSeries;
  info: InfoSeries;
  /** One of its states. */
  stateset: GaugeSeries;
}

export interface SeriesFields {
  readonly owner: SeriesOwner;
  /** Identity within the family. */
  readonly key: string;
  readonly attributes: readonly SeriesAttribute[];
  readonly startTimeMs: number;
  /** Number of the series, ascending within the engine. */
  readonly sequence: number;
}

const none: readonly never[] = Object.freeze([]);

abstract class SeriesBase {
  readonly key: string;
  readonly attributes: readonly SeriesAttribute[];
  startTimeMs: number;
  readonly sequence: number;
  removed = false;
  /** Index in the family's list. Only the family changes it. */
  position = 0;
  /** The observable group that sets this series, and the last collection that did. See observable-group.ts. */
  group: object | undefined = undefined;
  collection = 0;
  encodedAttributes: string | undefined = undefined;
  prefix: string | undefined = undefined;
  readonly owner: SeriesOwner;

  constructor(fields: SeriesFields) {
    this.key = fields.key;
    this.attributes = fields.attributes;
    this.startTimeMs = fields.startTimeMs;
    this.sequence = fields.sequence;
    this.owner = fields.owner;
  }

  remove(this: AnySeries): void {
    this.owner.remove(this);
  }
}

export class CounterSeries extends SeriesBase implements NumberSeries, CounterCell {
  readonly kind = "number";
  value = 0;
  inherited: InheritedTotal | undefined = undefined;
  readonly #keeper: ExemplarKeeper;
  #exemplars: SeriesExemplars | undefined = undefined;
  #lookedEpoch = 0;

  constructor(fields: SeriesFields, keeper: ExemplarKeeper) {
    super(fields);
    this.#keeper = keeper;
  }

  get exemplar(): Exemplar | undefined {
    return this.#exemplars?.kept[0];
  }

  add(value: number, exemplar?: TraceContext): void {
    if (value >= 0 && value < Infinity) this.value += value;
    else return this.owner.countDropped(value < 0 ? "negative" : "not_finite");
    if (this.#lookedEpoch !== this.#keeper.epoch) this.#look(value, exemplar ?? this.#keeper.source.active());
    else if (exemplar !== undefined) this.#exemplars?.offerPromoted(0, value, exemplar);
  }

  inherit(value: number): void {
    this.value += value;
    this.inherited = { value: (this.inherited?.value ?? 0) + value, timeMs: this.#keeper.now() };
  }

  #look(value: number, context: TraceContext | undefined): void {
    this.#lookedEpoch = this.#keeper.epoch;
    if (context === undefined) return;
    this.#exemplars ??= new SeriesExemplars(this.#keeper);
    this.#exemplars.offer(0, value, context);
  }
}

export class UpDownCounterSeries extends SeriesBase implements NumberSeries, UpDownCounterCell {
  readonly kind = "number";
  value = 0;

  add(value: number): void {
    if (Number.isFinite(value)) this.value += value;
    else this.owner.countDropped("not_finite");
  }
}

export class GaugeSeries extends SeriesBase implements NumberSeries, GaugeCell {
  readonly kind = "number";
  value = Number.NaN;

  set(value: number): void {
    if (Number.isNaN(value)) this.owner.countDropped("not_finite");
    else this.value = value;
  }
}

export class InfoSeries extends SeriesBase implements NumberSeries {
  readonly kind = "number";
  value = 1;
}

export class BucketSeries extends SeriesBase implements HistogramSeries, HistogramCell {
  readonly kind = "histogram";
  bounds: readonly number[];
  bucketCounts: number[];
  sum = 0;
  count = 0;
  /** It is created on first use, because it needs 1.3 KB. */
  exponential: ExponentialHistogram | undefined = undefined;
  readonly #isExponential: boolean;
  readonly #keeper: ExemplarKeeper;
  #exemplars: SeriesExemplars | undefined = undefined;
  #lookedEpoch = 0;
  /** One bit for each bucket that was checked in this epoch. Buckets with a distance of 32 share a bit. */
  #looked = 0;
  /** The same for the buckets whose check found a span. Where few measurements have one, the first rarely does. */
  #offered = 0;

  constructor(fields: SeriesFields, keeper: ExemplarKeeper, bounds: readonly number[], isExponential: boolean) {
    super(fields);
    this.bounds = bounds;
    this.bucketCounts = Array.from({ length: bounds.length + 1 }, () => 0);
    this.#isExponential = isExponential;
    this.#keeper = keeper;
  }

  get exemplars(): readonly (Exemplar | undefined)[] {
    return this.#exemplars?.kept ?? none;
  }

  record(value: number, exemplar?: TraceContext): void {
    if (!(value >= 0 && value < Infinity)) {
      this.owner.countDropped(value < 0 ? "negative" : "not_finite");
      return;
    }
    const { bounds, bucketCounts } = this;
    if (this.#isExponential) (this.exponential ??= new ExponentialHistogram()).record(value);
    let bucket = 0;
    // There are few bounds, so a linear search is faster than a binary one.
    while (bucket < bounds.length && value > (bounds[bucket] ?? 0)) bucket++;
    bucketCounts[bucket] = (bucketCounts[bucket] ?? 0) + 1;
    this.sum += value;
    this.count++;
    if (this.#lookedEpoch !== this.#keeper.epoch || (this.#looked & (1 << bucket)) === 0) {
      this.#look(bucket, value, exemplar);
    } else if (exemplar !== undefined) {
      if ((this.#offered & (1 << bucket)) === 0) this.#look(bucket, value, exemplar);
      else this.#exemplars?.offerPromoted(bucket, value, exemplar);
    }
  }

  #look(bucket: number, value: number, exemplar: TraceContext | undefined): void {
    const keeper = this.#keeper;
    if (keeper.epoch === 0) {
      this.#looked = -1;
      return;
    }
    if (this.#lookedEpoch !== keeper.epoch) this.#looked = this.#offered = 0;
    this.#lookedEpoch = keeper.epoch;
    this.#looked |= 1 << bucket;
    const context = exemplar ?? keeper.source.active();
    if (context === undefined) return;
    this.#offered |= 1 << bucket;
    this.#exemplars ??= new SeriesExemplars(keeper);
    this.#exemplars.offer(bucket, value, context);
  }
}
