/**
 * Lists all that only one object can have in one form, wherever the cluster records it: the claims in the store, the
 * ports that the scheduler gives out, and the volumes that have not left their VMs yet. Changes nothing.
 */
import { isMessage } from "@bufbuild/protobuf";
import { type Service, ServiceSchema } from "#gen/api/blixard/v1/service_pb.ts";
import { type Claim, type Kind, type KindView, nameOf, type ObjectName, type ObjectOf } from "#kinds/kind.ts";
import { linksOf } from "#kinds/links.ts";
import { serviceKind, serviceOf } from "#kinds/service.ts";
import { claimOfVolume, linksOfVm } from "#kinds/vm-links.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { ANY_ADDRESS, fixedPortsOf, type PublishedPort, type VmNetwork } from "#model/vm/vm-network.ts";
import { isOwn, volumesOf } from "#model/vm/vm-volumes.ts";

export interface PlannedClaim extends Claim {
  /** Ports with the same number can be at different addresses. Default: all addresses. */
  readonly address?: string;
  /** A problem names this field of the declaration. */
  readonly field?: string;
}

export function collide(one: PlannedClaim, other: PlannedClaim): boolean {
  if (one.scope !== other.scope || one.value !== other.value) return false;
  return one.address === other.address || one.address === ANY_ADDRESS || other.address === ANY_ADDRESS;
}

function claimOfPort(scope: string, field: string, port: Omit<PublishedPort, "guestPort">): PlannedClaim {
  const value = `${port.hostPort}/${port.protocol}`;
  return { scope, value, address: port.hostAddress, field, description: `the port ${value}` };
}

function portsOfVm(network: VmNetwork): readonly PlannedClaim[] {
  return fixedPortsOf(network).map((port) => claimOfPort("host-port", "spec.network.user.ports", port));
}

/** A port that is published at all addresses is also taken at every floating one. */
function portsOfService(service: ObjectOf<Service>): readonly PlannedClaim[] {
  const { ports, floatingAddress } = serviceOf(service);
  return ports.flatMap(({ published, protocol, port }) => {
    const hostPort = published?.hostPort ?? port;
    const hostAddress = published?.hostAddress === ANY_ADDRESS ? ANY_ADDRESS : floatingAddress;
    return [
      ...(published === undefined ? [] : [claimOfPort("host-port", "spec.publish", { ...published, protocol })]),
      ...(hostAddress === undefined
        ? []
        : [claimOfPort("floating-port", "spec.address", { hostAddress, hostPort, protocol })]),
    ];
  });
}

export function heldByObject(kind: Kind, object: ObjectOf | undefined): readonly PlannedClaim[] {
  const ports = isMessage(object, ServiceSchema) ? portsOfService(object as ObjectOf<Service>) : [];
  return [...ports, ...linksOf(kind, object).claims];
}

/** It leaves out what the server has only just chosen, because the write chooses again. */
export function wantedByObject(kind: Kind, before: ObjectOf | undefined, after: ObjectOf): readonly PlannedClaim[] {
  const certain = heldByObject(kind, { ...after, assigned: before?.assigned });
  return heldByObject(kind, after).filter((claim) => certain.some((each) => collide(each, claim)));
}

export function heldByVm(vm: Vm): readonly PlannedClaim[] {
  const volumes = volumesOf(vm).filter((disk) => !isOwn(disk));
  return [...wantedByVm(vm.intent), ...volumes.map(({ name }) => claimOfVolume(vm.intent.project, name))];
}

export function wantedByVm(intent: Pick<VmIntent, "project" | "spec" | "networkAddress">): readonly PlannedClaim[] {
  return [...portsOfVm(intent.spec.network), ...linksOfVm(intent).claims];
}

/** Finds the holders of a claim among those that were added. */
export function createClaimIndex<Holder>() {
  const entries = new Map<string, { readonly holder: Holder; readonly claim: PlannedClaim }[]>();
  const keyOf = ({ scope, value }: Claim): string => `${scope}/${value}`;
  return {
    add(holder: Holder, claims: readonly PlannedClaim[]): void {
      for (const claim of claims) entries.getOrInsertComputed(keyOf(claim), () => []).push({ holder, claim });
    },
    find: (wanted: PlannedClaim): readonly Holder[] =>
      (entries.get(keyOf(wanted)) ?? []).filter(({ claim }) => collide(claim, wanted)).map(({ holder }) => holder),
  };
}

/** Returns a function that finds the holders of a claim in the whole cluster. */
export function indexStoredClaims(view: KindView): (claim: PlannedClaim) => readonly ObjectName[] {
  const ports = createClaimIndex<ObjectName>();
  for (const service of view.objects(serviceKind)) ports.add(nameOf(serviceKind, service), portsOfService(service));
  for (const { intent } of [...view.publishingVmIds].flatMap((id) => view.vm(id) ?? []))
    ports.add({ kind: "vm", project: intent.project, name: intent.name }, portsOfVm(intent.spec.network));
  return (claim) => [...ports.find(claim), view.claims(claim.scope).get(claim.value) ?? []].flat();
}
