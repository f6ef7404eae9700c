/** Declares the usage figures of VMs and nodes. `Usage` in the API describes the figures. */
import type { DiskSpace } from "./file-space.ts";

export const usageFigures = [
  "cpu",
  "cpuWait",
  "cpuThrottled",
  "memoryBytes",
  "guestMemoryBytes",
  "load",
  "diskReadBytesPerSecond",
  "diskWriteBytesPerSecond",
  "diskOperationsPerSecond",
  "diskLatencySeconds",
  "networkReceiveBytesPerSecond",
  "networkTransmitBytesPerSecond",
] as const;

export type UsageFigure = (typeof usageFigures)[number];
/** Undefined figures are unknown. */
export type Usage = { readonly [Figure in UsageFigure]?: number | undefined };
export type UsagePoint = Usage & { readonly timeMs: number };

export interface UsageResolution {
  readonly stepMs: number;
  readonly keptMs: number;
}

export const recentUsage: UsageResolution = { stepMs: 10_000, keptMs: 15 * 60_000 };
export const olderUsage: UsageResolution = { stepMs: 60_000, keptMs: 6 * 3_600_000 };
const DAY_MS = 86_400_000;
export const longestUsage: UsageResolution = { stepMs: DAY_MS, keptMs: 366 * DAY_MS };

/** The finest comes first. */
export const chartResolutions: readonly UsageResolution[] = [
  recentUsage,
  olderUsage,
  { stepMs: 10 * 60_000, keptMs: 2 * DAY_MS },
  { stepMs: 3_600_000, keptMs: 31 * DAY_MS },
  longestUsage,
];

export function usageResolutionFor(historyMs: number): UsageResolution {
  return chartResolutions.find(({ keptMs }) => historyMs <= keptMs) ?? longestUsage;
}

export interface ChartSeries {
  /** No other series of the node has it. */
  readonly name: string;
  /** Whose share of the history it uses. Empty: that of the cluster. */
  readonly project: string;
}

export interface ChartPoint {
  readonly timeMs: number;
  /** They are stored by their position, so a new one must be the last. */
  readonly sums: readonly number[];
}

/** Keeps the charts of a node. `src/history/` implements it. */
export interface Charts {
  /** Adds the numbers to those of each step that contains the time. It never blocks or throws. */
  add(series: ChartSeries, point: ChartPoint): void;
  /** Returns the steps of `usageStepTimes` that have numbers. It has none while the history cannot be read. */
  read(name: string, historyMs: number): Promise<readonly ChartPoint[]>;
}

/** When each step of a history begins, oldest first. The last one contains `nowMs`. */
export function usageStepTimes(historyMs: number, nowMs: number): number[] {
  const { stepMs, keptMs } = usageResolutionFor(historyMs);
  const length = Math.ceil(Math.min(historyMs, keptMs) / stepMs);
  const first = Math.floor(nowMs / stepMs) - length + 1;
  return Array.from({ length }, (_, index) => (first + index) * stepMs);
}

export interface VmUsage {
  readonly vmId: string;
  readonly name: string;
  readonly project: string;
  readonly vcpus: number;
  readonly memoryLimitBytes: number;
  readonly usage: UsagePoint;
  readonly fileSystems: readonly (DiskSpace & { readonly mountPoint: string })[];
}

export interface NodeUsage {
  readonly cpus: number;
  readonly memoryLimitBytes: number;
  readonly runningVms: number;
  readonly usage: UsagePoint;
}

/** Undefined if none of the values is known. */
export function sumOfKnown(values: readonly (number | undefined)[]): number | undefined {
  const known = values.filter((value) => value !== undefined);
  return known.length === 0 ? undefined : known.reduce((sum, value) => sum + value);
}
