/**
 * Keeps the planner of placements between passes. Creating one takes time for every node, and most passes place a single
 * VM.
 */
import type { VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { pendingOf, placementSnapshot } from "./placement-snapshot.ts";
import { createPlacementPlanner, type PlacementDecision, type PlacementPlanner } from "./plan-placements.ts";

interface State {
  readonly planner: PlacementPlanner;
  readonly roomRevision: number;
  /** VMs with a node, when all decisions are in the view. */
  placedVms: number;
  /** Nodes of the VMs that were placed since the last pass began. */
  readonly decided: Map<string, string>;
}

export function createKeptPlanner(maximumVmsPerNode: number) {
  let leavingVms: readonly VmIntent[] = [];
  let state: State | undefined;
  /** The planner is from an earlier pass, and has placed nothing in this one. */
  let isKept = false;

  function create(view: StoreView): State {
    isKept = false;
    const planner = createPlacementPlanner(placementSnapshot(view, leavingVms, maximumVmsPerNode));
    return { planner, roomRevision: view.roomRevision, placedVms: countPlaced(view), decided: new Map() };
  }

  /** A decision may not have been written, and another VM may have come to a node instead. */
  function isValid(view: StoreView): boolean {
    if (state?.roomRevision !== view.roomRevision || state.placedVms !== countPlaced(view)) return false;
    return state.decided.entries().every(([vmId, nodeId]) => view.placements.get(vmId)?.value.nodeId === nodeId);
  }

  return {
    /**
     * Begins a pass. The planner of the last one is still valid if no VMs but its own have come to a node since, and none
     * has left one.
     * @param leaving VMs that will leave their nodes
     */
    begin(view: StoreView, leaving: readonly VmIntent[]): void {
      if (leaving.length > 0 || leavingVms.length > 0 || !isValid(view)) state = undefined;
      leavingVms = leaving;
      state?.decided.clear();
      isKept = state !== undefined;
    },
    place(view: StoreView, vm: VmIntent): PlacementDecision {
      const pending = pendingOf(view, vm);
      state ??= create(view);
      let decision = state.planner.place(pending);
      if (decision.nodeId === undefined && isKept) {
        // The reasons also depend on other changes, such as VMs that were stopped.
        state = create(view);
        decision = state.planner.place(pending);
      }
      if (decision.nodeId !== undefined) {
        state.placedVms++;
        state.decided.set(vm.id, decision.nodeId);
        // A new planner would not know this VM, which the view does not contain yet.
        isKept = false;
      }
      return decision;
    },
    forget() {
      state = undefined;
    },
  };
}

function countPlaced({ intents, unplacedVms }: StoreView): number {
  return intents.size - unplacedVms.size;
}
