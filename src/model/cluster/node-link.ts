/** Connections between nodes, and which clocks are wrong. Pure. */

/** What one node measures when it calls another. */
export interface NodeLink {
  readonly nodeId: string;
  readonly roundTripMs: number;
  /** Positive if the other node's clock is ahead. Accurate to half the round trip. */
  readonly clockOffsetMs: number;
}

/** Certificates, tokens and times of events still work with a smaller difference. */
export const WRONG_CLOCK_MS = 1_000;

/**
 * How far each clock is ahead of the cluster's, which is the median. So if this node's clock is wrong, the others are
 * not blamed. Of two clocks, nobody can tell which is wrong: this node's counts as right.
 */
export function compareClocks(ownNodeId: string, links: readonly NodeLink[]): ReadonlyMap<string, number> {
  const offsets = new Map([[ownNodeId, 0], ...links.map((link) => [link.nodeId, link.clockOffsetMs] as const)]);
  const sorted = [...offsets.values()].toSorted((left, right) => left - right);
  const middle = [Math.ceil(sorted.length / 2) - 1, Math.floor(sorted.length / 2)].map((index) => sorted[index] ?? 0);
  const [median = 0] = middle.toSorted((left, right) => Math.abs(left) - Math.abs(right));
  return new Map([...offsets].map(([nodeId, offsetMs]) => [nodeId, offsetMs - median]));
}
