/** Somebody who deploys must not be able to destroy the backups, or to end them without notice. Pure. */
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { type Principal, requireRight } from "#model/access/principal.ts";
import { readSelector } from "#model/network/network-texts.ts";
import { selects } from "#model/network/plan-connection.ts";
import type { VmIntent, VmSpec } from "#model/vm/vm.ts";

/** New labels must not take a VM out of a policy. @throws BlixardError PERMISSION_DENIED */
export function requireSamePolicies(
  view: KindView,
  principal: Principal | undefined,
  { name, project, spec }: Pick<VmIntent, "name" | "project"> & { readonly spec: Pick<VmSpec, "labels"> },
  labels: VmSpec["labels"],
  noun = "VM",
  field = "spec.labels",
): void {
  if (principal === undefined) return;
  for (const policy of view.objects(backupPolicyKind, { project })) {
    const selector = readSelector(policy.spec.select);
    if (!selects(selector, spec.labels) || selects(selector, labels)) continue;
    const what = `take ${noun} ${name} out of backup policy ${policy.metadata.name}`;
    requireRight(principal, "delete-backups", field, what);
  }
}

/** A policy also selects volumes by their own labels. @throws BlixardError PERMISSION_DENIED */
export function requireSamePoliciesOfVolume(
  { view, principal }: { readonly view: KindView; readonly principal?: Principal | undefined },
  { before, after }: { readonly before?: ObjectOf | undefined; readonly after?: ObjectOf | undefined },
): void {
  if (before === undefined || after === undefined) return;
  const { metadata } = before;
  requireSamePolicies(view, principal, { ...metadata, spec: metadata }, after.metadata.labels, "volume", "labels");
}
