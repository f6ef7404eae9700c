/** Declares what the edge counts for services and their VMs. `Traffic` in the API describes the figures. Pure. */

/** A request with one of these results counts against its VM. */
export const memberFailures = ["failed", "timeout", "unreachable", "broken"] as const;
/** The results of requests for which a VM was chosen. */
export const memberResults = ["answered", ...memberFailures, "abandoned"] as const;
export const serviceResults = ["refused", "unserved"] as const;
export const failureResults = [...memberFailures, "unserved"] as const;
export const requestResults = [...memberResults, ...serviceResults] as const;
export type RequestResult = (typeof requestResults)[number];

export const trafficFigures = [...requestResults, "retries", "connections", "receivedBytes", "sentBytes"] as const;
export type TrafficFigure = (typeof trafficFigures)[number];

/** The upper bounds of the buckets of durations. A last bucket has the longer ones. */
export const durationBoundsMs = [
  1, 2, 5, 10, 25, 50, 75, 100, 250, 500, 750, 1000, 2500, 5000, 7500, 10_000, 30_000, 60_000,
] as const;

/** The figures of VMs, and those of `service get`, cover this time. */
export const RECENT_TRAFFIC_MS = 5 * 60_000;

/** It has only counts, so those of several steps, VMs or nodes can be added. */
export type Traffic = Readonly<Record<TrafficFigure, number>> & { readonly durations: readonly number[] };
export type TrafficPoint = Traffic & { readonly timeMs: number };

export interface MemberTraffic {
  readonly vmName: string;
  readonly recent: Traffic;
  readonly inProgress: number;
}

/** One node has counted this for a service. */
export interface ServiceTraffic {
  /** Steps without traffic are left out. */
  readonly points: readonly TrafficPoint[];
  readonly recent: Traffic;
  readonly members: readonly MemberTraffic[];
}

/** The message of the same name describes it. */
export interface RecentRequests {
  readonly serviceId: string;
  readonly requests: number[];
  readonly failures: number[];
  readonly failedTraceId: string;
  readonly failedVmId: string;
}

export function buildTraffic(
  figureOf: (figure: TrafficFigure, index: number) => number,
  bucketOf: (index: number) => number,
): Traffic {
  const figures = Object.fromEntries(trafficFigures.map((figure, index) => [figure, figureOf(figure, index)]));
  const durations = Array.from({ length: durationBoundsMs.length + 1 }, (_, index) => bucketOf(index));
  return { ...(figures as Record<TrafficFigure, number>), durations };
}

export function sumTraffic(parts: readonly (Traffic | undefined)[]): Traffic {
  return buildTraffic(
    (figure) => parts.reduce((sum, part) => sum + (part?.[figure] ?? 0), 0),
    (index) => parts.reduce((sum, part) => sum + (part?.durations[index] ?? 0), 0),
  );
}

export function countOf(traffic: Traffic | undefined, figures: readonly TrafficFigure[]): number {
  return figures.reduce((sum, figure) => sum + (traffic?.[figure] ?? 0), 0);
}

/** Interpolates within a bucket, as Prometheus does. Undefined: there was no request. */
export function durationQuantileMs({ durations }: Pick<Traffic, "durations">, quantile: number): number | undefined {
  let rank = quantile * durations.reduce((sum, count) => sum + count, 0);
  for (const [index, count] of durations.entries()) {
    const lower = durationBoundsMs[index - 1] ?? 0;
    if (count > 0 && rank <= count) return lower + ((durationBoundsMs[index] ?? lower) - lower) * (rank / count);
    rank -= count;
  }
  return undefined;
}
