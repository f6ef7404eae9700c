/** Nobody may do through a secret what they may not do to the objects that name it. Pure. */
import { isMessage } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { hasRole, type Principal, requireRight } from "#model/access/principal.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { type Kind, type KindView, nameOf, type ObjectOf, PROJECT_KIND } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { secretKind, type StoredSecret, versionOf } from "#kinds/declared/secret/secret.ts";

/** @throws BlixardError PERMISSION_DENIED */
export function requireSecretRights(
  principal: Principal,
  view: Pick<KindView, "usersOf">,
  kind: Kind,
  { before, after }: { readonly before: ObjectOf | undefined; readonly after: ObjectOf | undefined },
): void {
  if (after === undefined) return;
  const { project, name, secretReferences } = after.metadata;
  // A second target would have the access of the first one at another place, as if that had been changed.
  for (const { secret, field } of kind.weakensBackups === undefined ? [] : secretReferences) {
    if (before?.metadata.secretReferences.some((earlier) => earlier.secret === secret)) continue;
    const [other] = view.usersOf({ kind: secretKind.name, project, name: secret }).values();
    if (other) requireRight(principal, "delete-backups", `spec.${field}`, `use a secret of ${titleOfObject(other)}`);
  }
  if (!isMessage(before, secretKind.schema) || !isMessage(after, secretKind.schema)) return;
  if (after.spec.purpose === "vms" || versionOf(before) === versionOf(after)) return;
  for (const user of view.usersOf(nameOf(secretKind, after)).values()) {
    const what = `change secret ${name}, which ${titleOfObject(user)} uses`;
    if (kindNamed(user.kind)?.weakensBackups !== undefined)
      requireRight(principal, "delete-backups", "spec.value", what);
    if (user.kind === PROJECT_KIND && !hasRole(principal, "admin")) {
      const hint = "Ask an admin of the cluster, because only they may change a project.";
      throw new BlixardError("PERMISSION_DENIED", `you may not ${what}`, { field: "spec.value", hint });
    }
  }
}

/** An admin may have deleted the access to a target so that operators cannot use it. @throws BlixardError PERMISSION_DENIED */
export function requireRightToRestore(principal: Principal | undefined, { spec }: StoredSecret): void {
  if (principal === undefined || !(spec.purpose === "backup-key" || spec.purpose.startsWith("s3-"))) return;
  requireRight(principal, "delete-backups", "item", "restore a secret of a backup target");
}
