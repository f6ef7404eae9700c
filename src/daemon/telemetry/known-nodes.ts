/**
 * Nodes of the cluster for Prometheus's discovery. The metrics server starts before the store, so nothing is known
 * until this node is registered. After that, the last known list is used, even if the store is unreachable.
 */
import type { StoreView } from "#store/cache/store-view.ts";
import type { KnownNodes } from "#telemetry/http/prometheus-discovery.ts";

export interface KnownNodesSource {
  readonly nodeId: string;
  /** Undefined while this node is not a server. */
  readonly view: () => Pick<StoreView, "cluster" | "nodes"> | undefined;
  /** Time of the store's last response, Unix time in ms. */
  readonly confirmedTimeMs: () => number | undefined;
}

export interface KnownNodesBoard {
  readonly read: () => KnownNodes | undefined;
  /** Called once, when this node has registered. */
  follow(source: KnownNodesSource): void;
}

export function createKnownNodesBoard(): KnownNodesBoard {
  let source: KnownNodesSource | undefined;
  return {
    read: () => (source === undefined ? undefined : readKnownNodes(source)),
    follow: (followed) => void (source = followed),
  };
}

function readKnownNodes({ nodeId, view, confirmedTimeMs }: KnownNodesSource): KnownNodes | undefined {
  const present = view();
  if (present === undefined) return undefined;
  const nodes = present.nodes();
  const confirmed = confirmedTimeMs();
  // The view may not contain the registration yet.
  if (confirmed === undefined || !nodes.some(({ id }) => id === nodeId)) return undefined;
  return { cluster: present.cluster, ownNodeId: nodeId, nodes, confirmedTimeMs: confirmed };
}
