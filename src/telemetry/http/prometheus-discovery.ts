/**
 * `/discovery/prometheus` lists all nodes of the cluster as targets, in the format of Prometheus's `http_sd` and
 * `file_sd`. Every node can answer from its cache.
 *
 * `job` and `instance` are the same as for metrics sent over OTLP, and no other labels stay on the series, so both
 * paths give equal series. Other labels are `__meta_…`, for relabelling. Lost nodes stay in the list, so that their
 * `up` is 0 instead of missing. If nothing is known, the response is an error: Prometheus then keeps its targets, while
 * an empty list would remove them.
 */
import type { Clock } from "#base/clock.ts";
import type { MetricsEndpoint, Node } from "#model/cluster/node.ts";

export interface KnownNodes {
  readonly cluster: { readonly id: string; readonly name: string } | undefined;
  readonly ownNodeId: string;
  readonly nodes: readonly Node[];
  /** When this information was last confirmed, Unix time in ms. */
  readonly confirmedTimeMs: number;
}

export interface TargetGroup {
  readonly targets: readonly [address: string];
  readonly labels: Readonly<Record<string, string>>;
}

export interface DiscoveryAnswer {
  /** JSON. */
  readonly body: Buffer;
  readonly ageSeconds: number;
}

export const DISCOVERY_PATH = "/discovery/prometheus";

/** The list is created at most once in this time. */
const MINIMUM_INTERVAL_MS = 1_000;

/** @param known returns undefined while nothing is known */
export function createDiscovery(
  known: () => KnownNodes | undefined,
  clock: Clock,
): { answer(): DiscoveryAnswer | undefined } {
  let last: { readonly body: Buffer; readonly madeMs: number; readonly confirmedTimeMs: number } | undefined;
  return {
    answer() {
      const nowMs = clock.monotonicMs();
      if (last === undefined || nowMs - last.madeMs >= MINIMUM_INTERVAL_MS) {
        const nodes = known();
        if (nodes === undefined) return undefined;
        const body = Buffer.from(`${JSON.stringify(planTargetGroups(nodes))}\n`);
        last = { body, madeMs: nowMs, confirmedTimeMs: nodes.confirmedTimeMs };
      }
      const ageSeconds = Math.max(0, Math.floor((clock.now() - last.confirmedTimeMs) / 1_000));
      return { body: last.body, ageSeconds };
    },
  };
}

/** One group for each node with a metrics page, sorted by ID. */
export function planTargetGroups({ cluster, ownNodeId, nodes }: KnownNodes): readonly TargetGroup[] {
  const chosen = new Map<string, { readonly node: Node; readonly metrics: MetricsEndpoint }>();
  const inOrder = nodes.toSorted((left, right) => (left.id < right.id ? -1 : 1));
  for (const node of inOrder) {
    const { metrics } = node;
    if (metrics === undefined) continue;
    // If two nodes have the same address, only one can be there. Its metrics must not get the labels of the other.
    const other = chosen.get(metrics.address)?.node;
    if (other === undefined || isMoreLikelyAt(node, other, ownNodeId)) chosen.set(metrics.address, { node, metrics });
  }
  return [...chosen.values()]
    .toSorted((left, right) => (left.node.id < right.node.id ? -1 : 1))
    .map(({ node, metrics }) => ({ targets: [metrics.address], labels: labelsOf(node, metrics, cluster) }));
}

/** Prefers this node, then a live node, then the one that started last. */
function isMoreLikelyAt(node: Node, other: Node, ownNodeId: string): boolean {
  if (node.id === ownNodeId || other.id === ownNodeId) return node.id === ownNodeId;
  if (node.alive !== other.alive) return node.alive;
  return node.startTimeMs > other.startTimeMs;
}

function labelsOf(
  node: Node,
  { scheme, path, job, instance }: MetricsEndpoint,
  cluster: KnownNodes["cluster"],
): TargetGroup["labels"] {
  return {
    job,
    instance,
    __scheme__: scheme,
    __metrics_path__: path,
    __meta_blixard_node_id: node.id,
    __meta_blixard_node_state: node.alive ? "ready" : "down",
    __meta_blixard_node_schedulable: String(!node.cordoned),
    __meta_blixard_node_server: String(node.server),
    __meta_blixard_node_version: node.version,
    __meta_blixard_runtime_driver: node.driver,
    __meta_blixard_runtime_accelerator: node.accelerator,
    ...(cluster === undefined
      ? {}
      : { __meta_blixard_cluster_id: cluster.id, __meta_blixard_cluster_name: cluster.name }),
  };
}
