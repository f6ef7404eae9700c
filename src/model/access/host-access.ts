/**
 * Checks what a VM or an object takes from the hosts, which all projects share. Each such power needs a right, and has
 * bounds that no right lifts. Every request that creates, changes or restores something passes `requirePowers`. Pure.
 *
 * Rights are asked only for what a change adds. A node checks its own ports again before it opens one, because it may
 * have joined after the request.
 */
import type { Node } from "../cluster/node.ts";
import { type HostPort, whyReserved } from "../cluster/own-ports.ts";
import { nestingFeaturesOf } from "../cluster/processor.ts";
import { invalid } from "../names.ts";
import { isWithin } from "../vm/egress-ranges.ts";
import type { VmSpec } from "../vm/vm.ts";
import { egressRangesOf, portsFieldOf, publishedPortsOf } from "../vm/vm-network.ts";
import { type Principal, requireRight, type Right } from "./principal.ts";

export interface Power {
  readonly right: Right;
  /** Errors name this field of the request. */
  readonly field: string;
  /** Names exactly what is taken from the host. Another value needs the right again. */
  readonly value: string;
  /** The hosts listen at this port. */
  readonly port?: (HostPort & { readonly hostAddress: string }) | undefined;
  /** A host gets this address. */
  readonly floatingAddress?: string | undefined;
}

export interface Requester {
  /** Undefined: the cluster itself, which needs no right. */
  readonly principal?: Principal | undefined;
  readonly view: { nodes(): readonly Pick<Node, "removed" | "ownPorts" | "addresses">[] };
}

/**
 * Checks only what a change adds. So an admin can publish a port and leave the VM to its project, and a node that joins
 * later blocks no other change.
 * @throws BlixardError PERMISSION_DENIED, INVALID_ARGUMENT
 */
export function requirePowers({ principal, view }: Requester, wanted: readonly Power[], held: readonly Power[]): void {
  for (const { right, field, port, floatingAddress } of addedPowers(wanted, held)) {
    if (principal !== undefined) requireRight(principal, right, field);
    for (const { ownPorts, addresses } of view.nodes().filter(({ removed }) => !removed)) {
      const reserved = port && whyReserved(ownPorts, port);
      if (reserved !== undefined) throw invalid(field, reserved, "The cluster needs this port. Use another one.");
      if (floatingAddress !== undefined && addresses.includes(floatingAddress))
        throw invalid(field, "a node has this address", "Use an address of the nodes' LAN that no machine has.");
    }
  }
}

export function addedPowers(wanted: readonly Power[], held: readonly Power[]): readonly Power[] {
  const unused = new Set(held);
  return wanted.filter(({ right, value }) => {
    if (right === "private-ranges" && held.some((each) => each.right === right && isWithin(value, each.value)))
      return false;
    // Each counts once, because a VM can have several ports that the node chooses.
    const same = unused.values().find((each) => each.right === right && each.value === value);
    return same === undefined || !unused.delete(same);
  });
}

type HostSettings = Pick<VmSpec, "network" | "cpu">;

/** @param before undefined for a new VM. @throws as `requirePowers` */
export function requireHostAccess(requester: Requester, spec: HostSettings, before?: HostSettings): void {
  requirePowers(requester, powersOfVm(spec), before === undefined ? [] : powersOfVm(before));
}

export function powersOfVm({ network, cpu }: HostSettings): readonly Power[] {
  const nesting = nestingFeaturesOf(cpu).map((value): Power => ({ right: "nested-guests", field: "spec.cpu", value }));
  if (network.kind === "bridge") {
    const value = `${network.bridge} ${network.macAddress ?? ""}`.trim();
    return [{ right: "host-bridges", field: "spec.network.bridge", value }, ...nesting];
  }
  return [
    ...publishedPortsOf(network).map((port) => powerOfPort(portsFieldOf(network), port)),
    ...powersOfRanges("spec.network.user.egressRanges", egressRangesOf(network)),
    ...nesting,
  ];
}

export function powerOfPort(field: string, port: HostPort & { readonly hostAddress: string }): Power {
  return { right: "host-ports", field, value: `${port.hostAddress}:${port.hostPort}/${port.protocol}`, port };
}

/** Nothing proves who owns a name, so the first project that asks gets its requests. */
export function powerOfHost(field: string, host: string): Power {
  return { right: "host-names", field, value: host };
}

export function powersOfRanges(field: string, ranges: readonly string[]): readonly Power[] {
  return ranges.map((value) => ({ right: "private-ranges", field, value }));
}
