/**
 * Published ports work on every node: this node forwards those of other nodes, and accepts connections that they
 * forward.
 */
import type { NodeTunnels } from "#api/transport/node-tunnels.ts";
import type { Agent } from "#agent/agent.ts";
import { fixedPortsOf, opensPortsAtLaunch, type PublishedPort } from "#model/vm/vm-network.ts";
import { createPortForwarder, type PortForwarder } from "#peer/port-forwarder.ts";
import { createPortTarget } from "#peer/port-target.ts";
import { isSameMachine, planApiAddress } from "../addresses/advertised-address.ts";
import { planOwnPorts } from "../addresses/own-ports.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

const STOP_TIMEOUT_MS = 2_000;

/** @param vms VMs of this node. Undefined: the node forwards nothing */
export async function preparePortForwarding(
  { config, identity, clock, telemetry }: StartEnvironment,
  link: Pick<ServerLink, "peers" | "controlPlane">,
  vms: () => Agent["vms"],
): Promise<PortForwarder | undefined> {
  const { bind, forwardPorts } = config.node;
  // If the API's port changes with every start, other nodes cannot reach this one.
  if (!forwardPorts || bind.port === 0) return undefined;
  const ownAddress = await planApiAddress(config, undefined);
  return createPortForwarder({
    nodeId: identity.nodeId,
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

/** Pass the result to the API's port, which carries the tunnels. */
export function acceptForwardedPorts(
  { telemetry }: StartEnvironment,
  agent: Pick<Agent, "vms">,
  lifecycle: Lifecycle,
): NodeTunnels {
  const target = createPortTarget({
    publishedPorts: (vmId) => agent.vms.find((vm) => vm.vmId === vmId)?.machine?.publishedPorts ?? [],
    telemetry,
  });
  lifecycle.started({
    name: "forwarded connections",
    stop: async () => target.stop(),
    stopTimeoutMs: STOP_TIMEOUT_MS,
  });
  return target;
}
