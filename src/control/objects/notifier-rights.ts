/** A notifier of the cluster reads all projects, but lives in one. The operators of that one must not redirect it. Pure. */
import { isMessage } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { notifierKind } from "#kinds/declared/notifier.ts";
import { secretKind, versionOf } from "#kinds/declared/secret/secret.ts";
import { type KindView, nameOf, type ObjectOf } from "#kinds/kind.ts";
import { describePrincipal, hasRole, type Principal, requireRight } from "#model/access/principal.ts";

/** @throws BlixardError PERMISSION_DENIED */
export function requireNotifierRights(
  principal: Principal,
  view: Pick<KindView, "usersOf" | "objectById">,
  { before, after }: { readonly before: ObjectOf | undefined; readonly after: ObjectOf | undefined },
): void {
  if (before === after) return;
  if ([before, after].some((object) => isMessage(object, notifierKind.schema) && object.spec.cluster))
    requireAdmin(principal, "spec.cluster", "create, change or delete a notifier of the cluster");
  if (!isMessage(before, secretKind.schema) || !isMessage(after, secretKind.schema)) return;
  if (versionOf(before) === versionOf(after)) return;
  // A notifier follows the new value of its secret without another request.
  for (const user of view.usersOf(nameOf(secretKind, after)).values()) {
    const notifier = user.kind === notifierKind.name ? view.objectById(notifierKind, user.id) : undefined;
    if (notifier === undefined) continue;
    const what = `change secret ${after.metadata.name}, which notifier ${notifier.metadata.name} uses`;
    if (notifier.spec.cluster) requireAdmin(principal, "spec.value", what);
    for (const { right } of notifierKind.powers?.(notifier.spec) ?? [])
      requireRight(principal, right, "spec.value", what);
  }
}

function requireAdmin(principal: Principal, field: string, what: string): void {
  if (hasRole(principal, "admin")) return;
  const hint = "Such a notifier reports the problems of all projects. Ask an admin of the cluster.";
  throw new BlixardError("PERMISSION_DENIED", `${describePrincipal(principal)} may not ${what}`, { field, hint });
}
