/**
 * What the servers have concluded about a silent node. Pure.
 *
 *   no verdict ── its kernel is silent too ──────────► dead ◄── its kernel falls silent ──┐
 *       │                                               │ its kernel answers again        │
 *       │                                               ▼                                 │
 *       └── its lease ends, and its kernel answers ──► daemon_silent ──── minutes ──► abandoned
 *
 * Every verdict ends when the node registers again. It is a suspicion, and never proves that a guest has ended: a dead
 * node may only be cut off. It can come before the end of the lease (`Node.alive`), or a moment after it.
 */
export const nodeVerdicts = ["dead", "daemon_silent", "abandoned"] as const;
export type NodeVerdict = (typeof nodeVerdicts)[number];

/** verdicts/<node> */
export interface Judgement {
  readonly nodeId: string;
  readonly verdict: NodeVerdict;
  /** Its machine answers again, but its daemon has not registered since. The machine may have rebooted. */
  readonly wasDead?: boolean | undefined;
  /** It has been dead, or without a daemon, for at least this long (`failover-delay.ts`). Default: 0. */
  readonly waitedMs?: number | undefined;
  /** The lease that the node still held. Only the previous release reads it (`rolling-upgrade.ts`). */
  readonly leaseId?: string | undefined;
}

interface NodeStanding {
  readonly alive: boolean;
  readonly verdict?: NodeVerdict | undefined;
  readonly wasDead?: boolean | undefined;
}

/** The node can be given work. */
export function isAnswering(node: NodeStanding | undefined): boolean {
  return node?.alive === true && node.verdict === undefined;
}

/** The cluster relies on nothing that runs on the node. */
export function isGivenUp({ verdict, wasDead = false }: NodeStanding): boolean {
  return verdict === "dead" || verdict === "abandoned" || wasDead;
}
