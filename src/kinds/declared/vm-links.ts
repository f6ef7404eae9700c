/** Finds the links of a VM to objects: its project, volumes, secrets and network, its address, and its ports. Pure. */
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import { whyNotUsable } from "#model/network/plan-address.ts";
import { fixedAddressOf, fixedPortsOf, portsFieldOf, type VmNetwork } from "#model/vm/vm-network.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { findHolders } from "../claims.ts";
import type { Claim, KindView, ObjectOf } from "../kind.ts";
import { type Links, noLinks, useOfProject } from "../links.ts";
import { claimOfAddress, findNetwork, networkOf, planAddress, reservationOf, useOfNetwork } from "./network/network.ts";
import { valueTaken } from "../object-errors.ts";
import { namedVolumes } from "#model/vm/vm-disk.ts";
import { heldSettings } from "#model/vm/vm-intent.ts";
import { volumeKind } from "./volume.ts";
import { secretNamesOf } from "#model/secret/vm-secrets.ts";
import { claimOfPort, rivalsOf } from "./ingress-claims.ts";
import { useOfSecret } from "./secret/secret.ts";

type Address = VmIntent["networkAddress"];

/** The links of a VM follow from these fields. An apply has them before the VM exists. */
interface LinkedVm
  extends
    Pick<VmIntent, "project" | "pending" | "release" | "networkAddress" | "pendingAddress" | "formerNetwork">,
    Partial<Pick<VmIntent, "desiredState">> {
  readonly spec: Pick<VmIntent["spec"], "network" | "volumes" | "secrets" | "environment">;
}

export function claimOfVolume(project: string, name: string): Claim {
  return { scope: `volume of ${project}`, value: name, description: `volume ${name}` };
}

function claimsOfPorts(network: VmNetwork): readonly Claim[] {
  return fixedPortsOf(network).map((port) => claimOfPort(portsFieldOf(network), port));
}

/** Pending and earlier settings count too, so that the VM can still start with them. So does its former network. */
export function linksOfVm(intent: LinkedVm | undefined): Links {
  if (intent === undefined) return noLinks;
  const { project, spec, release, networkAddress, pendingAddress, formerNetwork } = intent;
  const specs = heldSettings(intent).map((settings) => settings.spec);
  const withNetworks = formerNetwork === undefined ? specs : [...specs, formerNetwork];
  const networks = withNetworks.flatMap(({ network }) =>
    network.kind === "private" ? [{ ...useOfNetwork(network.network), project }] : [],
  );
  // The record of a volume names the VM until it is detached.
  const volumes = intent.desiredState === "deleted" ? [] : namedVolumes(spec.volumes).map(({ name }) => name);
  return {
    uses: [
      useOfProject(project),
      ...networks,
      ...[...new Set(specs.flatMap(secretNamesOf))].map((name) => ({ ...useOfSecret(name, "spec.secrets"), project })),
      ...volumes.map((name) => ({ kind: volumeKind.name, project, name, field: "spec.volumes" })),
    ],
    claims: [
      ...[networkAddress, pendingAddress, release?.earlierAddress, formerNetwork?.address].flatMap((held) =>
        held ? [claimOfAddress(held.networkId, held.address)] : [],
      ),
      ...withNetworks.flatMap(({ network }) => claimsOfPorts(network)),
      ...volumes.map((name) => claimOfVolume(project, name)),
    ],
  };
}

/**
 * The VM with an address in its network. It keeps the one that it has until it leaves that network, or names another
 * address. Its claims decide whether a fixed address is free.
 * @throws BlixardError OBJECT_NOT_FOUND, NETWORK_FULL, INVALID_ARGUMENT
 */
export function withAddress<T extends LinkedVm & { readonly id: string }>(
  view: KindView,
  before: LinkedVm | undefined,
  intent: T,
): T {
  function plan(network: VmNetwork, earlier: VmNetwork | undefined, held: Address): Address {
    if (network.kind !== "private") return undefined;
    const stays = earlier?.kind === "private" && earlier.network === network.network;
    // An apply may give the address that was fixed so far to another VM.
    const isHandedOver =
      stays && view.reservedAddresses?.has(reservationOf(intent.project, network.network, earlier.address ?? ""));
    if (stays && (network.address === undefined ? !isHandedOver : network.address === held?.address)) return held;
    const found = findNetwork(view, intent.project, network.network);
    const refusal = network.address === undefined ? undefined : refusalOfRange(found, network.address);
    if (refusal !== undefined) throw refusal;
    return { networkId: found.metadata.id, address: network.address ?? planAddress(view, found, intent.id) };
  }

  const next = intent.pending?.spec.network;
  const networkAddress = plan(intent.spec.network, before?.spec.network, before?.networkAddress);
  const isFixed = next !== undefined && fixedAddressOf(next) !== undefined;
  const pendingAddress = isFixed ? plan(next, before?.pending?.spec.network, before?.pendingAddress) : undefined;
  const isSame = networkAddress === intent.networkAddress && pendingAddress === intent.pendingAddress;
  return isSame ? intent : { ...intent, networkAddress, pendingAddress };
}

/** Returns why a new VM cannot have its fixed address, or undefined. @throws BlixardError OBJECT_NOT_FOUND */
export function refusalOfAddress(view: KindView, project: string, network: VmNetwork): BlixardError | undefined {
  if (network.kind !== "private" || network.address === undefined) return undefined;
  const found = findNetwork(view, project, network.network);
  const claim = claimOfAddress(found.metadata.id, network.address);
  const holder = view.claims(claim.scope).get(claim.value);
  return holder === undefined ? refusalOfRange(found, network.address) : valueTaken(claim, holder, project);
}

/** Returns why a new VM cannot publish its ports, or undefined. */
export function refusalOfPorts(view: KindView, project: string, network: VmNetwork): BlixardError | undefined {
  for (const rival of claimsOfPorts(network).flatMap((claim) => rivalsOf(view, claim))) {
    const [holder] = findHolders(view, rival);
    if (holder !== undefined) return valueTaken(rival, holder, project);
  }
  return undefined;
}

function refusalOfRange(network: ObjectOf<Network>, address: string): BlixardError | undefined {
  const { name, range } = networkOf(network);
  const problem = whyNotUsable(range, address);
  const hint = `Choose another address of network ${name}, or leave it out.`;
  return problem === undefined ? undefined : invalid("spec.network.private.address", problem, hint);
}
