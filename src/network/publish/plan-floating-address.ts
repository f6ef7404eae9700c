/**
 * Decides whether this node has a floating address. The nodes exchange no messages about it: like any host that tests an
 * address (RFC 5227), each asks with ARP who has it. So the decision needs no quorum, no daemon and no open port. Pure.
 */
export interface FloatingObservation {
  readonly isHolding: boolean;
  /** Its link is up, its proxy runs, and the proxy reaches a VM. */
  readonly canServe: boolean;
  /** The cluster's last verdict about this node. */
  readonly isHealthy: boolean;
  /** Another machine that answers for the address. */
  readonly rival:
    | {
        /** It is a node that is being drained, or that the cluster has lost. */
        readonly isUnhealthyNode: boolean;
        readonly hasLowerMacAddress: boolean;
      }
    | undefined;
  /** The number of rounds in a row in which both this node and this rival had the address. */
  readonly earlierConflicts: number;
}

/** `claim`: have the address, and announce it. */
export type FloatingStep = "claim" | "keep" | "release";

/** A rival that does not give way by then is not one of our nodes. */
const MAXIMUM_CONFLICTS = 3;

export function planFloatingAddress({
  isHolding,
  canServe,
  isHealthy,
  rival,
  earlierConflicts,
}: FloatingObservation): FloatingStep {
  if (!canServe) return "release";
  // A node that is being drained keeps the address until its successor has it, so clients always find one.
  if (rival === undefined) return isHolding ? "keep" : "claim";
  if (isHealthy && rival.isUnhealthyNode) return "claim";
  if (!isHolding || !isHealthy) return "release";
  return rival.hasLowerMacAddress || earlierConflicts >= MAXIMUM_CONFLICTS ? "release" : "claim";
}
