/** Decides whether egress lets a connection out, by the rules that the node's kernel has. Pure. */
import type { KindView } from "#kinds/kind.ts";
import { clusterAddressesIn } from "#kinds/declared/network/network-members.ts";
import { addressToNumber } from "#model/address-range.ts";
import { findEgressObstacle } from "#model/network/egress.ts";

export interface WayOut {
  readonly nodeId: string | undefined;
  readonly ranges: readonly string[];
  /** The command that changes the ranges, given its option. */
  readonly commandWith: (option: string) => string;
}

export function planWayOut(
  view: KindView,
  { nodeId = "", ranges, commandWith }: WayOut,
  { host, protocol, port }: { readonly host: string; readonly protocol: string; readonly port: number },
): { readonly result: "blocked" | "unknown"; readonly message: string; readonly hint?: string } {
  const unknown = (message: string) => ({ result: "unknown", message }) as const;
  const blocked = (message: string, hint: string) => ({ result: "blocked", message, hint }) as const;
  if (view.node(nodeId)?.isEgressUnguarded === true) return unknown(`${nodeId} does not restrict egress`);
  if (addressToNumber(host) === undefined)
    return unknown(`egress reaches ${host} if its address is public or in an egress range, and is not that of a node`);
  const cluster = clusterAddressesIn(view);
  const obstacle = findEgressObstacle(cluster, ranges, { address: host, protocol, port });
  if (obstacle === undefined) return unknown("egress lets it out, and only the other machine knows whether it answers");
  if (port === 53) return unknown(`the node refuses it, unless ${host} is one of its own name servers`);
  switch (obstacle) {
    case "private":
      return blocked(
        "the address is private, and not in an egress range",
        `With the right private-ranges, allow it: ${commandWith("--egress-range CIDR")}. Of a node, it opens only the routes.`,
      );
    case "node":
      return blocked(
        "guests never reach a node, not even its published ports",
        "Put both VMs in one private network, or use a route, or a service at its floating address.",
      );
    case "closed":
      return blocked(
        "guests never reach loopback, link-local or multicast addresses, or metadata services",
        "Use another address.",
      );
    case "tunnel":
      return blocked(`guests never reach UDP port ${port}, which the cluster's tunnels use`, "Use another port.");
  }
}
