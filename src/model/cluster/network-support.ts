/** Decides which nodes can have a private network. Pure. */
import type { NodeRegistration } from "./node.ts";
import type { PrivateNetwork } from "../network/network.ts";

/** Undefined: it can. */
export function whyNodeCannotJoin(
  { tunnel, noTunnelReason }: Pick<NodeRegistration, "tunnel" | "noTunnelReason">,
  { isEncrypted }: Pick<PrivateNetwork, "isEncrypted">,
): string | undefined {
  if (tunnel === undefined) return noTunnelReason ?? "it has no tunnel";
  return isEncrypted && tunnel.wireGuard === undefined ? "it has no WireGuard, which this network needs" : undefined;
}
