/**
 * A request that the edge has not sampled has no `traceparent`, so the edge and the application each begin a trace for
 * it. This joins the two halves afterwards, by their VM, their method, their status and their times. Pure.
 *
 * A header for every request would need no guessing. But SDKs follow its flag, so it would either turn off the
 * application's own sampling, or overrule it. Requests that are alike and overlap can be swapped here, which changes
 * little, because the edge knows neither the path nor the client of such a request.
 */

export interface RequestHalf {
  readonly traceId: string;
  readonly project: string;
  readonly vmId: string;
  readonly isOfEdge: boolean;
  /** Unix time in ms, by the clock of the node. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  /** Empty if it is unknown. */
  readonly method: string;
  /** The status of the application's whole answer. Empty if it is unknown, or if the edge did not get that answer. */
  readonly status: string;
}

export interface RequestPair {
  readonly edge: RequestHalf;
  readonly application: RequestHalf;
}

/** The clocks of two nodes may differ, and the proxy may wait for a connection. */
export const PAIRING_WINDOW_MS = 2000;
/** A node returns at most so many halves of each side for one request. */
export const MAXIMUM_NEAR_HALVES = 32;
/** An application may end its span a little after the edge has got the last byte. */
const LATE_END_MS = 250;

/** Each half is in at most one pair, and the most similar ones get each other. Halves may be given twice. */
export function pairHalves(halves: readonly RequestHalf[]): RequestPair[] {
  const distinct = new Map(halves.map((half) => [half.vmId + half.traceId, half]));
  const candidates = [...Map.groupBy(distinct.values(), ({ vmId }) => vmId).values()].flatMap(candidatesOf);
  const taken = new Set<RequestHalf>();
  const pairs: RequestPair[] = [];
  for (const { edge, application } of candidates.sort((one, other) => one.distanceMs - other.distanceMs)) {
    if (taken.has(edge) || taken.has(application)) continue;
    taken.add(edge).add(application);
    pairs.push({ edge, application });
  }
  return pairs;
}

function candidatesOf(ofVm: readonly RequestHalf[]): (RequestPair & { readonly distanceMs: number })[] {
  const applications = ofVm.filter(({ isOfEdge }) => !isOfEdge);
  return ofVm
    .filter(({ isOfEdge }) => isOfEdge)
    .flatMap((edge) =>
      applications
        .filter((application) => mayBeSame(edge, application))
        .map((application) => ({ edge, application, distanceMs: distanceOf(edge, application) }))
        .sort((one, other) => one.distanceMs - other.distanceMs)
        .slice(0, MAXIMUM_NEAR_HALVES),
    );
}

function mayBeSame(edge: RequestHalf, application: RequestHalf): boolean {
  const agree = (one: string, other: string): boolean => one === "" || other === "" || one === other;
  // An application goes on with a request that the edge has given up.
  const fitsInside = edge.status === "" || lengthOf(application) <= lengthOf(edge) + LATE_END_MS;
  return (
    Math.abs(edge.startTimeMs - application.startTimeMs) <= PAIRING_WINDOW_MS &&
    fitsInside &&
    agree(edge.method, application.method) &&
    agree(edge.status, application.status)
  );
}

function distanceOf(edge: RequestHalf, application: RequestHalf): number {
  const ofLengths = edge.status === "" ? 0 : Math.abs(lengthOf(edge) - lengthOf(application));
  return Math.abs(edge.startTimeMs - application.startTimeMs) + ofLengths;
}

function lengthOf({ startTimeMs, endTimeMs }: RequestHalf): number {
  return endTimeMs - startTimeMs;
}
