/** The ports that this node needs, whatever its role is now. */
import type { Config } from "#config/config.ts";
import { copyPortsOf, tunnelPortsOf } from "#config/schema.ts";
import { witnessPortOf } from "#model/cluster/guest-lease.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import type { RouteListener } from "#model/network/network.ts";
import { FORWARDER_PORT } from "#network/egress/plan-egress-rules.ts";
import { NOTICE_PORT } from "#network/floating/holder-protocol.ts";
import { peerBindOf } from "./peer-listener.ts";

/** Leaves out the ports that the kernel chooses at each start. The node has them open, so nobody else can take them. */
export function planOwnPorts(config: Config): readonly OwnPorts[] {
  const copies = copyPortsOf(config);
  const tunnels = tunnelPortsOf(config);
  const { enabled, metrics } = config.observability;
  const one = (port: number, purpose: string) => ({ protocol: "tcp", first: port, last: port, purpose }) as const;
  const all: readonly OwnPorts[] = [
    one(config.node.bind.port, "the API"),
    {
      ...one(config.node.bind.port && witnessPortOf(config.node.bind.port), "the leases of guardians"),
      protocol: "udp",
    },
    one(peerBindOf(config)?.port ?? 0, "the store"),
    one(enabled && metrics.httpServer.enabled ? metrics.httpServer.bind.port : 0, "the metrics page"),
    { protocol: "tcp", first: copies.first, last: copies.first + copies.count - 1, purpose: "copies of disks" },
    { protocol: "udp", first: tunnels.vxlan, last: tunnels.wireGuard, purpose: "the tunnels of private networks" },
    one(FORWARDER_PORT, "the DNS forwarder"),
    { ...one(FORWARDER_PORT, "the DNS forwarder"), protocol: "udp" },
    { ...one(NOTICE_PORT, "floating addresses"), protocol: "udp" },
  ];
  return all.filter(({ first }) => first !== 0);
}

/** They are not among the node's own ports, because a cluster without routes may publish them. */
export function planRouteListeners({ network: { httpListen, httpsListen } }: Config): readonly RouteListener[] {
  return [
    { scheme: "http", address: httpListen.host, port: httpListen.port },
    { scheme: "https", address: httpsListen.host, port: httpsListen.port },
  ];
}
