/** Prepares a VM's network on the host: published ports, and its tap interface. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { type OwnPorts, requireNotReserved } from "#model/cluster/own-ports.ts";
import { findPortForOwnNetwork } from "#model/network/publication.ts";
import {
  egressRangesOf,
  listOutsideNeighbors,
  type PublishedPort,
  publishedPortsOf,
  suitsEveryNode,
  type VmNetwork,
} from "#model/vm/vm-network.ts";
import { type GuestInterfaces, guestMacAddress, TAP_ADDRESS, tapNameOf } from "#network/guest-interface.ts";
import { readHostResolver } from "#network/names/host-resolver.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { readDeviceState } from "#process/jail/own-devices.ts";
import { runCommand } from "#process/run.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { GuestUser } from "../host/confinement.ts";
import type { QemuNetwork } from "../plan/qemu-plan.ts";

export interface VmNetworkPlan {
  readonly network: QemuNetwork | undefined;
  /** Includes the chosen ports. */
  readonly publishedPorts: readonly PublishedPort[];
  /** The interface is removed after the VM has ended. */
  readonly tapName: string | undefined;
  /** QEMU opens ports or interfaces of the host itself. */
  readonly needsHostNetwork: boolean;
  /** Path of the namespace of a private network, in which QEMU must run. */
  readonly networkNamespace?: string;
}

export interface EnsureNetworkOptions {
  readonly vmId: string;
  readonly spec: VmNetwork;
  /** Pairs of queues of a tap interface. Default 1. */
  readonly queues?: number | undefined;
  /** Its ports are opened after its guest has arrived: until then, they lead to another host. */
  readonly isArriving?: boolean;
  /** It does not continue a saved guest. */
  readonly isBooting?: boolean;
  /** No guest gets them. */
  readonly ownPorts: readonly OwnPorts[];
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly user: GuestUser | undefined;
  /** Undefined: the node has no private networks. */
  readonly privateNetworks?: GuestInterfaces | undefined;
  readonly signal?: AbortSignal;
}

const IP_TIMEOUT_MS = 10_000;

const none = { tapName: undefined, publishedPorts: [] };

/** @throws BlixardError PORT_TAKEN, TOOL_MISSING, NETWORK_UNAVAILABLE, HYPERVISOR_FAILED if the bridge does not exist */
export async function ensureNetwork(options: EnsureNetworkOptions): Promise<VmNetworkPlan> {
  const { vmId, spec } = options;
  const macAddress = guestMacAddress(vmId);
  const tap = { kind: "tap", macAddress, interfaceName: tapNameOf(vmId) } as const;
  switch (spec.kind) {
    case "none":
      return { ...none, network: undefined, needsHostNetwork: false };
    case "user": {
      const names = spec.egress && { searchDomains: readHostResolver().searchDomains };
      const user = { kind: "user", macAddress, forwards: [], egress: spec.egress, ...names } as const;
      if (hasOwnNetwork(spec, options.privateNetworks)) {
        const { plan } = await joinPrivateNetwork(tap.interfaceName, options);
        return { ...plan, network: { ...user, interfaceName: tap.interfaceName } };
      }
      const publishedPorts = await chooseForwardedPorts(spec.ports, options);
      const outsideNeighbors = listOutsideNeighbors(egressRangesOf(spec));
      const forwards = options.isArriving === true ? [] : publishedPorts;
      const network = { ...user, forwards, ...(outsideNeighbors.length > 0 && { outsideNeighbors }) };
      return { ...none, network, publishedPorts, needsHostNetwork: spec.egress || publishedPorts.length > 0 };
    }
    case "private": {
      const { plan, lease, mtuBytes } = await joinPrivateNetwork(tap.interfaceName, options);
      return { ...plan, network: { ...tap, mtuBytes, lease } };
    }
    case "bridge": {
      await ensureTap(tap.interfaceName, spec.bridge, options);
      const network = { ...tap, macAddress: spec.macAddress ?? macAddress };
      return { ...none, network, tapName: tap.interfaceName, needsHostNetwork: true };
    }
  }
}

/** A private network of the VM's own replaces QEMU's user network, so that its ports answer on every node. */
export function hasOwnNetwork(spec: VmNetwork, networks: GuestInterfaces | undefined): boolean {
  return findPortForOwnNetwork(spec) !== undefined && networks?.offersOwnNetworks() === true;
}

/** QEMU opens these ports itself. */
async function chooseForwardedPorts(
  wanted: readonly PublishedPort[],
  { ownPorts, isArriving, privateNetworks, signal }: EnsureNetworkOptions,
): Promise<readonly PublishedPort[]> {
  requireNotReserved(ownPorts, wanted);
  if (isArriving !== true) await privateNetworks?.waitUntilClosed(wanted, signal);
  const ports = isArriving === true ? await chooseFreePorts(wanted) : await choosePorts(wanted);
  // The kernel may have chosen one. The launch then tries again.
  requireNotReserved(ownPorts, ports);
  return ports;
}

/** Replaces 0 by free ports, and checks that all ports are free. */
async function choosePorts(ports: readonly PublishedPort[]): Promise<readonly PublishedPort[]> {
  // All ports stay open until the last one is chosen, so that none is chosen twice.
  const results = await Promise.allSettled(ports.map(holdPort));
  const held = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  await Promise.all(held.map((port) => port.release()));
  const failed = results.find((result) => result.status === "rejected");
  if (failed !== undefined) throw failed.reason;
  return held.map(({ port }) => port);
}

/** Replaces 0 by free ports, and does not check the others. */
async function chooseFreePorts(ports: readonly PublishedPort[]): Promise<readonly PublishedPort[]> {
  const chosen = [...(await choosePorts(ports.filter(({ hostPort }) => hostPort === 0)))];
  return ports.map((port) => (port.hostPort === 0 ? (chosen.shift() ?? port) : port));
}

interface HeldPort {
  readonly port: PublishedPort;
  release(): Promise<void>;
}

async function holdPort(wanted: PublishedPort): Promise<HeldPort> {
  const { protocol, hostPort, hostAddress } = wanted;
  try {
    // Clients may already try the port. Their connections would delay its release, and nobody would handle their errors.
    const holder =
      protocol === "tcp"
        ? createServer((socket) => socket.destroy()).listen(hostPort, hostAddress)
        : createSocket("udp4").bind(hostPort, hostAddress);
    holder.on("error", () => undefined);
    await once(holder, "listening");
    const { port } = holder.address() as AddressInfo;
    return { port: { ...wanted, hostPort: port }, release: () => holder[Symbol.asyncDispose]() };
  } catch (cause) {
    throw portTaken([wanted], cause);
  }
}

export function portTaken(ports: readonly PublishedPort[], cause: unknown): BlixardError {
  const names = ports.map((port) => `${port.hostAddress}:${port.hostPort}/${port.protocol}`).join(", ");
  return new BlixardError("PORT_TAKEN", `cannot publish ${names} on this host`, {
    cause,
    field: "spec.network.user.ports",
    hint: "Use another host port, or 0 for a free port. Guests may not be allowed to use ports below 1024.",
  });
}

async function ensureTap(name: string, bridge: string, options: EnsureNetworkOptions): Promise<void> {
  if (!options.isRoot) {
    throw new BlixardError("HYPERVISOR_FAILED", "only root may attach guests to a bridge", {
      hint: "Run the node as root, or use the user network.",
    });
  }
  requireTunDevice();
  const commands = [
    commandForTap(name, options),
    `link set dev ${name} address ${TAP_ADDRESS}`,
    `link set dev ${name} master ${bridge}`,
    `link set dev ${name} up`,
  ];
  // An interface of an earlier start may have another owner or bridge.
  await removeTap(name, options.tools);
  const { code, stderr } = await runIp(options.tools, `${commands.join("\n")}\n`);
  if (code === 0) return;
  await removeTap(name, options.tools);
  const isMissing = /master|does not exist|Cannot find device/.test(stderr);
  throw new BlixardError(
    "HYPERVISOR_FAILED",
    isMissing ? `there is no bridge ${bridge} on this host` : `cannot attach to bridge ${bridge}: ${stderr.trim()}`,
    { hint: `Create the bridge with \`ip link add ${bridge} up type bridge\`, or use another network.` },
  );
}

/** A guest that arrives is connected when it belongs to this node. */
async function joinPrivateNetwork(name: string, options: EnsureNetworkOptions) {
  const { vmId, privateNetworks, tools, signal = new AbortController().signal } = options;
  if (privateNetworks === undefined) throw new BlixardError("NETWORK_UNAVAILABLE", "this node has no private networks");
  requireTunDevice();
  const { namespacePath, lease, mtuBytes } = await privateNetworks.prepare(vmId, signal);
  try {
    await runCommandOrThrow({
      command: findTool("nsenter", tools),
      args: [`--net=${namespacePath}`, "--", findTool("ip", tools), "-batch", "-"],
      input: `${commandForTap(name, options)}\n`,
      timeoutMs: IP_TIMEOUT_MS,
    });
    if (options.isBooting === true) await privateNetworks.forgetConnections(vmId);
    const publishedPorts = await chooseFreePorts(
      publishedPortsOf(options.spec).map((port) => (suitsEveryNode(port) ? { ...port, isOnEveryNode: true } : port)),
    );
    requireNotReserved(options.ownPorts, publishedPorts);
    if (options.isArriving !== true) {
      await privateNetworks.connect(vmId);
      await privateNetworks.publish(vmId, publishedPorts, signal);
    }
    return {
      lease,
      mtuBytes,
      plan: { ...none, publishedPorts, networkNamespace: namespacePath, needsHostNetwork: false },
    };
  } catch (error) {
    await succeeds(privateNetworks.remove(vmId));
    throw error;
  }
}

/** The kernel refuses QEMU unless both agree on whether there are several queues. */
export function commandForTap(
  name: string,
  { user, queues = 1 }: Pick<EnsureNetworkOptions, "user" | "queues">,
): string {
  const owner = user === undefined ? "" : ` user ${user.uid}`;
  return `tuntap add dev ${name} mode tap${owner}${queues > 1 ? " multi_queue" : ""}`;
}

function requireTunDevice(): void {
  const state = readDeviceState("net/tun");
  if (state === "usable") return;
  throw new BlixardError("HYPERVISOR_FAILED", `/dev/net/tun is ${state}, and the guest's network needs it`, {
    hint: "Run `blixard node doctor` on this node. It shows the fix.",
  });
}

/** Returns whether it succeeded. Repeating it has no further effect. */
export async function attachToBridge(tapName: string, bridge: string, tools: FindToolOptions): Promise<boolean> {
  const { code } = await runIp(tools, `link set dev ${tapName} master ${bridge}\n`);
  return code === 0;
}

/** An earlier daemon may have ended between the creation of the tap interface and the start of the guest. */
export async function removeLeftTap(vmId: string, tools: FindToolOptions): Promise<void> {
  const name = tapNameOf(vmId);
  if (existsSync(`/sys/class/net/${name}`)) await removeTap(name, tools);
}

/** Idempotent. */
export async function removeTap(name: string, tools: FindToolOptions): Promise<void> {
  await runIp(tools, `link delete dev ${name}\n`);
}

async function runIp(tools: FindToolOptions, input: string): Promise<{ code: number | undefined; stderr: string }> {
  const command = findTool("ip", tools);
  return runCommand({ command, args: ["-batch", "-"], input, timeoutMs: IP_TIMEOUT_MS });
}
