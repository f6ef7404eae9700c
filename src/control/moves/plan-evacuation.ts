/** Decides which VMs without lasting data are stopped, so that they leave a drive that has failed (`leave-drive.ts`). Pure. */
import { ruleOfVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { mustStartOver } from "../scheduler/leave-drive.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { planPlacements } from "../scheduler/plan-placements.ts";
import type { Departure } from "./plan-drain.ts";

/** A VM that fits on no other node stays, because its guest continues if the drive recovers. */
export function planEvacuation(view: StoreView, maximumVmsPerNode: number): readonly Departure[] {
  const leaving = view
    .nodesToLeave()
    .filter((node) => node.driveFault !== undefined && isAnswering(node))
    .flatMap((node) =>
      [...view.vmIdsOnNode(node.id)]
        .flatMap((vmId) => view.vm(vmId) ?? [])
        .filter((vm) => mayEvict(vm) && mustStartOver(node, vm)),
    )
    .map(({ intent }) => intent);
  if (leaving.length === 0) return [];
  const pending = leaving.map((intent) => pendingOf(view, intent));
  return planPlacements(placementSnapshot(view, leaving, maximumVmsPerNode), pending)
    .flatMap(({ vmId, nodeId }): Departure[] => {
      const placement = view.placements.get(vmId)?.value;
      return nodeId === undefined || placement === undefined ? [] : [{ kind: "eviction", placement }];
    })
    .toArray();
}

/** The group replaces a member that may overlap, which is quicker, and works while its guest cannot be ended. */
function mayEvict(vm: Vm): boolean {
  const { placement } = vm;
  return ruleOfVm(vm) === "exclusive" && placement?.isLeaving === false && currentMigration(placement) === undefined;
}
