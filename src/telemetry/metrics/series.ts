/**
 * A series is also the cell on which domain code records, so that a bound counter needs only one addition. All classes
 * have their fields in the same order.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { CounterCell, GaugeCell, HistogramCell, InfoCell, UpDownCounterCell } from "../port.ts";
import { type ExemplarKeeper, SeriesExemplars } from "./exemplars.ts";
import { ExponentialHistogram, type ExponentialIndex } from "./exponential-histogram.ts";
import type {
  Exemplar,
  ExponentialBuckets,
  HistogramSeries,
  InheritedTotal,
  NumberSeries,
  SeriesAttribute,
} from "./snapshot.ts";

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

abstract class NumberSeriesBase implements NumberSeries {
  readonly kind = "number";
  value: number;
  readonly key: string;
  readonly attributes: readonly SeriesAttribute[];
  startTimeMs: number;
  readonly sequence: number;
  inherited: InheritedTotal | undefined = undefined;
  removed = false;
  /** Index in the family's list. Only the family changes it. */
  position = 0;
  /** The observable group that sets this series, and the last collection that did. See observable-group.ts. */
  group: object | undefined = undefined;
  collection = 0;
  encodedAttributes: string | undefined = undefined;
  prefix: string | undefined = undefined;
  protected readonly owner: SeriesOwner;

  constructor(fields: SeriesFields, value: number) {
    this.value = value;
    this.key = fields.key;
    this.attributes = fields.attributes;
    this.startTimeMs = fields.startTimeMs;
    this.sequence = fields.sequence;
    this.owner = fields.owner;
  }

  get exemplar(): Exemplar | undefined {
    return undefined;
  }
}

export class CounterSeries extends NumberSeriesBase implements CounterCell {
  readonly #keeper: ExemplarKeeper;
  #exemplars: SeriesExemplars | undefined = undefined;
  #lookedEpoch = 0;

  constructor(fields: SeriesFields, keeper: ExemplarKeeper) {
    super(fields, 0);
    this.#keeper = keeper;
  }

  override get exemplar(): Exemplar | undefined {
    return this.#exemplars?.kept[0];
  }

  add(value: number, exemplar?: TraceContext): void {
    if (value >= 0 && value < Infinity) this.value += value;
    else return this.owner.countDropped(value < 0 ? "negative" : "not_finite");
    if (this.#lookedEpoch !== this.#keeper.epoch) this.#look(value, exemplar ?? this.#keeper.active());
    else if (exemplar !== undefined) this.#exemplars?.offerPromoted(0, value, exemplar);
  }

  inherit(value: number): void {
    this.value += value;
    this.inherited = { value: (this.inherited?.value ?? 0) + value, timeMs: this.#keeper.now() };
  }

  remove(): void {
    this.owner.remove(this);
  }

  #look(value: number, context: TraceContext | undefined): void {
    this.#lookedEpoch = this.#keeper.epoch;
    if (context === undefined) return;
    this.#exemplars ??= new SeriesExemplars(this.#keeper);
    this.#exemplars.offer(0, value, context);
  }
}

export class UpDownCounterSeries extends NumberSeriesBase implements UpDownCounterCell {
  constructor(fields: SeriesFields) {
    super(fields, 0);
  }

  add(value: number): void {
    if (Number.isFinite(value)) this.value += value;
    else this.owner.countDropped("not_finite");
  }

  remove(): void {
    this.owner.remove(this);
  }
}

export class GaugeSeries extends NumberSeriesBase implements GaugeCell {
  constructor(fields: SeriesFields) {
    super(fields, Number.NaN);
  }

  set(value: number): void {
    if (Number.isNaN(value)) this.owner.countDropped("not_finite");
    else this.value = value;
  }

  remove(): void {
    this.owner.remove(this);
  }
}

export class InfoSeries extends NumberSeriesBase implements InfoCell {
  constructor(fields: SeriesFields) {
    super(fields, 1);
  }

  remove(): void {
    this.owner.remove(this);
  }
}

/** Options of all histogram series of an engine. */
export interface BucketTools {
  readonly keeper: ExemplarKeeper;
  /** Absent: no exponential buckets. */
  readonly exponentialIndex: ExponentialIndex | undefined;
}

/** Shared by all series of one histogram. */
export interface BucketLayout {
  readonly bounds: Float64Array;
  /** Start of the search for a bucket; see `searchStarts`. */
  readonly starts: Uint8Array;
  readonly tools: BucketTools;
}

export class BucketSeries implements HistogramSeries, HistogramCell {
  readonly kind = "histogram";
  bounds: Float64Array;
  bucketCounts: Float64Array;
  sum = 0;
  count = 0;
  readonly key: string;
  readonly attributes: readonly SeriesAttribute[];
  startTimeMs: number;
  readonly sequence: number;
  removed = false;
  position = 0;
  group: object | undefined = undefined;
  collection = 0;
  encodedAttributes: string | undefined = undefined;
  prefix: string | undefined = undefined;
  readonly #owner: SeriesOwner;
  readonly #tools: BucketTools;
  readonly #starts: Uint8Array;
  #exponential: ExponentialHistogram | undefined = undefined;
  #exemplars: SeriesExemplars | undefined = undefined;
  #lookedEpoch = 0;
  /** One bit for each bucket that was checked in this epoch. Buckets with a distance of 32 share a bit. */
  #looked = 0;

  constructor(fields: SeriesFields, { bounds, starts, tools }: BucketLayout) {
    this.bounds = bounds;
    this.#starts = starts;
    this.bucketCounts = new Float64Array(bounds.length + 1);
    this.key = fields.key;
    this.attributes = fields.attributes;
    this.startTimeMs = fields.startTimeMs;
    this.sequence = fields.sequence;
    this.#owner = fields.owner;
    this.#tools = tools;
  }

  get exemplars(): readonly (Exemplar | undefined)[] {
    return this.#exemplars?.kept ?? none;
  }

  get exponential(): ExponentialBuckets | undefined {
    return this.#exponential;
  }

  record(value: number, exemplar?: TraceContext): void {
    if (!(value >= 0 && value < Infinity)) {
      this.#owner.countDropped(value < 0 ? "negative" : "not_finite");
      return;
    }
    const { bounds, bucketCounts } = this;
    const exponential = this.#exponential;
    let bucket =
      exponential === undefined ? this.#beginExponential(value) : (this.#starts[exponential.record(value)] ?? 0);
    // There are few bounds, so a linear search is faster than a binary one.
    while (bucket < bounds.length && value > (bounds[bucket] ?? 0)) bucket++;
    bucketCounts[bucket] = (bucketCounts[bucket] ?? 0) + 1;
    this.sum += value;
    this.count++;
    if (this.#lookedEpoch !== this.#tools.keeper.epoch || (this.#looked & (1 << bucket)) === 0) {
      this.#look(bucket, value, exemplar);
    } else if (exemplar !== undefined) {
      this.#exemplars?.offerPromoted(bucket, value, exemplar);
    }
  }

  remove(): void {
    this.#owner.remove(this);
  }

  /** Created on first use, because it needs 1.3 KB. */
  #beginExponential(value: number): number {
    const { exponentialIndex } = this.#tools;
    if (exponentialIndex === undefined) return 0;
    this.#exponential = new ExponentialHistogram(exponentialIndex);
    return this.#starts[this.#exponential.record(value)] ?? 0;
  }

  #look(bucket: number, value: number, exemplar: TraceContext | undefined): void {
    const { keeper } = this.#tools;
    if (keeper.epoch === 0) {
      this.#looked = -1;
      return;
    }
    if (this.#lookedEpoch !== keeper.epoch) this.#looked = 0;
    this.#lookedEpoch = keeper.epoch;
    this.#looked |= 1 << bucket;
    const context = exemplar ?? keeper.active();
    if (context === undefined) return;
    this.#exemplars ??= new SeriesExemplars(keeper);
    this.#exemplars.offer(bucket, value, context);
  }
}
