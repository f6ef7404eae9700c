/**
 * Limits the addresses of a target's S3 server and of a notifier's receiver, by default to those that a guest with egress
 * can reach. Pure.
 *
 * A check of the URL is not enough, because a name can resolve to anything later. So each connection checks its address.
 */
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import type { Power } from "../access/host-access.ts";
import type { Right } from "../access/principal.ts";
import { addressToNumber } from "../address-range.ts";
import { type ClusterAddresses, findEgressObstacle } from "../network/egress.ts";
import { PRIVATE_RANGES } from "../vm/egress-ranges.ts";

/** Each includes the ones before it. */
export const reaches = ["public", "private", "nodes"] as const;
export type Reach = (typeof reaches)[number];

export interface EndpointBounds {
  /** Default `public`. */
  readonly reach?: Reach | undefined;
  /** The node that connects adds them. Undefined: it does not know them yet. */
  readonly cluster?: ClusterAddresses | undefined;
}

/** Errors describe the endpoint in these terms. */
export interface EndpointTerms {
  readonly name: string;
  readonly refused: ErrorCode;
  readonly unavailable: ErrorCode;
}

export const S3_TERMS: EndpointTerms = {
  name: "the S3 endpoint",
  refused: "BACKUP_TARGET_REFUSED",
  unavailable: "BACKUP_TARGET_UNAVAILABLE",
};

const RIGHTS_OF_REACH: Readonly<Record<string, readonly Right[]>> = {
  private: ["private-ranges"],
  nodes: ["private-ranges", "nodes"],
};

/** Another endpoint needs the rights again. */
export function powersOfReach(reach: string, endpoint: string): readonly Power[] {
  return (RIGHTS_OF_REACH[reach] ?? []).map((right) => ({ right, field: "spec.reach", value: endpoint }));
}

/** Unspecified, mapped to IPv4, link-local, multicast, and the metadata services of Amazon and Google. */
const CLOSED_IPV6 = /^(?:::(?!1$)|fe[89ab].:|ff..:|fd00:ec2:|fd20:ce:)/;
const NO_CLUSTER = { nodeAddresses: [], tunnelPorts: [], servedPorts: [] };

/**
 * Undefined: the node may connect. The errors do not name the address, which may be that of a node.
 * @param address in its shortest form, in lower case
 */
export function refuseEndpoint(
  { reach = "public", cluster }: EndpointBounds,
  address: string,
  port: number,
  terms: EndpointTerms = S3_TERMS,
): BlixardError | undefined {
  const needed = reachFor(cluster ?? NO_CLUSTER, address, port);
  if (needed === undefined) {
    const message = `${terms.name} is a link-local or multicast address, or a metadata service`;
    return new BlixardError(terms.refused, message, { hint: "Use another endpoint." });
  }
  if (reaches.indexOf(needed) > reaches.indexOf(reach)) {
    const what = needed === "private" ? "has a private address" : "is on a node, or has only IPv6";
    const rights = needed === "private" ? "right private-ranges" : "rights private-ranges and nodes";
    const hint = `If that is intended, add \`--reach ${needed}\`. It needs the ${rights}.`;
    return new BlixardError(terms.refused, `${terms.name} ${what}`, { hint });
  }
  if (cluster !== undefined || reach === "nodes") return undefined;
  return new BlixardError(terms.unavailable, "this node does not know the addresses of the other nodes yet", {
    hint: "Check that the node reaches a server, and try again.",
  });
}

/** Undefined: no reach includes it. */
function reachFor(cluster: ClusterAddresses, address: string, port: number): Reach | undefined {
  // The cluster does not know the IPv6 addresses of its nodes.
  if (addressToNumber(address) === undefined) return CLOSED_IPV6.test(address) ? undefined : "nodes";
  if (address.startsWith("127.")) return "nodes";
  const target = { address, protocol: "tcp", port };
  if (findEgressObstacle(cluster, [], target) === undefined) return "public";
  const obstacle = findEgressObstacle(cluster, PRIVATE_RANGES, target);
  if (obstacle === undefined) return "private";
  return obstacle === "node" ? "nodes" : undefined;
}
