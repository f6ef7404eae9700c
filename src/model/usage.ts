/** Declares the usage figures of VMs and nodes. `Usage` in the API describes the figures. */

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

export function usageResolutionFor(historyMs: number): UsageResolution {
  return historyMs <= recentUsage.keptMs ? recentUsage : olderUsage;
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
  readonly fileSystems: readonly {
    readonly mountPoint: string;
    readonly sizeBytes: number;
    readonly usedBytes: number;
    readonly freeBytes: number;
  }[];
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
