/**
 * A restart gives a VM its new network and address at once, but its old guest still has requests to finish. So the VM
 * also holds those that the guest has, and nodes get them until it has ended. The next guest waits for that. Pure.
 *
 *   restart ──► former: the guest leaves its services, and ends ──► nodes get the new network ──► the leader frees the former
 *
 * Servers read the end from the status, so the next guest needs no leader.
 */
import { hasSameContent } from "#base/same-content.ts";
import type { FormerNetwork, Vm, VmIntent } from "../vm/vm.ts";
import { findPortForOwnNetwork } from "./publication.ts";

/** Undefined: no guest has another network than the VM's settings. */
export function formerNetworkOf({ intent: { formerNetwork }, status }: Vm): FormerNetwork | undefined {
  if (formerNetwork === undefined || status.startTimeMs === undefined) return undefined;
  return status.observedRestartGeneration < formerNetwork.restartGeneration ? formerNetwork : undefined;
}

/** Returns the VM with the network and the address that its guest has. */
export function withNetworkOfGuest(vm: Vm): Vm {
  const former = formerNetworkOf(vm);
  if (former === undefined) return vm;
  const { intent } = vm;
  return {
    ...vm,
    intent: { ...intent, spec: { ...intent.spec, network: former.network }, networkAddress: former.address },
  };
}

/** Returns what the next intent must hold. */
export function planFormerNetwork(vm: Vm, next: VmIntent): FormerNetwork | undefined {
  const { intent, status } = vm;
  const held = formerNetworkOf(vm);
  if (held !== undefined || next.restartGeneration === intent.restartGeneration) return held;
  if (status.startTimeMs === undefined) return undefined;
  const { networkAddress: address, spec } = intent;
  const isRouted = address !== undefined || findPortForOwnNetwork(spec.network) !== undefined;
  const isSame = hasSameContent([spec.network, address], [next.spec.network, next.networkAddress]);
  return isRouted && !isSame
    ? { network: spec.network, address, restartGeneration: next.restartGeneration }
    : undefined;
}
