/**
 * Lists all that only one object can have in one form, wherever the cluster records it: the claims in the store, the
 * ports that the scheduler gives out, and the volumes that have not left their VMs yet. Changes nothing.
 */
import { claimOfPort, collide, findHolders, isSameClaim } from "#kinds/claims.ts";
import type { Claim, Kind, KindView, ObjectName, ObjectOf } from "#kinds/kind.ts";
import { linksOf } from "#kinds/links.ts";
import { claimOfVolume, linksOfVm } from "#kinds/vm-links.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { fixedPortsOf, type VmNetwork } from "#model/vm/vm-network.ts";
import { isOwn, volumesOf } from "#model/vm/vm-volumes.ts";

function portsOfVm(network: VmNetwork): readonly Claim[] {
  return fixedPortsOf(network).map((port) => claimOfPort("spec.network.user.ports", port));
}

export function heldByObject(kind: Kind, object: ObjectOf | undefined): readonly Claim[] {
  return linksOf(kind, object).claims;
}

/** It leaves out what the server has only just chosen, because the write chooses again. */
export function wantedByObject(kind: Kind, before: ObjectOf | undefined, after: ObjectOf): readonly Claim[] {
  const certain = heldByObject(kind, { ...after, assigned: before?.assigned });
  return heldByObject(kind, after).filter((claim) => certain.some((each) => isSameClaim(each, claim)));
}

export function heldByVm(vm: Vm): readonly Claim[] {
  const volumes = volumesOf(vm).filter((disk) => !isOwn(disk));
  return [...wantedByVm(vm.intent), ...volumes.map(({ name }) => claimOfVolume(vm.intent.project, name))];
}

export function wantedByVm(intent: Pick<VmIntent, "project" | "spec" | "networkAddress">): readonly Claim[] {
  return [...portsOfVm(intent.spec.network), ...linksOfVm(intent).claims];
}

/** Finds the holders of a claim among those that were added. */
export function createClaimIndex<Holder>() {
  const entries = new Map<string, { readonly holder: Holder; readonly claim: Claim }[]>();
  const keyOf = ({ scope, value }: Claim): string => `${scope}/${value}`;
  return {
    add(holder: Holder, claims: readonly Claim[]): void {
      for (const claim of claims) entries.getOrInsertComputed(keyOf(claim), () => []).push({ holder, claim });
    },
    find: (wanted: Claim): readonly Holder[] =>
      (entries.get(keyOf(wanted)) ?? []).filter(({ claim }) => collide(claim, wanted)).map(({ holder }) => holder),
  };
}

/** Returns a function that finds the holders of a claim in the whole cluster. */
export function indexStoredClaims(view: KindView): (claim: Claim) => readonly ObjectName[] {
  const ports = createClaimIndex<ObjectName>();
  for (const { intent } of [...view.publishingVmIds].flatMap((id) => view.vm(id) ?? []))
    ports.add({ kind: "vm", project: intent.project, name: intent.name }, portsOfVm(intent.spec.network));
  return (claim) => [...ports.find(claim), ...findHolders(view, claim)];
}
