/** The counts of one service or VM in the last minutes. It takes its memory with the first count. */
import { buildTraffic, durationBoundsMs, trafficFigures, type TrafficPoint } from "#model/network/traffic.ts";
import type { UsageResolution } from "#model/usage.ts";

export const COLUMNS = trafficFigures.length + durationBoundsMs.length + 1;

/** The columns of a step are the figures, and then the buckets of durations. */
export function columnOfDuration(durationMs: number): number {
  let bucket = 0;
  while (durationMs > (durationBoundsMs[bucket] ?? Infinity)) bucket++;
  return trafficFigures.length + bucket;
}

export class TrafficRing {
  readonly #stepMs: number;
  readonly #slots: number;
  /** Each slot knows its step, so neither a pause nor a change of the clock lets old counts pass for new ones. */
  #memory: { readonly stepOfSlot: Int32Array; readonly counts: Float32Array } | undefined;

  /** @param saved the result of `save` */
  constructor({ stepMs, keptMs }: UsageResolution, saved = "") {
    this.#stepMs = stepMs;
    this.#slots = keptMs / stepMs;
    if (saved !== "") Buffer.from(this.#allocate().counts.buffer).write(saved, "base64");
  }

  add(timeMs: number, column: number, amount: number): void {
    const { stepOfSlot, counts } = this.#memory ?? this.#allocate();
    const step = Math.floor(timeMs / this.#stepMs);
    const slot = step % this.#slots;
    const start = slot * COLUMNS;
    if (stepOfSlot[slot] !== step) {
      stepOfSlot[slot] = step;
      counts.fill(0, start, start + COLUMNS);
    }
    counts[start + column] = (counts[start + column] ?? 0) + amount;
  }

  /** Leaves out the steps that have no counts. */
  read(stepTimesMs: readonly number[]): TrafficPoint[] {
    return stepTimesMs.flatMap((timeMs) => {
      const step = timeMs / this.#stepMs;
      const slot = step % this.#slots;
      if (this.#memory?.stepOfSlot[slot] !== step) return [];
      const row = this.#memory.counts.subarray(slot * COLUMNS);
      const traffic = buildTraffic(
        (_figure, index) => row[index] ?? 0,
        (index) => row[trafficFigures.length + index] ?? 0,
      );
      return { ...traffic, timeMs };
    });
  }

  save(): string {
    return this.#memory === undefined ? "" : Buffer.from(this.#memory.counts.buffer).toString("base64");
  }

  #allocate() {
    const buffer = new ArrayBuffer(this.#slots * (1 + COLUMNS) * Float32Array.BYTES_PER_ELEMENT);
    const stepOfSlot = new Int32Array(buffer, 0, this.#slots);
    return (this.#memory = { stepOfSlot, counts: new Float32Array(buffer, stepOfSlot.byteLength) });
  }
}
