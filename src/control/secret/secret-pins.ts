/** Finds the values of a secret that its users still need. Pure. */
import type { SecretVersions } from "#model/secret/vm-secrets.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { heldSettings } from "#model/vm/vm-intent.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { type KindView, nameOf } from "#kinds/kind.ts";
import { secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";

/** Returns the numbers of the older values that no user pins. */
export function unpinnedVersions(view: KindView, secret: StoredSecret): readonly number[] {
  const unpinned = new Set(secret.assigned?.versions.slice(1).map(({ number }) => number));
  for (const user of view.usersOf(nameOf(secretKind, secret)).values()) {
    if (unpinned.size === 0) break;
    const kind = kindNamed(user.kind);
    const object = kind && view.objectById(kind, user.id);
    const all =
      object === undefined
        ? pinsOfVm(view.vm(user.id)?.intent)
        : (kind?.vm?.pinned(object).map(({ secretVersions }) => secretVersions) ?? []);
    for (const pins of all) unpinned.delete(pins?.[secret.metadata.name] ?? 0);
  }
  return [...unpinned];
}

function pinsOfVm(intent: VmIntent | undefined): readonly (SecretVersions | undefined)[] {
  return (intent ? heldSettings(intent) : []).map(({ secretVersions }) => secretVersions);
}

export function withoutVersions(secret: StoredSecret, removed: readonly number[]): StoredSecret {
  const { assigned } = secret;
  if (assigned === undefined) return secret;
  const versions = assigned.versions.filter(({ number }) => !removed.includes(number));
  const values = Object.entries(assigned.olderValues).filter(([number]) => !removed.includes(Number(number)));
  return { ...secret, assigned: { ...assigned, versions, olderValues: Object.fromEntries(values) } };
}
