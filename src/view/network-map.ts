/**
 * Lays out who talks to whom in a network: connections lead from left to right where they can. Pure.
 *
 * It is a small form of Sugiyama's method: break cycles, put each end in the column after its sources, keep a row free
 * wherever a line crosses a column, and order each column by the rows of its neighbours.
 */
import type { Flow } from "#gen/api/blixard/v1/connection_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { DELETED_SUFFIX, GATEWAY, OUTSIDE } from "#model/network/network-texts.ts";
import { stateName } from "./vm-texts.ts";

export interface MapSubjects {
  readonly flows: readonly Flow[];
  /** Names of the first VMs in the network. Others appear only if they have flows. */
  readonly vms: readonly string[];
  readonly vmCount: number;
  /** The names of each service's VMs. */
  readonly services: ReadonlyMap<string, readonly string[]>;
}

/** Rows may have fractions, because each column is centred. */
export interface MapPlace {
  readonly column: number;
  readonly row: number;
}

export interface MapEnd extends MapPlace {
  /** Links name their ends by this, because a VM and a service may have the same name. */
  readonly id: string;
  readonly name: string;
  readonly kind: "vm" | "service" | "outside" | "address" | "deleted";
}

export interface MapLink {
  readonly source: string;
  readonly target: string;
  /** "member" leads from a service to one of its VMs. */
  readonly kind: "allowed" | "refused" | "member";
  readonly ports: readonly string[];
  readonly bytes: number;
  /** The line passes one place in each column, from left to right. */
  readonly way: readonly MapPlace[];
  /** The target is on the left. */
  readonly isBackwards: boolean;
}

export interface NetworkMap {
  readonly ends: readonly MapEnd[];
  readonly links: readonly MapLink[];
  readonly columnCount: number;
  readonly rowCount: number;
  /** VMs, services and addresses that did not fit. */
  readonly hiddenCount: number;
}

export const MAXIMUM_ENDS = 30;
const MAXIMUM_LINKS = 60;
const SERVICE_PREFIX = "service/";

type Edge = Omit<MapLink, "way" | "isBackwards">;

export function flowPortText({ protocol, port }: Flow): string {
  return protocol === "icmp" ? protocol : `${port}/${protocol}`;
}

/** If not everything fits, the first flows are shown: the node lists refused ones first, then the largest. */
export function planNetworkMap(subjects: MapSubjects): NetworkMap {
  const all = edgesOf(subjects);
  const names = new Set<string>();
  const edges: Edge[] = [];
  for (const edge of all) {
    const added = [edge.source, edge.target].filter((name) => !names.has(name));
    if (names.size + added.length > MAXIMUM_ENDS || edges.length === MAXIMUM_LINKS) continue;
    for (const name of added) names.add(name);
    edges.push(edge);
  }
  const known = new Set([
    ...all.flatMap(({ source, target }) => [source, target]),
    ...subjects.services.keys().map((name) => SERVICE_PREFIX + name),
    ...subjects.vms,
  ]);
  const knownVmCount = [...known].filter((name) => kindOf(name) === "vm").length;
  for (const name of known) if (names.size < MAXIMUM_ENDS) names.add(name);

  const columnOf = assignColumns(names, edges);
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
    ends: [...names].map((id) => ({ id, name: nameOf(id), kind: kindOf(id), ...placeOf(id) })),
    links: edges.map((edge, index) => ({
      ...edge,
      way: ways[index]?.stops.map(placeOf) ?? [],
      isBackwards: columnOf(edge.source) > columnOf(edge.target),
    })),
    columnCount: columns.length,
    rowCount,
    hiddenCount: known.size - names.size + Math.max(0, subjects.vmCount - knownVmCount),
  };
}

function nameOf(id: string): string {
  return id.replace(SERVICE_PREFIX, "").replace(DELETED_SUFFIX, "");
}

/** Names have no dots. */
function kindOf(id: string): MapEnd["kind"] {
  if (id === OUTSIDE) return "outside";
  if (id.endsWith(DELETED_SUFFIX)) return "deleted";
  if (id.startsWith(SERVICE_PREFIX)) return "service";
  return id === GATEWAY || /[.:]/.test(id) ? "address" : "vm";
}

/** A flow does not say whether its source is a service, so the name decides that. */
function endsOf({ source, target, targetIsService }: Flow, { vms, services }: MapSubjects) {
  const idOf = (name: string, isService = services.has(name) && !vms.includes(name)): string =>
    isService ? SERVICE_PREFIX + name : name;
  return { source: idOf(source), target: idOf(target, targetIsService) };
}

/** Only a connection of a VM or from outside can be tried again, and only while its target exists. */
export function canExplain(flow: Flow, subjects: MapSubjects): boolean {
  const { source, target } = endsOf(flow, subjects);
  return ["vm", "outside"].includes(kindOf(source)) && kindOf(target) !== "deleted";
}

export interface EndState {
  readonly text: string;
  /** It has the colour of this state of a VM. */
  readonly like: string;
}

/** Only VMs and services have a state. */
export function stateOfEnd(
  { kind, name }: MapEnd,
  vms: readonly Vm[],
  services: readonly Service[],
): EndState | undefined {
  if (kind === "service") {
    const { servingCount = 0, selectedCount = 0 } =
      services.find(({ metadata }) => metadata?.name === name)?.status ?? {};
    const like = servingCount === 0 ? "failed" : servingCount < selectedCount ? "pending" : "running";
    return { text: `${servingCount} of ${selectedCount}`, like };
  }
  const status = vms.find((vm) => vm.name === name)?.status;
  if (kind !== "vm" || status === undefined) return undefined;
  const state = stateName(status.state);
  const failsCheck = state === "running" && status.checks.some(({ passing }) => !passing);
  return failsCheck ? { text: "fails a check", like: "failed" } : { text: state, like: state };
}

function edgesOf(subjects: MapSubjects): readonly Edge[] {
  const flows = subjects.flows.map((flow) => ({ ...flow, ...endsOf(flow, subjects) }));
  const groups = Map.groupBy(flows, ({ source, target, refused }) => `${source} ${target} ${refused}`);
  const ofFlows = [...groups.values()].flatMap((group): readonly Edge[] =>
    group.slice(0, 1).map(({ source, target, refused }) => ({
      source,
      target,
      kind: refused ? "refused" : "allowed",
      ports: [...new Set(group.map(flowPortText))],
      bytes: group.reduce((sum, { bytes }) => sum + Number(bytes), 0),
    })),
  );
  const ofServices = [...subjects.services].flatMap(([name, members]) => {
    const source = SERVICE_PREFIX + name;
    return members
      .filter((target) => !groups.has(`${source} ${target} false`))
      .map((target): Edge => ({ source, target, kind: "member", ports: [], bytes: 0 }));
  });
  return [...ofFlows, ...ofServices].filter(({ source, target }) => source !== target);
}

/** The reverse of the order in which a depth-first search leaves the ends follows all edges but those that close a cycle. */
function assignColumns(names: ReadonlySet<string>, edges: readonly Edge[]): (name: string) => number {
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
  const rank = (name: string): number => (name === OUTSIDE ? 2 : Number(edges.some(({ source }) => source === name)));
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
