/**
 * Marks the authorities of a cluster that release 0.1.0 has created. `trust/certificates.ts` explains the marks.
 *
 * The servers sign the authority again with the same key. Replacing it would also work, but would revoke all tokens and
 * lock out the nodes that are down.
 */
import type { AuthorityState } from "#model/access/authority.ts";
import { isEarlierRelease } from "#model/cluster/release.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import type { AccessRepository } from "#store/repositories/access-repository.ts";
import { hasMarkedAuthority, markAuthority } from "#trust/certificates.ts";
import { isServer } from "./node-rights.ts";

/** A server has a certificate with a mark once it has registered with this release or a later one. */
const FIRST_MARKING_RELEASE = "0.2.0";

export function areMarked({ nodes }: AuthorityState): boolean {
  return nodes.every(({ certificatePem }) => hasMarkedAuthority(certificatePem));
}

/** Does nothing while a server would be taken for an agent. Call it again later, also after a conflict. */
export async function markAuthorities(
  repository: Pick<AccessRepository, "authorities" | "setAuthorities">,
  view: Pick<StoreView, "authorities" | "nodes" | "node" | "serverParts">,
  clusterId: string,
  options?: CallOptions,
): Promise<void> {
  if (areMarked(view.authorities)) return;
  const servers = view.nodes().filter(({ id, removed }) => !removed && isServer(view, id, Infinity));
  if (servers.length === 0 || servers.some(({ version }) => isEarlierRelease(version, FIRST_MARKING_RELEASE))) return;
  const previous = await repository.authorities(options);
  if (previous === undefined || previous.value.replacement !== undefined || areMarked(previous.value)) return;
  const marked = await Promise.all(previous.value.nodes.map((authority) => markAuthority(authority, clusterId)));
  await repository.setAuthorities({ previous, next: { ...previous.value, nodes: marked } }, options);
}
