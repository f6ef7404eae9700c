/** Reads the rings in which version 0.1.0 saved its charts: the step of each slot, and then the numbers of each slot. Pure. */
import { type ChartPoint, olderUsage, recentUsage, type UsageResolution } from "./usage.ts";

const NUMBER_BYTES = 4;

/** It has no points if the bytes are too few. */
export function readRing(
  bytes: Uint8Array,
  { stepMs, keptMs }: UsageResolution,
  columns: number,
): { readonly points: readonly ChartPoint[]; readonly rest: Uint8Array } {
  const slots = keptMs / stepMs;
  const length = slots * (1 + columns) * NUMBER_BYTES;
  if (bytes.length < length) return { points: [], rest: new Uint8Array() };
  const { buffer } = new Uint8Array(bytes.subarray(0, length));
  const numbers = new Float32Array(buffer, slots * NUMBER_BYTES);
  const points = Array.from(new Int32Array(buffer, 0, slots), (step, slot) => ({
    timeMs: step * stepMs,
    sums: [...numbers.subarray(slot * columns, (slot + 1) * columns)],
  }));
  return { points: points.filter(({ timeMs }) => timeMs > 0), rest: bytes.subarray(length) };
}

/** Both rings have the last minutes. Returns each time once, with the number of short steps that its point stands for. */
export function joinRings(
  recent: readonly ChartPoint[],
  older: readonly ChartPoint[],
): (ChartPoint & { readonly steps: number })[] {
  // A slot keeps its step until its turn comes again, so only the last round is whole.
  const wholeSinceMs = Math.max(0, ...recent.map(({ timeMs }) => timeMs + recentUsage.stepMs - recentUsage.keptMs));
  const borderMs = recent.length === 0 ? Infinity : Math.ceil(wholeSinceMs / olderUsage.stepMs) * olderUsage.stepMs;
  return [
    ...older
      .filter(({ timeMs }) => timeMs < borderMs)
      .map((point) => ({ ...point, steps: olderUsage.stepMs / recentUsage.stepMs })),
    ...recent.filter(({ timeMs }) => timeMs >= borderMs).map((point) => ({ ...point, steps: 1 })),
  ];
}
