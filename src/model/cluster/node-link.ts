/** Connections between nodes, and which clocks are wrong. Pure. */

/** A node measures these values when it calls another. */
export interface NodeLink {
  readonly nodeId: string;
  readonly roundTripMs: number;
  /** Positive if the other node's clock is ahead. Accurate to half the round trip. */
  readonly clockOffsetMs: number;
}

/** Certificates, tokens and times of events still work with a smaller difference. */
export const WRONG_CLOCK_MS = 1_000;

/** The part of an offset that slow calls cannot explain. So a busy node does not seem to have a wrong clock. */
export function provenOffsetMs({ clockOffsetMs, roundTripMs }: Omit<NodeLink, "nodeId">): number {
  const uncertaintyMs = roundTripMs / 2;
  return Math.abs(clockOffsetMs) <= uncertaintyMs ? 0 : clockOffsetMs - Math.sign(clockOffsetMs) * uncertaintyMs;
}

/**
 * Returns how far each clock is at least ahead of the cluster's, which is the median. So if this node's clock is wrong,
 * the others are not blamed. Of two clocks, nobody can tell which is wrong: this node's counts as right.
 */
export function compareClocks(ownNodeId: string, links: readonly NodeLink[]): ReadonlyMap<string, number> {
  const own = { nodeId: ownNodeId, clockOffsetMs: 0, roundTripMs: 0 };
  const sorted = [own, ...links].toSorted((left, right) => left.clockOffsetMs - right.clockOffsetMs);
  const middle = sorted.slice(Math.ceil(sorted.length / 2) - 1, Math.floor(sorted.length / 2) + 1);
  const [median = own] = middle.toSorted((left, right) => Math.abs(left.clockOffsetMs) - Math.abs(right.clockOffsetMs));
  return new Map(
    sorted.map(({ nodeId, clockOffsetMs, roundTripMs }) => [
      nodeId,
      provenOffsetMs({
        clockOffsetMs: clockOffsetMs - median.clockOffsetMs,
        roundTripMs: roundTripMs + median.roundTripMs,
      }),
    ]),
  );
}
