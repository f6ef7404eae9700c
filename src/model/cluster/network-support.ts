/**
 * Decides which nodes can have a private network. Pure.
 *
 * A node without WireGuard gets no VMs of an encrypted network. If encryption followed the nodes, one new node would
 * turn it off for all, and nobody would notice. wireguard-go is much slower than the kernel, but a slow network can be
 * noticed.
 */
import { offersOwnNetworks } from "../network/publication.ts";
import type { Node, NodeRegistration } from "./node.ts";

export interface NetworkNeeds {
  readonly needsWireGuard: boolean;
  /** It is the network of a VM's published ports. A node that offers none lets the hypervisor forward them. */
  readonly isOwnNetwork?: boolean;
}

/** A node that is alone sends nothing that it would have to encrypt. */
export function needsOf(isEncrypted: boolean, nodes: readonly Pick<Node, "tunnel" | "removed">[]): NetworkNeeds {
  const ends = nodes.values().filter(({ tunnel, removed }) => tunnel !== undefined && !removed);
  return { needsWireGuard: isEncrypted && ends.drop(1).some(() => true) };
}

/** Undefined: it can. */
export function whyNodeCannotJoin(
  { tunnel, noTunnelReason }: Pick<NodeRegistration, "tunnel" | "noTunnelReason">,
  { needsWireGuard, isOwnNetwork = false }: NetworkNeeds,
): string | undefined {
  if (isOwnNetwork && !offersOwnNetworks(tunnel)) return undefined;
  if (tunnel === undefined) return noTunnelReason ?? "it has no tunnel";
  if (!needsWireGuard || tunnel.wireGuard !== undefined) return undefined;
  const traffic = isOwnNetwork ? "the traffic of published ports" : "this network";
  return `it has no WireGuard to encrypt ${traffic}; install wireguard-go there, and restart the node`;
}
