/** Counts the objects in a snapshot of V8's heap. Unlike its bytes, they do not depend on what V8 has compiled. Pure. */

export interface HeapSnapshot {
  readonly snapshot: {
    readonly meta: {
      readonly node_fields: readonly string[];
      readonly node_types: readonly [readonly string[]];
      readonly edge_fields: readonly string[];
      readonly edge_types: readonly [readonly string[]];
    };
  };
  readonly nodes: readonly number[];
  readonly edges: readonly number[];
  readonly strings: readonly string[];
}

const COUNTED = new Set(["object", "closure", "string", "concatenated string", "sliced string"]);
/** These belong to the compiler, and so does what only they hold. */
const IGNORED = new Set(["code", "object shape"]);
/** These refer to objects that are garbage already, or that only others keep alive. */
const WEAK_HOLDERS = new Set(["(Internalized strings)", "FinalizationRegistry"]);
/** Node.js keeps a list for each duration until it is over, also if its timers were cleared. The timers do count. */
const TIMER_LIST = "TimersList";
const NAMED_EDGES = new Set(["property", "context"]);
const NAMES_IN_PATH = 3;

/**
 * Returns the number of objects and texts by their path, which has the last variables and fields that lead to them.
 * @param skipped what only these variables and fields hold does not count. Each is a name, or the last two of a path
 */
export function countHeapObjects(heap: HeapSnapshot, skipped: ReadonlySet<string>): Map<string, number> {
  const { nodes, edges, strings } = heap;
  const {
    node_fields: nodeFields,
    node_types: nodeTypes,
    edge_fields: edgeFields,
    edge_types: edgeTypes,
  } = heap.snapshot.meta;
  const ofNode = (node: number, field: string): number => nodes[node + nodeFields.indexOf(field)] ?? 0;
  const ofEdge = (edge: number, field: string): number => edges[edge + edgeFields.indexOf(field)] ?? 0;

  // A node is its offset in `nodes`. Its edges follow those of the node before it.
  const firstEdges = new Map<number, number>();
  for (let node = 0, edge = 0; node < nodes.length; node += nodeFields.length) {
    firstEdges.set(node, edge);
    edge += ofNode(node, "edge_count") * edgeFields.length;
  }

  const counts = new Map<string, number>();
  const paths = new Map<number, readonly string[]>([[0, []]]);
  // The loop also visits the nodes that it adds.
  for (const [node, path] of paths) {
    const type = nodeTypes[0][ofNode(node, "type")] ?? "";
    const title = strings[ofNode(node, "name")] ?? "";
    if (IGNORED.has(type) || WEAK_HOLDERS.has(title)) continue;
    if (COUNTED.has(type) && title !== TIMER_LIST) counts.set(path.join("."), (counts.get(path.join(".")) ?? 0) + 1);
    for (let index = 0; index < ofNode(node, "edge_count"); index++) {
      const edge = (firstEdges.get(node) ?? 0) + index * edgeFields.length;
      const [edgeType = "", target] = [edgeTypes[0][ofEdge(edge, "type")], ofEdge(edge, "to_node")];
      const name = NAMED_EDGES.has(edgeType) ? strings[ofEdge(edge, "name_or_index")] : undefined;
      if (edgeType === "weak" || paths.has(target)) continue;
      if (name !== undefined && (skipped.has(name) || skipped.has(`${path.at(-1)}.${name}`))) continue;
      paths.set(target, name === undefined ? path : [...path, name].slice(-NAMES_IN_PATH));
    }
  }
  return counts;
}
