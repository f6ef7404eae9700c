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
import type { AttributesOf, AttributeValue, MetricDescriptor, SeriesSubjects } from "../port.ts";
import { errorTypeOf } from "../error-attributes.ts";
import type { Family } from "./family.ts";
import type { AnySeries, GaugeSeries, SeriesByInstrument } from "./series.ts";

/** Content of a group; see observed-metrics.ts. */
export interface CollectionTask {
  readonly name: string;
  readonly intervalMs: number;
  /** Maximum time of a collection. After that, the last values stay and their age grows. */
  readonly timeoutMs: number;
  readonly toleratedFailures: number;
  readonly collect: (collection: Collection, signal: AbortSignal) => Promise<void>;
  /** Series that end if a collection did not report them. */
  readonly families: () => Iterable<Family>;
  readonly subjects?: SeriesSubjects | undefined;
}

/** One collection of a group. */
export interface Collection {
  /** Values can no longer be set. */
  readonly isOver: boolean;
  /** Marks the series as reported. */
  observe(series: AnySeries): void;
}

export interface ObservableGroupContext {
  readonly clock: Clock;
  readonly bind: <D extends MetricDescriptor>(
    descriptor: D,
    attributes: AttributesOf<D>,
  ) => SeriesByInstrument[D["instrument"]];
  readonly onError: (group: string, error: unknown) => void;
}

type Outcome =
  | { readonly kind: "done" }
  | { readonly kind: "failed"; readonly error: unknown }
  | { readonly kind: "timeout" };

export class ObservableGroup {
  readonly #task: CollectionTask;
  readonly #context: ObservableGroupContext;
  readonly #age: GaugeSeries;
  readonly #stopped = new AbortController();
  #freshSinceMs: number;
  #collection = 0;
  #failuresInRow = 0;
  /** A group that fails every second is reported once. */
  #reportedErrorType: string | undefined;

  constructor(task: CollectionTask, context: ObservableGroupContext) {
    this.#task = task;
    this.#context = context;
    this.#age = context.bind(telemetryCollectionAge, { "blixard.telemetry.group": task.name });
    this.#freshSinceMs = context.clock.monotonicMs();
  }

  start(): void {
    this.#run().catch((error: unknown) => this.#context.onError(this.#task.name, error));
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
    const { subjects } = this.#task;
    if (subjects === undefined) return;
    const present = this.#presentOf(subjects);
    if (present === undefined) return;
    this.#endSeries(({ attributes }) => {
      const subject = attributes.find(([key]) => key === subjects.attribute)?.[1];
      return subject !== undefined && !present.has(subject);
    });
  }

  /** Undefined if this fails: the series then stay, and other groups are not affected. */
  #presentOf(subjects: SeriesSubjects): ReadonlySet<AttributeValue> | undefined {
    try {
      return subjects.present();
    } catch (error) {
      this.#context.onError(this.#task.name, error);
      return undefined;
    }
  }

  async #run(): Promise<void> {
    const { clock } = this.#context;
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      const startedMs = clock.monotonicMs();
      await this.#collect(startedMs);
      await pause(clock, this.#task.intervalMs - (clock.monotonicMs() - startedMs), signal);
    }
  }

  async #collect(startedMs: number): Promise<void> {
    const collection = ++this.#collection;
    const abort = new AbortController();
    const signal = AbortSignal.any([abort.signal, this.#stopped.signal]);
    const collected = this.#ask(this.#begin(collection, signal), signal);
    const { clock } = this.#context;
    const inTime = atMost(clock, this.#task.timeoutMs, collected);
    const outcome = (await unlessAborted(inTime, this.#stopped.signal).catch(() => undefined)) ?? { kind: "timeout" };
    if (this.#stopped.signal.aborted) return;
    this.#record(outcome, clock.monotonicMs() - startedMs);
    if (outcome.kind === "done") {
      this.#endSeries((series) => series.collection !== collection);
      this.#freshSinceMs = startedMs;
    }
    abort.abort(new Error(`collecting ${this.#task.name} took longer than ${this.#task.timeoutMs} ms`));
    if (outcome.kind === "timeout") await unlessAborted(collected, this.#stopped.signal).catch(() => undefined);
  }

  async #ask(collection: Collection, signal: AbortSignal): Promise<Outcome> {
    try {
      await this.#task.collect(collection, signal);
      return { kind: "done" };
    } catch (error) {
      return { kind: "failed", error };
    }
  }

  #record(outcome: Outcome, durationMs: number): void {
    const { name } = this.#task;
    const errorType =
      outcome.kind === "done" ? undefined : outcome.kind === "timeout" ? "timeout" : errorTypeOf(outcome.error);
    this.#context
      .bind(telemetryCollectionDuration, { "blixard.telemetry.group": name, "error.type": errorType })
      .record(Math.max(0, durationMs) / 1000);
    this.#failuresInRow = outcome.kind === "done" ? 0 : this.#failuresInRow + 1;
    if (outcome.kind !== "done" && this.#failuresInRow <= this.#task.toleratedFailures) return;
    const isNews = errorType !== this.#reportedErrorType;
    this.#reportedErrorType = errorType;
    if (!isNews || outcome.kind === "done") return;
    const error =
      outcome.kind === "failed"
        ? outcome.error
        : new Error(`collecting ${name} took longer than ${this.#task.timeoutMs} ms`);
    this.#context.onError(name, error);
  }

  /** Ignores values after the collection has ended. */
  #begin(collection: number, signal: AbortSignal): Collection {
    return {
      get isOver() {
        return signal.aborted;
      },
      observe: (series) => {
        series.group = this;
        series.collection = collection;
      },
    };
  }

  #endSeries(isOver: (series: AnySeries) => boolean): void {
    for (const family of this.#task.families()) {
      for (const series of family.series.slice()) {
        if (series.group === this && isOver(series)) family.end(series);
      }
    }
  }
}
