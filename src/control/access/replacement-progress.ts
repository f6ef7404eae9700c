/** Finds out who has not yet taken part in a replacement of the certificate authorities. Pure. */
import type { CertifiedKey } from "#model/access/access.ts";
import { type AuthorityState, type ReplacementStep, replacementSteps } from "#model/access/authority.ts";
import { fulfils } from "#model/cluster/held-trust.ts";
import { nodeIdsWithMember } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { wantedTrust } from "#trust/authority-replacement.ts";

export type ProgressView = Pick<StoreView, "nodes" | "nodeKeys" | "serverParts" | "users">;

export const stepDescriptions: Readonly<Record<ReplacementStep, string>> = {
  peers_trust: "the stores of the servers restart to trust their new authority",
  peers_switch: "the stores of the servers get new certificates",
  peers_drop: "the stores of the servers restart to refuse their old authority",
  peers_key: "the key of the store's new authority is saved",
  nodes_trust: "the nodes learn their new authority",
  nodes_switch: "the nodes get new certificates",
  nodes_drop: "the nodes refuse their old authority",
};

/**
 * The nodes for which the present step waits. It waits for every member of the consensus, also for one that is down,
 * because one member that trusts the old authority opens the whole store. Other nodes that are down are left behind.
 */
export function pendingNodes(state: AuthorityState, view: ProgressView): readonly string[] {
  const { replacement } = state;
  if (replacement === undefined) return [];
  if (replacement.step === "peers_key") return replacement.keyHolderId === undefined ? [] : [replacement.keyHolderId];
  if (replacement.step.startsWith("nodes_")) {
    const alive = view.nodes().flatMap(({ id, alive }) => (alive ? [id] : []));
    return alive.filter((id) => awaitsTrustReport(state, view, id)).toSorted();
  }
  const members = nodeIdsWithMember(view);
  return members.filter((id) => !fulfils(view.nodeKeys.get(id)?.memberTrust, wantedTrust(state, "peers"))).toSorted();
}

export function awaitsTrustReport(state: AuthorityState, view: Pick<StoreView, "nodeKeys">, nodeId: string): boolean {
  if (state.replacement?.step.startsWith("nodes_") !== true) return false;
  return !fulfils(view.nodeKeys.get(nodeId)?.trust, wantedTrust(state, "nodes"));
}

/** The nodes that are down, and have no certificate from the newest authority. A server gets one by itself. */
export function missedNodes(state: AuthorityState, view: ProgressView): readonly string[] {
  const isServer = (id: string): boolean => view.serverParts.get(id)?.value.invitation !== undefined;
  const hasMissed = (id: string): boolean => view.nodeKeys.get(id)?.keys.every((key) => isOld(key, state)) === true;
  return view
    .nodes()
    .flatMap(({ id, alive }) => (!alive && !isServer(id) && hasMissed(id) ? [id] : []))
    .toSorted();
}

/** The users with a device whose certificate is still valid, and from an old authority. */
export function pendingUsers(state: AuthorityState, view: ProgressView, nowMs: number): readonly string[] {
  const isPending = (key: CertifiedKey): boolean => key.expireTimeMs > nowMs && isOld(key, state);
  return [...view.users.values()].flatMap(({ name, keys }) => (keys.some(isPending) ? [name] : [])).toSorted();
}

function isOld({ generation = 0 }: CertifiedKey, state: AuthorityState): boolean {
  const step = state.replacement?.step;
  const isSwitchAhead = step !== undefined && replacementSteps.indexOf(step) < replacementSteps.indexOf("nodes_switch");
  return isSwitchAhead || generation < state.generation;
}
