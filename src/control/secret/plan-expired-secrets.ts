/** Decides which secrets leave the trash. Pure. */
import { TRASH } from "#kinds/kind.ts";
import { secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";
import { hasValue } from "#model/secret/secret-value.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { listTrash } from "#store/cache/trash-content.ts";
import { periodOfSecret, type SecretEntry } from "#store/cache/trashed-secrets.ts";
import type { Expiry } from "../loop/expiry.ts";

export function planExpiredSecrets(view: StoreView, expiry: Expiry): readonly StoredSecret[] {
  const deleted = [...view.objects(secretKind, { project: TRASH })];
  if (deleted.length === 0) return [];

  function hasExpired({ secret, holders }: SecretEntry): boolean {
    // Its day begins when the volume is attached or deleted, because only then does somebody miss the secret.
    if (holders.some(({ item }) => item === undefined)) return false;
    return expiry(periodOfSecret(secret)) <= 0 && holders.length === 0;
  }

  const expired = listTrash(view).flatMap((entry) =>
    entry.kind === "secret" && hasExpired(entry) ? [entry.secret] : [],
  );
  return [...expired, ...deleted.filter(({ spec }) => !hasValue(spec))];
}
