/** The plane of a node with the simulated driver. Its guests send no packets, and every report says so. */
import { BlixardError } from "#base/errors.ts";
import type { EdgeCertificate, TunnelEndpoint } from "#model/network/network.ts";
import type { NetworkPlane } from "./network-plane.ts";
import { createNetworkState } from "./plan/network-state.ts";
import { planMemberDrain } from "./plan/plan-member-drain.ts";

const SIMULATED = "The node's guests are simulated, and so is the network. It carries no packets.";

export function createSimulatedPlane(nodeId: string, endpoint: TunnelEndpoint): NetworkPlane {
  const state = createNetworkState(nodeId);
  const certificates = new Map<string, EdgeCertificate>();
  const refuse = (): Promise<never> => Promise.reject(new BlixardError("NETWORK_UNAVAILABLE", SIMULATED));
  const report = { problems: [SIMULATED], flows: [], isTruncated: false, paths: [], floatingAddresses: [] };
  return {
    start: () => Promise.resolve({ kind: "supported", endpoint }),
    update(change) {
      state.apply(change);
      if (change.isComplete) certificates.clear();
      for (const [id, certificate] of change.certificates) {
        if (certificate === undefined) certificates.delete(id);
        else certificates.set(id, certificate);
      }
    },
    guests: {
      prepare: refuse,
      connect: refuse,
      publish: refuse,
      waitUntilClosed: refuse,
      offersOwnNetworks: () => false,
      saveConnections: refuse,
      forgetConnections: refuse,
      isListening: refuse,
      remove: () => Promise.resolve(),
    },
    onChecks: () => undefined,
    inspect: (networkId) => Promise.resolve(state.view(networkId) && report),
    probePath: refuse,
    probePort: refuse,
    async probeChallenges({ hosts, thumbprint }) {
      const known = [...certificates.values()].flatMap((each) =>
        each.challengeThumbprint === thumbprint ? each.hosts : [],
      );
      return hosts.every((host) => known.includes(host)) ? undefined : "it does not have the certificate yet";
    },
    readTraffic: () => undefined,
    planDrain: (vmId) => planMemberDrain(state, vmId),
    async usesOf(vmId, homeId) {
      const member = state.member(vmId);
      return { isMember: member?.nodeId === homeId && member.serviceIds.length > 0, inProgress: 0 };
    },
    stop: () => Promise.resolve(),
  };
}
