/** Declares what nodes count about calls. Counts of several steps, VMs or nodes can be added. Pure. */

/** `route` is the edge. `outside` is a client of a published port, or a host beyond the project's networks. */
export const partyKinds = ["vm", "group", "job", "route", "outside"] as const;

/** One end of a call. The members of a group count as the group, and the runs of a job as the job. */
export interface CallParty {
  readonly kind: (typeof partyKinds)[number];
  /** The name of the object, or of the host outside. It is empty if it is unknown. */
  readonly name: string;
  /** The program of a VM with several. It is empty if it is unknown, and `main` for the first one. */
  readonly program: string;
  /** The version of a group. All other kinds have 0. */
  readonly version: number;
}

/** Who has called whom, and how. */
export interface CallLink {
  readonly caller: CallParty;
  readonly callee: CallParty;
  readonly port: number;
  /** `http`, `grpc`, `fastcgi`, `postgresql`, `mysql` or `redis`. For `tls` and `tcp`, only the waits are known. */
  readonly protocol: string;
}

export interface CallCounts {
  readonly calls: number;
  /** The callee has failed, or the connection has ended. An error of the client, such as HTTP's 404, is no failure. */
  readonly failures: number;
  readonly durationSumMs: number;
  readonly longestMs: number;
  /**
   * The calls in each bucket of `callDurationBoundsMs`. The list may end early. Calls that wait on purpose, such as
   * `BLPOP`, have no duration, here and above.
   */
  readonly durations: readonly number[];
}

export interface CountedCalls extends CallCounts {
  readonly link: CallLink;
  /** The endpoint or the statement, as people read it. It is empty for all those that had no room. */
  readonly operation: string;
}

/** One node has counted these calls, and no other node has. */
export interface CallBatch {
  readonly project: string;
  /** The calls have ended in the 10 s of Unix time that contain this moment. */
  readonly timeMs: number;
  readonly counted: readonly CountedCalls[];
  /** So often, packets or calls of the project were dropped. Nobody knows how many calls that has cost. */
  readonly losses: number;
}

export function seriesIn(batches: readonly CallBatch[]): number {
  return batches.reduce((sum, { counted }) => sum + counted.length, 0);
}

/** `src/history/` implements it. */
export interface CallKeeper {
  /** It never blocks or throws. What does not fit is dropped and counted. */
  add(batch: CallBatch): void;
}

const STEPS_OF_DECADE = [1, 1.25, 1.5, 2, 2.5, 3, 4, 5, 6, 7.5];

/**
 * The upper bounds of the buckets, from 0.01 ms to 750 s. A last bucket has the longer calls. They include the bounds of
 * OpenTelemetry's conventions and of the edge, so those histograms follow exactly. The positions are stored.
 */
export const callDurationBoundsMs: readonly number[] = [-2, -1, 0, 1, 2, 3, 4, 5].flatMap((exponent) =>
  STEPS_OF_DECADE.map((step) => Number(`${step}e${exponent}`)),
);

export function bucketOfCall(durationMs: number): number {
  let [low, high] = [0, callDurationBoundsMs.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (durationMs <= (callDurationBoundsMs[middle] ?? 0)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** A sum that is still growing. */
export interface CallSum {
  calls: number;
  failures: number;
  durationSumMs: number;
  longestMs: number;
  durations: number[];
}

export function noCalls(): CallSum {
  return { calls: 0, failures: 0, durationSumMs: 0, longestMs: 0, durations: [] };
}

/** Changes and returns `sum`. */
export function addCalls<Sum extends CallSum>(sum: Sum, { durations, ...part }: CallCounts): Sum {
  sum.calls += part.calls;
  sum.failures += part.failures;
  sum.durationSumMs += part.durationSumMs;
  sum.longestMs = Math.max(sum.longestMs, part.longestMs);
  for (let index = 0; index < durations.length; index++) {
    sum.durations[index] = (sum.durations[index] ?? 0) + (durations[index] ?? 0);
  }
  return sum;
}

/** Interpolates within a bucket, but never beyond the longest call. Undefined: no call had a duration. */
export function callQuantileMs({ durations, longestMs }: CallCounts, quantile: number): number | undefined {
  const total = durations.reduce((sum, count) => sum + count, 0);
  // The rank of a real call makes the p99 of a few calls that of the slowest one.
  let rank = Math.max(1, Math.ceil(quantile * total));
  for (const [index, count] of durations.entries()) {
    if (rank <= count) {
      const upperMs = Math.min(callDurationBoundsMs[index] ?? Infinity, longestMs);
      const lowerMs = Math.min(callDurationBoundsMs[index - 1] ?? 0, upperMs);
      return lowerMs + (upperMs - lowerMs) * (rank / count);
    }
    rank -= count;
  }
  return undefined;
}
