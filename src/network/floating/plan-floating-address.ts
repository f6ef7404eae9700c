/**
 * Decides whether this node has a floating address. Like any host that tests an address (RFC 5227), each node asks with
 * ARP who has it. So the decision needs no quorum, no daemon and no open port. Pure.
 *
 * A lease in the store would end without a quorum. VRRP needs a free number on the LAN and a hole in the firewall, and
 * a frozen keepalived keeps its address.
 */
import { hash } from "node:crypto";
import type { FloatingPeer, HolderSettings } from "./holder-protocol.ts";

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
const MAXIMUM_CONFLICTS = 4;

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
  // One answer proves no conflict: a node has the address for a moment while it opens a UDP port at it.
  return earlierConflicts >= (rival.hasLowerMacAddress ? 1 : MAXIMUM_CONFLICTS) ? "release" : "claim";
}

export function isHealthyNode({ nodeId, peers }: Pick<HolderSettings, "nodeId" | "peers">): boolean {
  return peers.some(({ id, isHealthy }) => id === nodeId && isHealthy);
}

/** The order in which nodes take an address. Healthy nodes come first, in another order for each address. */
export function lineFor(address: string, peers: readonly FloatingPeer[]): readonly FloatingPeer[] {
  const keyed = peers.map((peer) => ({
    peer,
    key: `${peer.isHealthy ? 0 : 1}${hash("sha256", `${address} ${peer.id}`)}`,
  }));
  return keyed.toSorted((one, other) => (one.key < other.key ? -1 : 1)).map(({ peer }) => peer);
}

/** The place of a node in the line for an address, from 0. */
export function rankOf(address: string, nodeId: string, peers: readonly FloatingPeer[]): number {
  const rank = lineFor(address, peers).findIndex(({ id }) => id === nodeId);
  return rank < 0 ? peers.length : rank;
}
