/** Permissions come from the store, so changed roles and revoked users apply at the next call. */
import { grantsOf, hasKey, type KeyAccess, validKeys } from "#model/access/access.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { PresentedKey } from "#trust/certificate-holder.ts";
import { isServer } from "./node-rights.ts";

type AccessView = Pick<StoreView, "users" | "nodeKeys" | "serverParts" | "node">;

/** Undefined if the cluster does not accept the key. */
export function roleOfKey(view: AccessView, key: PresentedKey, nowMs: number): KeyAccess | undefined {
  const { identity, fingerprint } = key;
  if (identity.kind === "node") {
    const node = view.nodeKeys.get(identity.nodeId);
    if (node?.isRevoked === true || !hasKey(node, fingerprint)) return undefined;
    return isServer(view, identity.nodeId, nowMs) ? "server" : "node";
  }
  const user = view.users.get(identity.name);
  return user !== undefined && hasKey({ keys: validKeys(user, nowMs) }, fingerprint) ? grantsOf(user) : undefined;
}
