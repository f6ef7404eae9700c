/** Creates the data plane of private networks that fits the node's runtime. */
import { isIPv4 } from "node:net";
import { resolve } from "node:path";
import { tunnelPortsOf } from "#config/schema.ts";
import { PATH_MTU } from "#model/network/mtu.ts";
import { createNetworkPlane } from "#network/create-network-plane.ts";
import { createEdge } from "#network/edge/edge.ts";
import type { EgressGuard } from "#network/egress/egress-guard.ts";
import type { PlaneWithTaps } from "#network/guest-taps.ts";
import { createSimulatedPlane, SIMULATED_KEY } from "#network/simulated-plane.ts";
import { advertisedHostOf, readMachineAddresses } from "../addresses/advertised-address.ts";
import { planOwnPorts } from "../addresses/own-ports.ts";
import type { StartEnvironment } from "../node-environment.ts";

export async function createNetworks(
  environment: StartEnvironment,
  egressGuard: EgressGuard | undefined,
): Promise<PlaneWithTaps> {
  const { config, nodeId } = environment;
  const ofApi = advertisedHostOf(undefined, config.node.bind.host, await readMachineAddresses());
  const host = config.network.tunnelAddress ?? (ofApi === "localhost" ? "127.0.0.1" : ofApi);
  const tunnel = { ...tunnelPortsOf(config), address: isIPv4(host) ? host : undefined };
  const pathMtuBytes = config.network.tunnelMtu;
  if (config.runtime.driver === "simulated") {
    const wireGuard = { publicKey: SIMULATED_KEY, port: tunnel.wireGuard };
    const mtuBytes = pathMtuBytes ?? PATH_MTU.default;
    const endpoint = { address: tunnel.address ?? "127.0.0.1", port: tunnel.vxlan, wireGuard, mtuBytes };
    return createSimulatedPlane(nodeId, endpoint, { clock: environment.clock });
  }
  const common = { ...environment, dataDir: resolve(config.node.dataDir), runDir: resolve(environment.runDirectory) };
  const { httpListen, httpsListen, proxyMaxConnections, proxyMaxRequestRate } = config.network;
  const proxy = {
    http: { hostAddress: httpListen.host, hostPort: httpListen.port },
    https: { hostAddress: httpsListen.host, hostPort: httpsListen.port },
    maxConnections: proxyMaxConnections,
    maxRequestRate: proxyMaxRequestRate,
  };
  const edge = createEdge({
    ...common,
    charts: environment.history.charts,
    proxy,
    egressGuard,
    ownPorts: planOwnPorts(config),
  });
  return createNetworkPlane({ ...common, tunnel, pathMtuBytes, limits: config.network, httpAddress: httpListen, edge });
}
