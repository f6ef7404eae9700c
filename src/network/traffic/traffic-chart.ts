/** Collects the counts of one service until they go to its chart, because a request must cost no more than an addition. */
import { buildTraffic, trafficFigures, type TrafficPoint } from "#model/network/traffic.ts";
import { type Charts, type ChartSeries, recentUsage } from "#model/usage.ts";
import { COLUMNS } from "./traffic-ring.ts";

export class TrafficChart {
  readonly #charts: Charts | undefined;
  readonly #series: ChartSeries;
  readonly #steps = new Map<number, number[]>();

  constructor(charts: Charts | undefined, { id, project }: { readonly id: string; readonly project: string }) {
    this.#charts = charts;
    this.#series = { name: `service ${id}`, project };
  }

  add(timeMs: number, column: number, amount: number): void {
    const sums = this.#steps.getOrInsertComputed(Math.floor(timeMs / recentUsage.stepMs), noCounts);
    sums[column] = (sums[column] ?? 0) + amount;
  }

  flush(): void {
    for (const [step, sums] of this.#steps)
      this.#charts?.add(this.#series, { timeMs: step * recentUsage.stepMs, sums });
    this.#steps.clear();
  }

  /** Leaves out the steps that have no counts. */
  async read(historyMs: number): Promise<TrafficPoint[]> {
    this.flush();
    const points = (await this.#charts?.read(this.#series.name, historyMs)) ?? [];
    return points.map(({ timeMs, sums }) => {
      const at = (column: number): number => sums[column] ?? 0;
      return {
        ...buildTraffic(
          (_figure, index) => at(index),
          (index) => at(trafficFigures.length + index),
        ),
        timeMs,
      };
    });
  }
}

function noCounts(): number[] {
  return Array.from({ length: COLUMNS }, () => 0);
}

const SPREAD = { stepMs: 1000, maximumParts: 2000 };

/** Divides a count evenly over a period, in whole numbers. As one step's traffic, it would look like a spike. */
export function spread(
  amount: number,
  startMs: number,
  endMs: number,
): { readonly timeMs: number; readonly part: number }[] {
  const lengthMs = Math.max(0, endMs - startMs);
  const length = Math.min(Math.ceil(lengthMs / SPREAD.stepMs), SPREAD.maximumParts) || 1;
  const until = (index: number): number => Math.floor((amount * index) / length);
  const parts = Array.from({ length }, (_, index) => ({
    timeMs: endMs - (lengthMs * (length - 1 - index)) / length,
    part: until(index + 1) - until(index),
  }));
  return parts.filter(({ part }) => part > 0);
}
