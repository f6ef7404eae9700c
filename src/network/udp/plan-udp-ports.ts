/** Decides at which UDP ports a node listens, and where their datagrams go. Pure. */
import type { NetworkService } from "#model/network/network.ts";
import type { NetworkView } from "../plan/network-state.ts";
import { preferReachable } from "../plan/plan-members.ts";

export interface UdpPort {
  readonly address: string;
  readonly port: number;
  /** The host may not have the address. */
  readonly isFloating: boolean;
  readonly project: string;
  readonly networkId: string;
  readonly networkName: string;
  readonly serviceId: string;
  readonly serviceName: string;
  readonly targetPort: number;
  /** The addresses of the VMs that serve. */
  readonly members: readonly string[];
}

interface RelayedNetwork extends Pick<NetworkView, "network" | "services" | "members"> {
  readonly blockedNodeIds: ReadonlySet<string> | undefined;
}

export function keyOf({ address, port }: Pick<UdpPort, "address" | "port">): string {
  return `${address}:${port}`;
}

export function planUdpPorts(view: RelayedNetwork): readonly UdpPort[] {
  return [...view.services.values()].flatMap((service) => planService(service, view));
}

function planService(
  service: NetworkService,
  { network, members: allMembers, blockedNodeIds }: RelayedNetwork,
): readonly UdpPort[] {
  const { id: serviceId, name: serviceName, floatingAddress } = service;
  const owner = { project: network.project, networkId: network.id, networkName: network.name, serviceId, serviceName };
  const listeners = service.ports.flatMap(({ protocol, port, targetPort, published }) => {
    if (protocol !== "udp") return [];
    // A socket at 0.0.0.0 cannot serve the floating address. It would answer from the host's own, which clients ignore.
    const addresses = [...new Set([published?.hostAddress, floatingAddress])].filter((each) => each !== undefined);
    return addresses.map((address) => ({ address, port: published?.hostPort ?? port, targetPort }));
  });
  if (listeners.length === 0) return [];
  const serving = allMembers.values().filter(({ serviceIds }) => serviceIds.includes(serviceId));
  const members = preferReachable(serving, blockedNodeIds).map(({ address }) => address);
  return listeners.map((each) => ({ ...each, ...owner, isFloating: each.address === floatingAddress, members }));
}
