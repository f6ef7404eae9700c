/** Published ports work on every node, so this node forwards those of other nodes. */
import type { Agent } from "#agent/agent.ts";
import { fixedPortsOf, opensPortsAtLaunch, type PublishedPort } from "#model/vm/vm-network.ts";
import { createPortForwarder, type PortForwarder } from "#peer/port-forwarder.ts";
import { isSameMachine, planApiAddress } from "../addresses/advertised-address.ts";
import { planOwnPorts } from "../addresses/own-ports.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { StartEnvironment } from "../node-environment.ts";

/** @param vms VMs of this node. Undefined: the node forwards nothing */
export async function preparePortForwarding(
  { config, nodeId, clock, telemetry }: StartEnvironment,
  link: Pick<ServerLink, "peers" | "controlPlane">,
  vms: () => Agent["vms"],
): Promise<PortForwarder | undefined> {
  const { bind, forwardPorts } = config.node;
  // If the API's port changes with every start, other nodes cannot reach this one.
  if (!forwardPorts || bind.port === 0) return undefined;
  const ownAddress = await planApiAddress(config);
  return createPortForwarder({
    nodeId,
    peers: link.peers,
    watchRoutes: (signal) => link.controlPlane.watchPortRoutes(signal),
    ownPorts: () => vms().flatMap(portsOf),
    reservedPorts: planOwnPorts(config),
    isSameMachine: (address) => isSameMachine(address, ownAddress),
    clock,
    telemetry,
  });
}

function portsOf({ assignment, machine }: Agent["vms"][number]): readonly PublishedPort[] {
  if (assignment === undefined || assignment.role === "former") return machine?.publishedPorts ?? [];
  const { network } = assignment.spec;
  // Until the guest has arrived, its ports lead to its old node.
  return assignment.role === "receiver" && !opensPortsAtLaunch(network) ? [] : fixedPortsOf(network);
}
