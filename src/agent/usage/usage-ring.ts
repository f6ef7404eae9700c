/** The last hours of the figures of one VM or node, in 23 KiB that never grow. */
import {
  olderUsage,
  recentUsage,
  sumOfKnown,
  type Usage,
  usageFigures,
  type UsagePoint,
  type UsageResolution,
  usageResolutionFor,
  usageStepTimes,
} from "#model/usage.ts";

/** After a longer time without a reading, the steps in between stay gaps. */
const MAXIMUM_INTERVAL_MS = 30_000;
const BYTES_PER_NUMBER = 4;

export class UsageRing {
  readonly #recent = new Steps(recentUsage);
  readonly #older = new Steps(olderUsage);

  /** Readings do not come exactly once in each step, so one fills all steps since the reading before it. */
  add(point: UsagePoint, intervalMs: number): void {
    const { stepMs } = recentUsage;
    const sinceMs = point.timeMs - Math.min(intervalMs, MAXIMUM_INTERVAL_MS);
    const last = Math.floor(point.timeMs / stepMs);
    for (let step = Math.min(last, Math.floor(sinceMs / stepMs) + 1); step <= last; step++) {
      this.#recent.set(step * stepMs, point);
      this.#summarize(step * stepMs);
    }
  }

  /** Returns the oldest point first, and leaves out steps that have no figures. */
  read(historyMs: number, nowMs: number): UsagePoint[] {
    const steps = usageResolutionFor(historyMs) === recentUsage ? this.#recent : this.#older;
    return usageStepTimes(historyMs, nowMs).flatMap((timeMs) => steps.get(timeMs) ?? []);
  }

  toBytes(): Buffer {
    return Buffer.concat([this.#recent.bytes, this.#older.bytes]);
  }

  /** Undefined: the bytes are not those of a ring. */
  static fromBytes(bytes: Uint8Array): UsageRing | undefined {
    const ring = new UsageRing();
    const recent = ring.#recent.bytes;
    const older = ring.#older.bytes;
    if (bytes.length !== recent.length + older.length) return undefined;
    recent.set(bytes.subarray(0, recent.length));
    older.set(bytes.subarray(recent.length));
    return ring;
  }

  #summarize(timeMs: number): void {
    const startMs = timeMs - (timeMs % olderUsage.stepMs);
    const times = usageStepTimes(olderUsage.stepMs, startMs + olderUsage.stepMs - 1);
    const points = times.flatMap((each) => this.#recent.get(each) ?? []);
    const means = usageFigures.map((figure) => {
      const values = points.flatMap((point) => point[figure] ?? []);
      return [figure, (sumOfKnown(values) ?? Number.NaN) / values.length] as const;
    });
    this.#older.set(startMs, Object.fromEntries(means));
  }
}

/** Each slot knows its step, so neither a pause nor a change of the clock lets old figures pass for new ones. */
class Steps {
  /** The memory of both arrays. */
  readonly bytes: Uint8Array;
  readonly #stepMs: number;
  readonly #stepOfSlot: Int32Array;
  /** NaN: unknown. */
  readonly #values: Float32Array;

  constructor({ stepMs, keptMs }: UsageResolution) {
    this.#stepMs = stepMs;
    const slots = keptMs / stepMs;
    this.bytes = new Uint8Array(slots * (1 + usageFigures.length) * BYTES_PER_NUMBER);
    this.#stepOfSlot = new Int32Array(this.bytes.buffer, 0, slots).fill(-1);
    this.#values = new Float32Array(this.bytes.buffer, slots * BYTES_PER_NUMBER);
  }

  set(timeMs: number, usage: Usage): void {
    const step = timeMs / this.#stepMs;
    const slot = step % this.#stepOfSlot.length;
    if (slot < 0) return;
    this.#stepOfSlot[slot] = step;
    this.#values.set(
      usageFigures.map((figure) => usage[figure] ?? Number.NaN),
      slot * usageFigures.length,
    );
  }

  get(timeMs: number): UsagePoint | undefined {
    const step = timeMs / this.#stepMs;
    const slot = step % this.#stepOfSlot.length;
    if (this.#stepOfSlot[slot] !== step) return undefined;
    const figures = usageFigures
      .map((figure, index) => [figure, this.#values[slot * usageFigures.length + index]] as const)
      .filter(([, value]) => !Number.isNaN(value));
    return { ...Object.fromEntries(figures), timeMs };
  }
}
