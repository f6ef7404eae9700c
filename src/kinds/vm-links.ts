/** Finds the links of a VM to objects: its project, its volumes, its network, and its address in it. Pure. */
import type { VmIntent } from "#model/vm/vm.ts";
import type { Claim, KindView } from "./kind.ts";
import { type Links, noLinks, useOfProject } from "./links.ts";
import { claimOfAddress, findNetwork, planAddress, useOfNetwork } from "./network.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { volumeKind } from "./volume.ts";

/** The links of a VM follow from these fields. An apply has them before the VM exists. */
interface LinkedVm
  extends Pick<VmIntent, "project" | "pending" | "networkAddress">, Partial<Pick<VmIntent, "desiredState">> {
  readonly spec: Pick<VmIntent["spec"], "network" | "volumes">;
}

export function claimOfVolume(project: string, name: string): Claim {
  return { scope: `volume of ${project}`, value: name, description: `volume ${name}` };
}

/** The network of pending settings counts too, so that it still exists when the VM starts in it. */
export function linksOfVm(intent: LinkedVm | undefined): Links {
  if (intent === undefined) return noLinks;
  const { project, spec, pending, networkAddress } = intent;
  const networks = [spec.network, pending?.spec.network].flatMap((network) =>
    network?.kind === "private" ? [{ ...useOfNetwork(network.network), project }] : [],
  );
  // The record of a volume names the VM until it is detached.
  const volumes = intent.desiredState === "deleted" ? [] : spec.volumes.map((text) => splitVolume(text).name);
  return {
    uses: [
      useOfProject(project),
      ...networks,
      ...volumes.map((name) => ({ kind: volumeKind.name, project, name, field: "spec.volumes" })),
    ],
    claims: [
      ...(networkAddress === undefined ? [] : [claimOfAddress(networkAddress.networkId, networkAddress.address)]),
      ...volumes.map((name) => claimOfVolume(project, name)),
    ],
  };
}

/**
 * The VM with an address in its network. It keeps the one that it has for as long as it stays in that network.
 * @throws BlixardError OBJECT_NOT_FOUND, NETWORK_FULL
 */
export function withAddress<T extends LinkedVm & { readonly id: string }>(
  view: KindView,
  before: LinkedVm | undefined,
  intent: T,
): T {
  const { network } = intent.spec;
  if (network.kind !== "private") return intent.networkAddress ? { ...intent, networkAddress: undefined } : intent;
  const earlier = before?.spec.network;
  if (earlier?.kind === "private" && earlier.network === network.network) return intent;
  const found = findNetwork(view, intent.project, network.network);
  return { ...intent, networkAddress: { networkId: found.metadata.id, address: planAddress(view, found, intent.id) } };
}
