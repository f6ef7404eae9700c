/** Makes a map of who talks to whom in a network. Pure. */
import type { Flow } from "#gen/api/blixard/v1/connection_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { DELETED_SUFFIX, GATEWAY, OUTSIDE } from "#model/network/network-texts.ts";
import { chooseEdges, type LaidOutMap, layOutMap, type MapEdge, type MapPlace, MAXIMUM_ENDS } from "./map-layout.ts";
import { stateName } from "./vm-texts.ts";

export interface MapSubjects {
  readonly flows: readonly Flow[];
  /** Names of the first VMs in the network. Others appear only if they have flows. */
  readonly vms: readonly string[];
  readonly vmCount: number;
  /** The names of each service's VMs. */
  readonly services: ReadonlyMap<string, readonly string[]>;
}

export interface MapEnd extends MapPlace {
  /** Links name their ends by this, because a VM and a service may have the same name. */
  readonly id: string;
  readonly name: string;
  readonly kind: "vm" | "service" | "outside" | "address" | "deleted";
}

export interface NetworkMap extends LaidOutMap<MapEnd> {
  /** VMs, services and addresses that did not fit. */
  readonly hiddenCount: number;
}

const SERVICE_PREFIX = "service/";

export function flowPortText({ protocol, port }: Flow): string {
  return protocol === "icmp" ? protocol : `${port}/${protocol}`;
}

/** If not everything fits, the first flows are shown: the node lists refused ones first, then the largest. */
export function planNetworkMap(subjects: MapSubjects): NetworkMap {
  const all = edgesOf(subjects);
  const { names, edges } = chooseEdges(all);
  const known = new Set([
    ...all.flatMap(({ source, target }) => [source, target]),
    ...subjects.services.keys().map((name) => SERVICE_PREFIX + name),
    ...subjects.vms,
  ]);
  const knownVmCount = [...known].filter((name) => kindOf(name) === "vm").length;
  for (const name of known) if (names.size < MAXIMUM_ENDS) names.add(name);

  const { placeOf, ...map } = layOutMap(names, edges, OUTSIDE);
  return {
    ...map,
    ends: [...names].map((id) => ({ id, name: nameOf(id), kind: kindOf(id), ...placeOf(id) })),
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

function edgesOf(subjects: MapSubjects): readonly MapEdge[] {
  const flows = subjects.flows.map((flow) => ({ ...flow, ...endsOf(flow, subjects) }));
  const groups = Map.groupBy(flows, ({ source, target, refused }) => `${source} ${target} ${refused}`);
  const ofFlows = [...groups.values()].flatMap((group): readonly MapEdge[] =>
    group.slice(0, 1).map(({ source, target, refused }) => ({
      source,
      target,
      kind: refused ? "refused" : "allowed",
      label: labelOf([...new Set(group.map(flowPortText))], refused),
      width: widthOf(group.reduce((sum, { bytes }) => sum + Number(bytes), 0)),
    })),
  );
  const ofServices = [...subjects.services].flatMap(([name, members]) => {
    const source = SERVICE_PREFIX + name;
    return members
      .filter((target) => !groups.has(`${source} ${target} false`))
      .map((target): MapEdge => ({ source, target, kind: "member", label: "", width: widthOf(0) }));
  });
  return [...ofFlows, ...ofServices].filter(({ source, target }) => source !== target);
}

function labelOf(ports: readonly string[], isRefused: boolean): string {
  return `${isRefused ? "✗ " : ""}${ports[0]}${ports.length > 1 ? ` +${ports.length - 1}` : ""}`;
}

function widthOf(bytes: number): number {
  return 1.25 + Math.max(0, Math.log10(bytes + 1) - 4) / 2;
}
