/**
 * What the servers have concluded about a silent node. Pure.
 *
 *   no verdict ── its kernel is silent too ──► dead ◄── its kernel falls silent ──┐
 *       └── its lease ends, and its kernel answers ──► daemon_silent ── minutes ──► abandoned
 *
 * A verdict lasts until the node registers again. It is a suspicion, and never proves that a guest has ended: a dead
 * node may only be cut off. It can come before the end of the lease (`Node.alive`), or a moment after it.
 */
export const nodeVerdicts = ["dead", "daemon_silent", "abandoned"] as const;
export type NodeVerdict = (typeof nodeVerdicts)[number];

/** verdicts/<node> */
export interface Judgement {
  readonly nodeId: string;
  readonly verdict: NodeVerdict;
  /** The lease that the node still held. Only the previous release reads it (`rolling-upgrade.ts`). */
  readonly leaseId?: string | undefined;
}

interface NodeStanding {
  readonly alive: boolean;
  readonly verdict?: NodeVerdict | undefined;
}

/** The node can be given work. */
export function isAnswering(node: NodeStanding | undefined): boolean {
  return node?.alive === true && node.verdict === undefined;
}

/** The cluster no longer waits for the node. Guests that are safe to replace start elsewhere. */
export function isGivenUp({ verdict }: NodeStanding): boolean {
  return verdict === "dead" || verdict === "abandoned";
}
