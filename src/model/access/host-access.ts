/** Settings of a VM that reach beyond its project, and so need a right. Pure. */
import type { PublishedPort, VmNetwork } from "../vm/vm-network.ts";
import { type Principal, requireRight } from "./principal.ts";

/**
 * What the VM has already needs no right, so an admin can publish a port and leave the VM to its project.
 * @param before undefined for a new VM
 * @throws BlixardError PERMISSION_DENIED
 */
export function requireHostAccess(principal: Principal, network: VmNetwork, before?: VmNetwork): void {
  if (network.kind === "bridge") {
    const isKept =
      before?.kind === "bridge" && before.bridge === network.bridge && before.macAddress === network.macAddress;
    if (!isKept) requireRight(principal, "host-bridges", "spec.network.bridge");
  }
  const known = before?.kind === "user" ? before.ports : [];
  const ports = network.kind === "user" ? network.ports : [];
  if (ports.length > known.length || ports.some((port) => !known.some((each) => isSameHostPort(each, port)))) {
    requireRight(principal, "host-ports", "spec.network.user.ports");
  }
}

function isSameHostPort(left: PublishedPort, right: PublishedPort): boolean {
  return left.hostAddress === right.hostAddress && left.hostPort === right.hostPort && left.protocol === right.protocol;
}
