/** Finds the floating addresses of services and routes, and what each needs of a node. Pure. */
import { entrancesOf } from "#model/network/egress.ts";
import type { NetworkService, PrivateNetwork } from "#model/network/network.ts";
import type { NetworkView } from "../plan/network-state.ts";
import type { ProxySettings } from "../proxy/plan-configuration.ts";
import type { WantedAddress } from "./holder-protocol.ts";

/** One port of a floating address, and a service behind it. */
export interface AddressUse {
  readonly address: string;
  readonly protocol: "tcp" | "udp" | "http" | "https";
  readonly port: number;
  readonly network: PrivateNetwork;
  readonly service: NetworkService;
}

export function planAddressUses(
  { network, services, routes }: Pick<NetworkView, "network" | "services" | "routes">,
  listeners: Pick<ProxySettings, "http" | "https">,
): readonly AddressUse[] {
  const ofServices = services
    .values()
    .flatMap((service) =>
      entrancesOf(service).flatMap(({ floatingAddress: address, protocol, port }) =>
        address === undefined ? [] : { address, protocol, port, network, service },
      ),
    );
  const ofRoutes = routes.values().flatMap(({ floatingAddress: address, serviceId, certificateId }): AddressUse[] => {
    const service = services.get(serviceId);
    if (address === undefined || service === undefined) return [];
    const protocols = certificateId === undefined ? (["http"] as const) : (["http", "https"] as const);
    return protocols.map((protocol) => ({ address, protocol, port: listeners[protocol].hostPort, network, service }));
  });
  return [...ofServices, ...ofRoutes];
}

/**
 * The trouble of one service must not take the address away from the others. So a port that this node cannot open is left
 * out. And silent VMs count only if there is no UDP port, because nothing shows whether that one works.
 */
export function planWantedAddresses(
  uses: readonly AddressUse[],
  isRefused: (use: AddressUse) => boolean,
): readonly WantedAddress[] {
  return Array.from(
    Map.groupBy(uses, ({ address }) => address),
    ([address, all]) => {
      const usable = all.filter((use) => !isRefused(use));
      const carriers = [...new Set(usable.map(({ protocol }) => (protocol === "udp" ? "relay" : "proxy")))];
      const serviceIds = carriers.includes("relay") ? [] : [...new Set(usable.map(({ service }) => service.id))];
      const tcpPorts = [...new Set(usable.flatMap(({ protocol, port }) => (protocol === "udp" ? [] : port)))];
      return { address, carriers, tcpPorts, serviceIds };
    },
  );
}
