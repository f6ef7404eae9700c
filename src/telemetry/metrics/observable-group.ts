/**
 * A group of metrics that is collected in the background, never during a scrape.
 *
 *   waiting ──interval──► collecting ──done──► waiting     unobserved series end
 *                             │ deadline
 *                             ▼
 *                         abandoned ──settled at last──► waiting
 *
 * If a collection fails or times out, the last values stay, and their age shows it. At most one collection runs at a
 * time, so hanging ones cannot accumulate. Series of removed objects end before the next read, without waiting for the
 * next collection.
 */
import { telemetryCollectionAge, telemetryCollectionDuration } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { atMost, pause, unlessAborted } from "#base/waiting.ts";
import type { Attributes, AttributesOf, MetricDescriptor, ObservableGroupOptions, Observer } from "../port.ts";
import { errorTypeOf } from "../error-attributes.ts";
import { type Family, isOverflow } from "./family.ts";
import {
  createOverflowSums,
  type ObservationContext,
  type OverflowSums,
  setObservedHistogram,
  setObservedValue,
} from "./observed-values.ts";
import type { AnySeries, GaugeSeries, SeriesByInstrument } from "./series.ts";

export interface ObservableGroupContext extends ObservationContext {
  readonly familyOf: (descriptor: MetricDescriptor) => Family;
  readonly clock: Clock;
  readonly bind: <D extends MetricDescriptor>(
    descriptor: D,
    attributes: AttributesOf<D>,
  ) => SeriesByInstrument[D["instrument"]];
  readonly onError: (group: string, error: unknown) => void;
}

/** Both fields are absent after a success. */
interface Outcome {
  readonly errorType?: string;
  readonly error?: unknown;
}

export class ObservableGroup {
  readonly #options: ObservableGroupOptions;
  readonly #context: ObservableGroupContext;
  readonly #overflow: OverflowSums;
  readonly #age: GaugeSeries;
  readonly #stopped = new AbortController();
  #freshSinceMs: number;
  #collection = 0;
  #failuresInRow = 0;
  /** A group that fails every second is reported once. */
  #reportedErrorType: string | undefined;

  constructor(options: ObservableGroupOptions, context: ObservableGroupContext) {
    this.#options = options;
    this.#overflow = createOverflowSums(context);
    this.#context = context;
    this.#age = context.bind(telemetryCollectionAge, { "blixard.telemetry.group": options.name });
    this.#freshSinceMs = context.clock.monotonicMs();
  }

  start(): void {
    this.#run().catch((error: unknown) => this.#context.onError(this.#options.name, error));
  }

  /** Stops collecting and aborts a running collection. The series stay. */
  stop(): void {
    this.#stopped.abort(new Error("the metrics engine has stopped"));
  }

  /** Stops collecting and ends the series of the group. */
  dispose(): void {
    this.stop();
    this.#endSeries(() => true);
    this.#age.remove();
  }

  /** Updates the age and ends series of removed objects. Called before series are read. */
  refresh(): void {
    this.#age.set((this.#context.clock.monotonicMs() - this.#freshSinceMs) / 1000);
    const { subjects } = this.#options;
    if (subjects === undefined) return;
    try {
      const present = subjects.present();
      this.#endSeries(({ attributes }) => {
        const subject = attributes.find(([key]) => key === subjects.attribute)?.[1];
        return subject !== undefined && !present.has(subject);
      });
    } catch (error) {
      // The series stay, and other groups are not affected.
      this.#context.onError(this.#options.name, error);
    }
  }

  async #run(): Promise<void> {
    const { clock } = this.#context;
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      const startedMs = clock.monotonicMs();
      await this.#collect(startedMs);
      await pause(clock, this.#options.intervalMs - (clock.monotonicMs() - startedMs), signal);
    }
  }

  async #collect(startedMs: number): Promise<void> {
    const collection = ++this.#collection;
    const abort = new AbortController();
    const signal = AbortSignal.any([abort.signal, this.#stopped.signal]);
    const collected = this.#ask(signal);
    const { clock } = this.#context;
    const inTime = atMost(clock, this.#options.timeoutMs, collected);
    const late = new Error(`collecting ${this.#options.name} took longer than ${this.#options.timeoutMs} ms`);
    const outcome = await unlessAborted(inTime, this.#stopped.signal).catch(() => undefined);
    if (this.#stopped.signal.aborted) return;
    this.#record(outcome ?? { errorType: "timeout", error: late }, clock.monotonicMs() - startedMs);
    if (this.#failuresInRow === 0) {
      this.#endSeries((series) => series.collection !== collection);
      this.#freshSinceMs = startedMs;
    }
    abort.abort(late);
    if (outcome === undefined) await unlessAborted(collected, this.#stopped.signal).catch(() => undefined);
  }

  async #ask(signal: AbortSignal): Promise<Outcome> {
    try {
      this.#overflow.begin();
      await this.#options.collect(this.#createObserver(signal), signal);
      if (!signal.aborted) this.#overflow.end();
      return {};
    } catch (error) {
      return { errorType: errorTypeOf(error), error };
    }
  }

  #record({ errorType, error }: Outcome, durationMs: number): void {
    const { name } = this.#options;
    this.#context
      .bind(telemetryCollectionDuration, { "blixard.telemetry.group": name, "error.type": errorType })
      .record(Math.max(0, durationMs) / 1000);
    this.#failuresInRow = errorType === undefined ? 0 : this.#failuresInRow + 1;
    if (errorType !== undefined && this.#failuresInRow <= (this.#options.toleratedFailures ?? 0)) return;
    const isNews = errorType !== this.#reportedErrorType;
    this.#reportedErrorType = errorType;
    if (isNews && errorType !== undefined) this.#context.onError(name, error);
  }

  /** The observer ignores values after its collection has ended. */
  #createObserver(ended: AbortSignal): Observer {
    const context = this.#context;
    const names = new Set(this.#options.metrics.map(({ name }) => name));
    const seriesOf = (descriptor: MetricDescriptor, attributes: Attributes, startTimeMs?: number) => {
      if (ended.aborted) return undefined;
      if (!names.has(descriptor.name)) {
        context.countDropped("type");
        return undefined;
      }
      const series = context.familyOf(descriptor).ensure(attributes, startTimeMs);
      series.group = this;
      series.collection = this.#collection;
      return series;
    };
    return {
      observe: (descriptor, value, attributes, startTimeMs) => {
        const series = seriesOf(descriptor, attributes, startTimeMs);
        if (series === undefined) return;
        if (isOverflow(series)) this.#overflow.add(series, value);
        else setObservedValue(series, value, context, startTimeMs);
      },
      observeHistogram(descriptor, value, attributes) {
        const series = seriesOf(descriptor, attributes);
        if (series !== undefined) setObservedHistogram(series, value, context);
      },
    };
  }

  #endSeries(isOver: (series: AnySeries) => boolean): void {
    for (const family of this.#options.metrics.map(this.#context.familyOf)) {
      for (const series of family.series.slice()) {
        if (series.group === this && isOver(series)) family.end(series);
      }
    }
  }
}
