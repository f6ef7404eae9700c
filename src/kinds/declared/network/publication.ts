/** Derives the service of a VM's published ports, and the network that it may need: see `model/network/publication.ts`. */
import { create } from "@bufbuild/protobuf";
import { type NetworkPeer, type Publication, PublicationSchema } from "#gen/api/blixard/node/v1/network_pb.ts";
import { withNetworkOfGuest } from "#model/network/former-network.ts";
import { NETWORK_MTU } from "#model/network/mtu.ts";
import type { NetworkService, PrivateNetwork } from "#model/network/network.ts";
import {
  findPortForOwnNetwork,
  offersOwnNetworks,
  ownTunnelIdOf,
  PUBLISHER_LABEL,
  servicePortOf,
} from "#model/network/publication.ts";
import type { Vm } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import {
  egressRangesOf,
  type PublishedPort,
  publishedPortsOf,
  suitsEveryNode,
  userNetworkAddresses,
} from "#model/vm/vm-network.ts";
import type { DerivedKind, KindView, ObjectName } from "../../kind.ts";

/** No other VM takes over, so an idle connection such as one of SSH must not delay a stop for long. */
const DRAIN_TIMEOUT_MS = 3_000;

export const publicationKind: DerivedKind<Publication> = {
  name: "publication",
  schema: PublicationSchema,
  derive(stored, view) {
    const vm = withNetworkOfGuest(stored);
    const { id: vmId, name: vmName, project, spec } = vm.intent;
    const place = publishedPortsOf(spec.network).length > 0 ? findPlaceInNetwork(vm, view) : undefined;
    if (place === undefined) return undefined;
    const { group, networkId, ownNetwork } = place;
    const wanted = needsPorts(vm) ? publishedPortsOf(spec.network) : [];
    const nodeId = vm.placement?.nodeId ?? "";
    const message = create(PublicationSchema, {
      vmId,
      vmName,
      project,
      networkId,
      nodeId,
      nodeAddress: view.node(nodeId)?.tunnel?.address ?? "",
      ports: wanted.map((port, index) => ({
        ...port,
        hostPort: port.hostPort || chosenNumberOf(port, vm.status.publishedPorts[index]),
        isOnEveryNode: suitsEveryNode(port),
      })),
      ...(ownNetwork && { ownNetwork }),
    });
    return { group, message, isEverywhere: wanted.some(suitsEveryNode) };
  },
};

/** The ports of a stopped VM are closed, and cost other nodes nothing. */
function needsPorts({ intent: { desiredState, generation }, placement, status }: Vm): boolean {
  const isDown = status.state === "stopped" || status.state === "failed";
  const staysDown = isDown && status.nextRestartTimeMs === undefined && status.observedGeneration >= generation;
  const wantsGuest = (desiredState === "running" || desiredState === "paused") && !staysDown;
  return status.publishedPorts.length > 0 || (wantsGuest && placement?.nodeId !== undefined);
}

/** During a restart, the status may still have the ports of other settings. */
function chosenNumberOf({ hostAddress, guestPort, protocol }: PublishedPort, used: PublishedPort | undefined): number {
  const isSame = used?.hostAddress === hostAddress && used.guestPort === guestPort && used.protocol === protocol;
  return isSame && used.isOnEveryNode !== true ? used.hostPort : 0;
}

/** Finds the network that the VM has named or that it has for itself, and its address there. */
export function findPlaceInNetwork(vm: Vm, view: KindView) {
  const { id, project, spec, networkAddress } = vm.intent;
  if (spec.network.kind === "private") {
    const group = { kind: "network", project, name: spec.network.network };
    return networkAddress && { ...networkAddress, group, ownNetwork: undefined };
  }
  const ownNetwork = planOwnNetwork(vm, view);
  return ownNetwork && { networkId: id, address: userNetworkAddresses.guest, group: ownGroupOf(vm.intent), ownNetwork };
}

/** The nodes of a VM need this group for its own network. */
export function ownGroupOf({ id, project }: Vm["intent"]): ObjectName {
  return { kind: "network", project, name: `vm/${id}` };
}

/** A stopped VM keeps it. Otherwise, a node could hear of its end after the next guest has started in it. */
function planOwnNetwork(vm: Vm, view: KindView) {
  const { network } = vm.intent.spec;
  const port = findPortForOwnNetwork(network);
  if (network.kind !== "user" || port === undefined) return undefined;
  const nodeIds = [vm.placement?.nodeId, currentMigration(vm.placement)?.toNodeId];
  const [present, next] = nodeIds.map((id) => view.node(id ?? "")?.tunnel);
  // A guest keeps what it has started with, even if its node has changed since.
  const used = vm.status.publishedPorts;
  const hasNetwork = used.length > 0 ? used.some(({ isOnEveryNode }) => isOnEveryNode) : offersOwnNetworks(present);
  if (!hasNetwork && !offersOwnNetworks(next)) return undefined;
  return {
    tunnelId: ownTunnelIdOf(port),
    egress: network.egress,
    egressRanges: [...egressRangesOf(network)],
    isEncrypted: true,
  };
}

// --- On a node

export function ownNetworkOf({ vmId: id, vmName, project, ownNetwork }: Publication): PrivateNetwork | undefined {
  if (ownNetwork === undefined) return undefined;
  const { tunnelId, egress, egressRanges, isEncrypted } = ownNetwork;
  const fixed = { range: userNetworkAddresses.range, mtuBytes: NETWORK_MTU.default, isUserNetwork: true };
  // No other network has a dot in its name.
  return { id, name: `${vmName}.vm`, project, tunnelId, egress, egressRanges, isEncrypted, ...fixed };
}

/** Returns the service with the ports that this node opens, or undefined if it opens none. */
export function serviceOfPublication(publication: Publication, self: NetworkPeer): NetworkService | undefined {
  const { vmId: id, vmName, networkId, nodeId, nodeAddress } = publication;
  // Nodes on one machine share its ports, so the others leave them to the VM's node.
  const isSameMachine = nodeAddress.startsWith("127.") || self.hostAddresses.includes(nodeAddress);
  const ports = publication.ports.filter(
    ({ isOnEveryNode }) => nodeId === self.nodeId || (isOnEveryNode === true && !isSameMachine),
  );
  // QEMU needs the ports if the guest comes to such a node.
  const isForHypervisor = publication.ownNetwork !== undefined && !offersOwnNetworks(self);
  if (ports.length === 0 || isForHypervisor) return undefined;
  return {
    id,
    networkId,
    name: `vm/${vmName}`,
    address: undefined,
    selector: [{ key: PUBLISHER_LABEL, value: id, negated: false }],
    ports: ports.map(({ hostAddress, hostPort, guestPort, protocol }) =>
      servicePortOf({ hostAddress, hostPort, guestPort, protocol: protocol === "udp" ? "udp" : "tcp" }),
    ),
    floatingAddress: undefined,
    sendsProxyHeader: false,
    check: undefined,
    drainTimeoutMs: DRAIN_TIMEOUT_MS,
  };
}
