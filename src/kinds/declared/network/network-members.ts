/** Derives the data that nodes get with their networks: the VMs in them, and the nodes to which packets may go. */
import { create } from "@bufbuild/protobuf";
import {
  type NetworkMember,
  NetworkMemberSchema,
  type NetworkPeer,
  NetworkPeerSchema,
  type NodeAddresses,
  NodeAddressesSchema,
} from "#gen/api/blixard/node/v1/network_pb.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { GROUP_LABEL, healthOf } from "#model/network/service-members.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { Route } from "#gen/api/blixard/v1/route_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { addressToNumber } from "#model/address-range.ts";
import { isAnswering, isGivenUp } from "#model/cluster/node-verdict.ts";
import { type ClusterAddresses, floatingPortsOf, hostAddressesOf, type ServedPort } from "#model/network/egress.ts";
import { formerNetworkOf, withNetworkOfGuest } from "#model/network/former-network.ts";
import { PUBLISHER_LABEL } from "#model/network/publication.ts";
import { ANY_ADDRESS, publishedPortsOf } from "#model/vm/vm-network.ts";
import type { RouteListener } from "#model/network/network.ts";
import type { DerivedKind, KindView, ObjectOf } from "../../kind.ts";
import { findPlaceInNetwork } from "./publication.ts";
import { routeKind, schemesOf } from "./route.ts";
import { serviceKind, serviceOf } from "./service.ts";
import { isFailover } from "#model/vm/vm-placement.ts";

export const memberKind: DerivedKind<NetworkMember> = {
  name: "network-member",
  schema: NetworkMemberSchema,
  derive(stored, view) {
    const vm = withNetworkOfGuest(stored);
    const place = findPlaceInNetwork(vm, view);
    if (place === undefined) return undefined;
    const { group, networkId, address, ownNetwork } = place;
    const { intent, placement } = vm;
    const { id: vmId, name, spec } = intent;
    const { passingServiceIds, failingServiceIds, busyServiceIds, ...health } = healthOf(vm);
    const message = create(NetworkMemberSchema, {
      vmId,
      name,
      aliases: [...aliasesOfVm(intent)],
      owner: intent.owner,
      labels: {
        // Every node gets a VM's own network, in which nothing selects by the user's labels.
        ...(ownNetwork === undefined && spec.labels),
        ...(publishedPortsOf(spec.network).length > 0 && { [PUBLISHER_LABEL]: vmId }),
        ...(intent.owner?.kind === "group" && ownNetwork === undefined && { [GROUP_LABEL]: intent.owner.id }),
      },
      networkId,
      address,
      nodeId: placement?.nodeId ?? "",
      epoch: BigInt(placement?.epoch ?? 0),
      nextNodeId: currentMigration(placement)?.toNodeId ?? "",
      ...health,
      isFormer: formerNetworkOf(stored) !== undefined,
      hasFailedOver: isFailover(placement?.move),
      passingServiceIds: [...passingServiceIds],
      failingServiceIds: [...failingServiceIds],
      busyServiceIds: [...busyServiceIds],
    });
    return { group, message };
  },
};

/** The further names of a member belong to its group. */
export function aliasesOfVm({ owner, spec }: VmIntent): readonly string[] {
  return owner?.kind === "group" ? [] : spec.aliases;
}

export const peerKind: DerivedKind<NetworkPeer> = {
  name: "network-peer",
  schema: NetworkPeerSchema,
  deriveFromNode(node) {
    const { id: nodeId, addresses, apiAddress, tunnel, draining, removed } = node;
    if (tunnel === undefined || removed) return undefined;
    const { address, port, wireGuard, mtuBytes } = tunnel;
    return create(NetworkPeerSchema, {
      nodeId,
      address,
      port,
      wireGuardPublicKey: wireGuard?.publicKey ?? "",
      wireGuardPort: wireGuard?.port ?? 0,
      ...(mtuBytes !== undefined && { mtuBytes }),
      apiAddress: isAnswering(node) ? (apiAddress ?? "") : "",
      // A floating address stays where only the daemon is away, because a move can end connections.
      isHealthy: !isGivenUp(node) && !draining,
      hostAddresses: hostAddressesOf(addresses),
    });
  },
};

export const nodeAddressesKind: DerivedKind<NodeAddresses> = {
  name: "node-addresses",
  schema: NodeAddressesSchema,
  // Any node may get a VM with egress.
  isEverywhere: true,
  deriveFromNode({ addresses, tunnel, routeListeners, removed }) {
    const tunnelPorts = [tunnel?.port, tunnel?.wireGuard?.port].filter((port) => port !== undefined);
    return removed
      ? undefined
      : create(NodeAddressesSchema, { addresses: [...addresses], tunnelPorts, routeListeners: [...routeListeners] });
  },
};

/** The result becomes part of firewall rules, so it has only valid addresses and ports, whatever a node has registered. */
export function clusterAddressesOf(
  nodes: readonly NodeAddresses[],
  services: readonly ObjectOf<Service>[],
  routes: readonly ObjectOf<Route>[],
): ClusterAddresses {
  const nodeAddresses = nodes
    .flatMap(({ addresses }) => addresses)
    .filter((text) => addressToNumber(text) !== undefined);
  // A node may have joined with the address, and then its own programs answer there.
  const ofServices = services
    .map(serviceOf)
    .flatMap(floatingPortsOf)
    .filter(({ address }) => !nodeAddresses.includes(address));
  return {
    nodeAddresses,
    tunnelPorts: [...new Set(nodes.flatMap(({ tunnelPorts }) => tunnelPorts))].filter((port) => port <= 65_535),
    servedPorts: [...ofServices, ...routedPortsOf(nodes, routes)],
  };
}

/** While no route needs a listener, another program of the host may have its port. */
function routedPortsOf(nodes: readonly NodeAddresses[], routes: readonly ObjectOf<Route>[]): Iterable<ServedPort> {
  const floatingOf = (scheme: RouteListener["scheme"]) =>
    new Set(
      routes.filter(({ spec }) => !spec.disabled && schemesOf(spec).includes(scheme)).map(({ spec }) => spec.address),
    );
  // A route without a floating address adds an empty text, so only a scheme without routes has an empty set.
  const floatingByScheme = new Map([
    ["http", floatingOf("http")],
    ["https", floatingOf("https")],
  ]);
  const ports = new Map<string, ServedPort>();
  for (const { addresses, routeListeners } of nodes) {
    for (const { scheme, address: bound, port } of routeListeners) {
      const floating = floatingByScheme.get(scheme);
      if (!floating?.size || port > 65_535) continue;
      const own = addresses.filter((address) => bound === ANY_ADDRESS || bound === address);
      for (const address of hostAddressesOf([...own, ...floating]))
        ports.set(`${address}:${port}`, { address, protocol: "tcp", port });
    }
  }
  return ports.values();
}

export function clusterAddressesIn(view: KindView): ClusterAddresses {
  const nodes = view.nodes().flatMap((node) => nodeAddressesKind.deriveFromNode?.(node) ?? []);
  return clusterAddressesOf(nodes, [...view.objects(serviceKind)], [...view.objects(routeKind)]);
}
