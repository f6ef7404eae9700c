/**
 * Assigns waiting VMs to nodes, or returns why no node is suitable. Pure; `placement-reconciler.ts` writes the result.
 *
 * By default, VMs are spread: of all suitable nodes, it selects the one whose scarcest resource is least used
 * afterwards (for `pack`: most used), then the one with fewer VMs (`pack`: more), then the lower ID. So losing a node
 * affects fewer VMs, and neighbours disturb each other less. The disadvantage is fragmentation, which
 * `blixard.node.fragmentation` shows. The oldest VMs are placed first. A VM that fits nowhere does not block others.
 *
 * With two nodes, the server comes first instead (`moves/plan-return-to-server.ts`). Members of a group still spread.
 *
 * A VM keeps its node and its resources until it is deleted, even while it is stopped, so that it can always start
 * again. A refusal therefore shows what stopped VMs hold.
 */
import type { PlacementRefusal } from "#model/vm/vm-placement.ts";
import { vmHistoryLimits } from "#model/vm/vm-history.ts";
import { compareStrings } from "#store/cache/sorted-set.ts";
import { type Neighbour, type NeighbourIndex, siblingKeysOf } from "#store/cache/neighbour-index.ts";
import { createNeighbours, type Neighbours } from "./neighbours.ts";
import type { PendingVm, PlacementRules, SchedulableNode } from "./nodes-and-vms.ts";
import { explainRefusals, nameRefusals } from "./refusals.ts";
import { createRooms, type Fit, type Room } from "./rooms.ts";

export interface PlacementSnapshot {
  readonly nodes: readonly SchedulableNode[];
  /** VMs that already have a node. */
  readonly placed: Pick<NeighbourIndex, "of">;
  /** These placed VMs will move. */
  readonly leaving: Iterable<Neighbour>;
  readonly maximumVmsPerNode: number;
  /** This node gets every VM that it suits, unless the VM has its data elsewhere, or a sibling there. */
  readonly favouredNodeId?: string | undefined;
}

export interface PlacementDecision {
  readonly vmId: string;
  /** Undefined: it stays pending. */
  readonly nodeId: string | undefined;
  /** These explain why each node is not suitable. The list is empty if one was found. */
  readonly refusals: readonly PlacementRefusal[];
  readonly candidateCount: number;
  /** Number of suitable nodes. */
  readonly choiceCount: number;
  /** If a node was found, these explain why the first few others were not suitable. */
  readonly passedOver: readonly PlacementRefusal[];
}

/** Plans VM by VM. Each decision takes the earlier ones into account. */
export interface PlacementPlanner {
  place(vm: PendingVm): PlacementDecision;
}

/** Plans for the oldest VMs first, as far as the caller reads. */
export function planPlacements(
  snapshot: PlacementSnapshot,
  pending: readonly PendingVm[],
): IteratorObject<PlacementDecision> {
  const planner = createPlacementPlanner(snapshot);
  return pending
    .toSorted((left, right) => left.createTimeMs - right.createTimeMs || compareStrings(left.vmId, right.vmId))
    .values()
    .map((vm) => planner.place(vm));
}

export function createPlacementPlanner(snapshot: PlacementSnapshot): PlacementPlanner {
  const neighbours = createNeighbours(snapshot.placed, snapshot.leaving);
  const { rooms, fitOf, take } = createRooms(snapshot.nodes, snapshot.maximumVmsPerNode, neighbours);
  const candidateCount = rooms.length;

  function refuse({ vmId }: PendingVm, refusals: readonly PlacementRefusal[]): PlacementDecision {
    return { vmId, nodeId: undefined, refusals, candidateCount, choiceCount: 0, passedOver: [] };
  }

  return {
    place(vm) {
      const fit = fitOf(vm);
      const { best: usual, choiceCount } = chooseRoom(rooms, fit, vm.rules.placement);
      const preferred = findFirstSuitable(rooms, fit, preferredNodesOf(vm, snapshot.favouredNodeId, neighbours));
      const best = preferred ?? findApartFromSiblings(rooms, fit, vm, neighbours) ?? usual;
      const room = rooms[best];
      if (room === undefined) return refuse(vm, (fit.explanation ??= explainRefusals(rooms, fit.refusals, vm)));
      const passedOver =
        choiceCount === candidateCount ? [] : nameRefusals(rooms, fit.refusals, vm, vmHistoryLimits.refusals);
      const { labels, antiAffinity } = vm.rules;
      neighbours.add({ nodeId: room.id, project: vm.project, labels, antiAffinity, owner: vm.owner });
      take(best, vm);
      return { vmId: vm.vmId, nodeId: room.id, refusals: [], candidateCount, choiceCount, passedOver };
    },
  };
}

function preferredNodesOf(vm: PendingVm, favouredNodeId: string | undefined, neighbours: Neighbours) {
  const { preferredNodeIds = [], owner, project } = vm;
  if (favouredNodeId === undefined) return preferredNodeIds;
  if (preferredNodeIds.includes(favouredNodeId)) return [favouredNodeId, ...preferredNodeIds];
  // Members of other versions are about to go, so they do not count.
  const hasSibling =
    owner !== undefined && neighbours.countSiblings(project, siblingKeysOf(owner)[0], favouredNodeId) > 0;
  return hasSibling ? preferredNodeIds : [...preferredNodeIds, favouredNodeId];
}

function findFirstSuitable(rooms: readonly Room[], { shares }: Fit, nodeIds: readonly string[]): number | undefined {
  return nodeIds
    .map((nodeId) => rooms.findIndex(({ id }) => id === nodeId))
    .find((index) => !Number.isNaN(shares[index] ?? Number.NaN));
}

/** The members of a group avoid each other. Those of the same version count first, because the others are about to go. */
function findApartFromSiblings(
  rooms: readonly Room[],
  fit: Fit,
  { project, owner, rules }: PendingVm,
  neighbours: Neighbours,
): number | undefined {
  if (owner === undefined || rules.placement === "pack") return undefined;
  let { shares } = fit;
  for (const key of siblingKeysOf(owner)) {
    const counts = rooms.map(({ id }, index) =>
      Number.isNaN(shares[index]) ? Infinity : neighbours.countSiblings(project, key, id),
    );
    const fewest = Math.min(...counts);
    shares = shares.map((share, index) => (counts[index] === fewest ? share : Number.NaN));
  }
  return chooseRoom(rooms, { shares }, rules.placement).best;
}

/** Returns the index of the best node, or -1. */
function chooseRoom(
  rooms: readonly Room[],
  { shares }: Pick<Fit, "shares">,
  placement: PlacementRules["placement"],
): { readonly best: number; readonly choiceCount: number } {
  const sign = placement === "pack" ? -1 : 1;
  let best = -1;
  let bestShare = Number.POSITIVE_INFINITY;
  let choiceCount = 0;
  for (let index = 0; index < shares.length; index++) {
    const share = sign * (shares[index] ?? Number.NaN);
    if (Number.isNaN(share)) continue;
    choiceCount++;
    const isBetter =
      share < bestShare ||
      (share === bestShare && sign * (rooms[index]?.vmCount ?? 0) < sign * (rooms[best]?.vmCount ?? 0));
    if (best === -1 || isBetter) {
      best = index;
      bestShare = share;
    }
  }
  return { best, choiceCount };
}
