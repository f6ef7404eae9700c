/** The plane of a node with the simulated driver. Its guests send no packets, and every report says so. */
import { BlixardError } from "#base/errors.ts";
import type { TunnelEndpoint } from "#model/network/network.ts";
import type { NetworkPlane } from "./network-plane.ts";
import { createNetworkState } from "./plan/network-state.ts";

const SIMULATED = "The node's guests are simulated, and so is the network. It carries no packets.";

export function createSimulatedPlane(nodeId: string, endpoint: TunnelEndpoint): NetworkPlane {
  const state = createNetworkState(nodeId);
  const refuse = (): Promise<never> => Promise.reject(new BlixardError("NETWORK_UNAVAILABLE", SIMULATED));
  const report = { problems: [SIMULATED], flows: [], isTruncated: false, paths: [], floatingServiceIds: [] };
  return {
    start: () => Promise.resolve({ kind: "supported", endpoint }),
    update: (change) => void state.apply(change),
    guests: {
      prepare: refuse,
      connect: refuse,
      saveConnections: refuse,
      forgetConnections: refuse,
      isListening: refuse,
      remove: () => Promise.resolve(),
    },
    onChecks: () => undefined,
    inspect: (networkId) => Promise.resolve(state.view(networkId) && report),
    probePath: refuse,
    probePort: refuse,
    stop: () => Promise.resolve(),
  };
}
