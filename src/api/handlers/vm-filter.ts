/** Selects the VMs of a list or a watch. */
import type { VmFilter as VmFilterMessage } from "#gen/api/blixard/v1/vm_pb.ts";
import { invalid, parseLabels, parseNodeId } from "#model/names.ts";
import { nodeNotFound } from "#model/not-found.ts";
import type { Vm, VmState } from "#model/vm/vm.ts";
import { type Principal, type ProjectSelection, selectProjects } from "#model/access/principal.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmStateCodec } from "#wire/enum-codec.ts";

export interface VmFilter {
  /** Undefined: on any node or none. */
  readonly nodeId: string | undefined;
  readonly isSelected: (project: string) => boolean;
  readonly matches: (vm: Vm) => boolean;
}

/** @throws BlixardError INVALID_ARGUMENT, NODE_NOT_FOUND */
export function parseVmFilter(
  request: ProjectSelection & { readonly filter?: VmFilterMessage | undefined },
  principal: Principal,
  view: StoreView,
): VmFilter {
  const message = request.filter;
  const isSelected = selectProjects(principal, request);
  const labels = Object.entries(parseLabels(message?.labels, "filter.labels"));
  const states = new Set((message?.states ?? []).map(parseState));
  const nodeId = message?.nodeId === undefined ? undefined : parseNodeId(message.nodeId, "filter.nodeId");
  if (nodeId !== undefined && view.node(nodeId) === undefined && view.vmIdsOnNode(nodeId).size === 0)
    throw nodeNotFound(nodeId);
  return {
    nodeId,
    isSelected,
    matches: ({ intent, placement, status }) =>
      isSelected(intent.project) &&
      (nodeId === undefined || placement?.nodeId === nodeId) &&
      (states.size === 0 || states.has(status.state)) &&
      labels.every(([key, value]) => intent.spec.labels[key] === value),
  };
}

/**
 * Reads no VM of other projects, because the token of a page names the last VM that was read.
 * @param after as `pageNameOf` returns it
 */
export function* vmsInOrder(view: StoreView, isSelected: VmFilter["isSelected"], after = ""): Generator<Vm> {
  const [firstProject = "", afterName] = after.split(" ");
  const projects = [...view.vmUsage.keys()].filter((project) => project >= firstProject && isSelected(project));
  for (const project of projects.toSorted())
    yield* view.vmsByName(project, project === firstProject ? afterName : undefined);
}

/** All that may match, in any order. */
export function candidatesOf(view: StoreView, { nodeId }: VmFilter): Vm[] {
  return nodeId === undefined ? [...view.vms()] : [...view.vmIdsOnNode(nodeId)].flatMap((id) => view.vm(id) ?? []);
}

function parseState(wire: number, index: number): VmState {
  const state = vmStateCodec.fromWire(wire);
  if (state !== undefined) return state;
  throw invalid(`filter.states[${index}]`, `${wire} is not a state`, "Use the states that `VmState` lists.");
}
