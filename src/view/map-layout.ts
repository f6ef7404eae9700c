/**
 * Lays out a map whose lines lead from left to right where they can. Pure.
 *
 * It is a small form of Sugiyama's method: break cycles, put each end in the column after its sources, keep a row free
 * wherever a line crosses a column, and order each column by the rows of its neighbours.
 */

/** Rows may have fractions, because each column is centred. */
export interface MapPlace {
  readonly column: number;
  readonly row: number;
}

export interface MapEdge {
  readonly source: string;
  readonly target: string;
  /** "member" leads from a service to one of its VMs. */
  readonly kind: "allowed" | "refused" | "failing" | "member";
  /** It may be empty. */
  readonly label: string;
  readonly width: number;
}

export interface MapLink extends MapEdge {
  /** The line passes one place in each column, from left to right. */
  readonly way: readonly MapPlace[];
  /** The target is on the left. */
  readonly isBackwards: boolean;
}

export interface LaidOutMap<End extends MapPlace> {
  readonly ends: readonly End[];
  readonly links: readonly MapLink[];
  readonly columnCount: number;
  readonly rowCount: number;
}

export const MAXIMUM_ENDS = 30;
const MAXIMUM_LINKS = 60;

/** Returns the first edges that fit on a map, and their ends. */
export function chooseEdges(all: readonly MapEdge[]): {
  readonly names: Set<string>;
  readonly edges: readonly MapEdge[];
} {
  const names = new Set<string>();
  const edges: MapEdge[] = [];
  for (const edge of all) {
    const added = [edge.source, edge.target].filter((name) => !names.has(name));
    if (names.size + added.length > MAXIMUM_ENDS || edges.length === MAXIMUM_LINKS) continue;
    for (const name of added) names.add(name);
    edges.push(edge);
  }
  return { names, edges };
}

/** @param first this end is on the left, if it is among the names */
export function layOutMap(names: ReadonlySet<string>, edges: readonly MapEdge[], first: string) {
  const columnOf = assignColumns(names, edges, first);
  // A way names its ends, and between them the free rows that it needs.
  const ways = edges.map(({ source, target }, index) => {
    const [left = "", right = ""] = [source, target].toSorted((one, other) => columnOf(one) - columnOf(other));
    const between = Array.from({ length: columnOf(right) - columnOf(left) - 1 }, (_, step) => `${index} ${step}`);
    return { firstColumn: columnOf(left), stops: [left, ...between, right] };
  });
  const columns: Set<string>[] = [];
  const put = (column: number, stop: string): void => void (columns[column] ??= new Set()).add(stop);
  for (const { firstColumn, stops } of ways) for (const [step, stop] of stops.entries()) put(firstColumn + step, stop);
  // Ends without connections fill the shortest columns.
  for (const name of names) {
    if (columns.some((column) => column.has(name))) continue;
    const sizes = Array.from({ length: Math.max(3, columns.length) }, (_, column) => columns[column]?.size ?? 0);
    put(sizes.indexOf(Math.min(...sizes)), name);
  }
  const rowCount = Math.max(0, ...columns.map(({ size }) => size));
  const places = assignRows(
    columns,
    ways.map(({ stops }) => stops),
    rowCount,
  );
  const placeOf = (stop: string): MapPlace => places.get(stop) ?? { column: 0, row: 0 };
  return {
    placeOf,
    links: edges.map((edge, index) => ({
      ...edge,
      way: ways[index]?.stops.map(placeOf) ?? [],
      isBackwards: columnOf(edge.source) > columnOf(edge.target),
    })),
    columnCount: columns.length,
    rowCount,
  };
}

/** The reverse of the order in which a depth-first search leaves the ends follows all edges but those that close a cycle. */
function assignColumns(names: ReadonlySet<string>, edges: readonly MapEdge[], first: string): (name: string) => number {
  const order: string[] = [];
  const visited = new Set<string>();
  // Only working connections decide the direction. A refused connection may then lead backwards.
  const working = edges.filter(({ kind }) => kind !== "refused");
  const visit = (name: string): void => {
    if (visited.has(name)) return;
    visited.add(name);
    for (const { source, target } of working) if (source === name) visit(target);
    order.unshift(name);
  };
  // If nothing else decides, the names that are visited last are on the left.
  const rank = (name: string): number => (name === first ? 2 : Number(edges.some(({ source }) => source === name)));
  for (const name of [...names].toSorted().toSorted((left, right) => rank(left) - rank(right))) visit(name);
  const columns = new Map<string, number>();
  for (const name of order) {
    const neighbours = edges.flatMap(({ source, target }) =>
      source === name ? target : target === name ? source : [],
    );
    columns.set(name, Math.max(-1, ...neighbours.map((other) => columns.get(other) ?? -1)) + 1);
  }
  return (name) => columns.get(name) ?? 0;
}

function assignRows(
  columns: readonly ReadonlySet<string>[],
  ways: readonly (readonly string[])[],
  rowCount: number,
): ReadonlyMap<string, MapPlace> {
  const places = new Map<string, MapPlace>();
  const meanRowBefore = (stop: string): number => {
    const rows = ways.flatMap((stops) => places.get(stops[stops.indexOf(stop) - 1] ?? "")?.row ?? []);
    const isConnected = ways.some((stops) => stops.includes(stop));
    return rows.length === 0 ? rowCount + (isConnected ? 0 : 1) : rows.reduce((sum, row) => sum + row) / rows.length;
  };
  for (const [column, stops] of columns.entries()) {
    // Names break ties, so that the map does not change with the order of the flows.
    const sorted = [...stops].toSorted().toSorted((left, right) => meanRowBefore(left) - meanRowBefore(right));
    for (const [index, stop] of sorted.entries())
      places.set(stop, { column, row: index + (rowCount - stops.size) / 2 });
  }
  return places;
}
