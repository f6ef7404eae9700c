/**
 * Lists all that only one object can have in one form, wherever the cluster records it: the claims in the store, and
 * the volumes that have not left their VMs yet. Changes nothing.
 */
import { collide, isSameClaim } from "#kinds/claims.ts";
import type { Claim, Kind, ObjectOf } from "#kinds/kind.ts";
import { linksOf } from "#kinds/links.ts";
import { claimOfVolume, linksOfVm } from "#kinds/declared/vm-links.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { isOwn, volumesOf } from "#disks/rules/vm-volumes.ts";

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
  return linksOfVm(intent).claims;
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
