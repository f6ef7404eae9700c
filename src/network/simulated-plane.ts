/** The plane of a node with the simulated driver. Its guests send no packets, and every report says so. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { setOrDelete } from "#base/maps.ts";
import type { EdgeCertificate, NetworkMember, TunnelEndpoint } from "#model/network/network.ts";
import { selects } from "#model/network/plan-connection.ts";
import type { NetworkChange, NetworkPlane } from "./network-plane.ts";
import { createNetworkState } from "./plan/network-state.ts";
import { planMemberDrain } from "./plan/plan-member-drain.ts";

const SIMULATED = "The node's guests are simulated, and so is the network. It carries no packets.";

/** A node that sends no packet sends none in plain, so it can have encrypted networks. This is its public key. */
export const SIMULATED_KEY = Buffer.alloc(32, "simulated").toString("base64");

export interface SimulatedPlane extends NetworkPlane {
  /** Checks run by themselves only when their VM or their service changes. */
  repeatChecks(): void;
  /** Returns what the cluster has told this node about a VM. */
  readonly memberOf: (vmId: string) => NetworkMember | undefined;
}

export interface SimulatedChecks {
  readonly clock: Pick<Clock, "now">;
  /** Says why the guest fails its checks. Empty: it passes them, which is the default. */
  readonly problemOf?: (vmId: string) => string;
}

/** @param checks without them, no check has a result */
export function createSimulatedPlane(
  nodeId: string,
  endpoint: TunnelEndpoint,
  checks?: SimulatedChecks,
): SimulatedPlane {
  const state = createNetworkState(nodeId);
  const certificates = new Map<string, EdgeCertificate>();
  const refuse = (): Promise<never> => Promise.reject(new BlixardError("NETWORK_UNAVAILABLE", SIMULATED));
  const report = { problems: [SIMULATED], flows: [], isTruncated: false, paths: [], floatingAddresses: [] };
  /** The last results of each VM of this node, as text. */
  const reported = new Map<string, string>();
  let onChecks: Parameters<NetworkPlane["onChecks"]>[0] | undefined;

  function check(vmId: string): void {
    if (checks === undefined) return;
    const member = state.member(vmId);
    const isLocal = member?.nodeId === nodeId;
    const services = isLocal ? [...(state.view(member.networkId)?.services.values() ?? [])] : [];
    const message = checks.problemOf?.(vmId) ?? "";
    const results = services
      .filter((service) => service.check !== undefined && selects(service.selector, member?.labels ?? {}))
      .map(({ id }) => ({ serviceId: id, isPassing: message === "", message }));
    const [before = "[]", text] = [reported.get(vmId), JSON.stringify(results)];
    setOrDelete(reported, vmId, isLocal ? text : undefined);
    if (text !== before)
      onChecks?.(
        vmId,
        results.map((result) => ({ ...result, timeMs: checks.clock.now() })),
      );
  }

  /** Returns the VMs of this node that may get or lose a check. */
  function affectedBy({ isComplete, networks, services }: NetworkChange): readonly string[] {
    if (isComplete || networks.size > 0) return [...reported.keys()];
    return [...services].flatMap(([id, service]) => {
      const isSelected = (vmId: string): boolean =>
        service?.check !== undefined && selects(service.selector, state.member(vmId)?.labels ?? {});
      return [...reported.keys()].filter((vmId) => reported.get(vmId)?.includes(id) === true || isSelected(vmId));
    });
  }

  return {
    repeatChecks() {
      for (const vmId of reported.keys()) check(vmId);
    },
    memberOf: state.member,
    start: () => Promise.resolve({ kind: "supported", endpoint }),
    update(change) {
      state.apply(change);
      for (const vmId of new Set([...affectedBy(change), ...change.members.keys()])) check(vmId);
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
    onChecks: (listener) => void (onChecks = listener),
    inspect: (networkId) => Promise.resolve(state.view(networkId) && report),
    listFaults: () => Promise.resolve([]),
    probePath: refuse,
    probePort: refuse,
    readListeners: async (listeners) => listeners.map(() => ({ kind: "open" })),
    async probeChallenges({ hosts, thumbprint }) {
      const known = [...certificates.values()].flatMap((each) =>
        each.challengeThumbprint === thumbprint ? each.hosts : [],
      );
      return hosts.every((host) => known.includes(host)) ? undefined : "it does not have the certificate yet";
    },
    readTraffic: async () => undefined,
    listRecentRequests: () => [],
    planDrain: (vmId) => planMemberDrain(state, vmId),
    readAddressDrains: async () => [],
    async usesOf(vmId, homeId) {
      const member = state.member(vmId);
      return { isMember: member?.nodeId === homeId && member.serviceIds.length > 0, inProgress: 0 };
    },
    stop: () => Promise.resolve(),
  };
}
