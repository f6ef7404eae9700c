/**
 * Says how long the cluster waits for a silent node before a VM starts elsewhere, or a member is replaced. Pure.
 *
 *   verdict ──────────── the delay of the VM, or else that of the cluster ────────────► failover
 *      └── the node registers again: nothing moves
 *
 * A delay only holds the leader back, and no lease depends on it. So it can be changed or removed at any moment, and no
 * node has to know it. The price is that a guest which is cut off is frozen just as soon, and waits.
 *
 * The judges measure the wait on their monotonic clocks, and store it whenever it has reached a delay. So the state of a
 * VM follows from the store alone, and a new judge can make a failover late, but never early.
 */
import type { VmIntent } from "../vm/vm.ts";
import { LEASE_TTL_MS } from "./lease-timing.ts";
import type { Node } from "./node.ts";

/** The daemon of a machine that answers again has at least this long to register, and to thaw its guests. */
export const RETURN_GRACE_MS = LEASE_TTL_MS;

export type AwaitedNode = Pick<Node, "failoverDelayMs" | "waitedMs" | "wasDead" | "removed">;

export function failoverDelayMsOf(node: AwaitedNode, { spec }: Pick<VmIntent, "spec">): number {
  return Math.max(spec.failoverDelayMs || (node.failoverDelayMs ?? 0), node.wasDead === true ? RETURN_GRACE_MS : 0);
}

/** Nobody waits for a node that an operator has removed. */
export function isFailoverDelayed(node: AwaitedNode, intent: Pick<VmIntent, "spec">): boolean {
  return !node.removed && (node.waitedMs ?? 0) < failoverDelayMsOf(node, intent);
}
