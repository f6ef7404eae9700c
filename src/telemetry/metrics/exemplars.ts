/**
 * Selects the measurements that are stored with a link to their span.
 *
 *   record ─(once a second and bucket)─► offer ─┬─ the span is exported ─► kept
 *                                               └─ else waiting ─(its trace is promoted)─► kept
 *
 * Recording only compares two integers, without reading the clock or AsyncLocalStorage. For a minute, ordinary
 * exemplars do not replace those of promoted traces (with errors or slow calls). Readers of the series first call
 * `confirm`, because a trace is often promoted only after the measurement.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { ExemplarFilter } from "../telemetry-options.ts";
import type { Exemplar } from "./snapshot.ts";

/** Access to spans. */
export interface ExemplarSource {
  readonly filter: ExemplarFilter;
  /** The active span. */
  readonly active: () => TraceContext | undefined;
  /** Returns whether the trace is exported even though it was not sampled. */
  readonly isPromoted: (traceId: string) => boolean;
}

export const EPOCH_MS = 1_000;
const HELD_EPOCHS = 60;
const WAITING_EPOCHS = 60;
/** Series with unconfirmed measurements. The oldest are dropped first. */
const MAXIMUM_WAITING = 2_000;

/** One object of the engine, shared by all series. */
export class ExemplarKeeper {
  /**
   * Increases by one every second. Series compare it with the value of their last exemplar. 0: exemplars are disabled.
   */
  epoch = 0;
  readonly now: () => number;
  readonly onKept: () => void;
  readonly #waiting = new Set<SeriesExemplars>();
  source: ExemplarSource = { filter: "always_off", active: () => undefined, isPromoted: () => false };

  constructor(now: () => number, onKept: () => void) {
    this.now = now;
    this.onKept = onKept;
  }

  start(source: ExemplarSource): void {
    if (source.filter === "always_off") return;
    this.source = source;
    this.epoch++;
  }

  /** Keeps measurements whose trace was promoted since, and drops those that are too old. */
  confirm(): void {
    for (const series of this.#waiting) {
      if (!series.confirm()) this.#waiting.delete(series);
    }
  }

  addWaiting(series: SeriesExemplars): void {
    if (this.#waiting.size >= MAXIMUM_WAITING && !this.#waiting.has(series)) {
      const oldest = this.#waiting.values().next().value;
      if (oldest !== undefined) this.#waiting.delete(oldest);
    }
    this.#waiting.add(series);
  }
}

interface Waiting {
  readonly exemplar: Exemplar;
  readonly sinceEpoch: number;
}

/** The exemplars of one series: one per bucket, or one for a counter. */
export class SeriesExemplars {
  readonly kept: (Exemplar | undefined)[] = [];
  readonly #keeper: ExemplarKeeper;
  readonly #waiting: (Waiting | undefined)[] = [];
  /** Until this time, ordinary exemplars cannot replace this one. */
  readonly #heldUntil: (number | undefined)[] = [];

  constructor(keeper: ExemplarKeeper) {
    this.#keeper = keeper;
  }

  offer(place: number, value: number, context: TraceContext): void {
    const keeper = this.#keeper;
    const exemplar = { value, timeMs: keeper.now(), traceId: context.traceId, spanId: context.spanId };
    if (keeper.source.isPromoted(context.traceId)) {
      this.#keepPromoted(place, exemplar);
    } else if (context.sampled || keeper.source.filter === "always_on") {
      if ((this.#heldUntil[place] ?? 0) <= keeper.epoch) this.#keep(place, exemplar);
    } else {
      this.#settle(place);
      this.#waiting[place] = { exemplar, sinceEpoch: keeper.epoch };
      keeper.addWaiting(this);
    }
  }

  /** Stores an exemplar of a promoted trace, unless the current one is from the same second. */
  offerPromoted(place: number, value: number, context: TraceContext): void {
    if (this.#heldUntil[place] === this.#keeper.epoch + HELD_EPOCHS) return;
    if (this.#keeper.source.isPromoted(context.traceId)) this.offer(place, value, context);
  }

  /** Returns whether unconfirmed measurements remain. */
  confirm(): boolean {
    let waits = false;
    for (let place = 0; place < this.#waiting.length; place++) waits = this.#settle(place) || waits;
    return waits;
  }

  #settle(place: number): boolean {
    const waiting = this.#waiting[place];
    if (waiting === undefined) return false;
    if (this.#keeper.source.isPromoted(waiting.exemplar.traceId)) this.#keepPromoted(place, waiting.exemplar);
    else if (waiting.sinceEpoch + WAITING_EPOCHS > this.#keeper.epoch) return true;
    this.#waiting[place] = undefined;
    return false;
  }

  #keepPromoted(place: number, exemplar: Exemplar): void {
    this.#heldUntil[place] = this.#keeper.epoch + HELD_EPOCHS;
    this.#keep(place, exemplar);
  }

  #keep(place: number, exemplar: Exemplar): void {
    // An unconfirmed exemplar may be older than the current one.
    if ((this.kept[place]?.timeMs ?? 0) > exemplar.timeMs) return;
    this.kept[place] = exemplar;
    this.#keeper.onKept();
  }
}
