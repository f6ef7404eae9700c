/**
 * Gives VMs with two disk copies a second node. It begins a copy when the guest runs and has none. It ends copies on
 * nodes that leave the cluster. If a second node is lost, the first one ends the copy, and this loop begins another.
 */
import { vmDiskCopyMissing } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { completeDiskCopy } from "#model/vm/disk-copy.ts";
import { flatMapInTurns } from "#base/turns.ts";
import type { VmPlacement } from "#model/vm/vm.ts";
import type { DiskCopyRepository, PlannedDiskCopy, RefusedDiskCopy } from "#store/repositories/disk-copy-repository.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { GaugeCell, Telemetry } from "#telemetry/port.ts";
import { createDiskCopyPlanner, type DiskCopyPlan, wantsDiskCopy } from "./plan-disk-copies.ts";
import { joinOutcomes, outcomeOf, outcomeOfBatch, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";

export interface DiskCopyReconcilerOptions {
  readonly diskCopies: DiskCopyRepository;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly maximumVmsPerNode: number;
}

export function createDiskCopyReconciler(options: DiskCopyReconcilerOptions): Reconciler {
  const { diskCopies, clock, telemetry, maximumVmsPerNode } = options;
  const missing = createMissingMetric(telemetry);

  async function apply(
    term: LeaderTerm,
    plans: readonly { readonly vmId: string; readonly plan: DiskCopyPlan }[],
    view: StoreView,
  ): Promise<PassOutcome> {
    const begun: PlannedDiskCopy[] = [];
    const refused: RefusedDiskCopy[] = [];
    let ended = 0;
    for (const { vmId, plan } of plans) {
      const placement = view.placements.get(vmId);
      if (plan.kind === "begin") begun.push(plan.planned);
      if (plan.kind === "refuse" && placement !== undefined) refused.push({ placement, reason: plan.reason });
      if (plan.kind !== "end") continue;
      const change = { kind: "ended", epoch: placement?.value.epoch ?? 0, reason: plan.reason } as const;
      await diskCopies.change(
        { vmId, nodeId: plan.copy.fromNodeId, change, timeMs: clock.now() },
        { signal: term.signal },
      );
      ended++;
    }
    return joinOutcomes([
      outcomeOf(undefined, { ended }),
      outcomeOfBatch("begun", await diskCopies.begin(term, begun)),
      outcomeOfBatch("refused", await diskCopies.refuse(term, refused, clock.now())),
    ]);
  }

  return {
    name: "disk_copy",
    termEnded: () => missing.clear(),
    async reconcile({ term, view, vmIds, turns }) {
      missing.forgetDeleted(view());
      const plan = createDiskCopyPlanner(maximumVmsPerNode);
      const plans = await flatMapInTurns(vmIds ?? [...view().intents.keys()], turns, (vmId) => {
        missing.follow(view(), vmId);
        const planned = plan(view(), vmId, clock.now());
        return planned.kind === "none" ? [] : { vmId, plan: planned };
      });
      return apply(term, plans, view());
    },
  };
}

/** One series for each VM that could not start elsewhere with its data. */
function createMissingMetric({ metrics }: Telemetry) {
  const cells = new Map<string, GaugeCell>();

  function remove(vmId: string): void {
    cells.get(vmId)?.remove();
    cells.delete(vmId);
  }

  return {
    /** A pass over everything does not look at VMs that were deleted. */
    forgetDeleted({ intents }: StoreView): void {
      for (const vmId of cells.keys()) if (!intents.has(vmId)) remove(vmId);
    },
    follow(view: StoreView, vmId: string): void {
      const vm = view.vm(vmId);
      const placement: VmPlacement | undefined = vm?.placement;
      const isMissing = vm !== undefined && wantsDiskCopy(vm) && completeDiskCopy(placement) === undefined;
      if (isMissing === cells.has(vmId)) return;
      if (isMissing) {
        const cell = metrics.bind(vmDiskCopyMissing, { "blixard.vm.id": vmId, "blixard.vm.name": vm.intent.name });
        cell.set(1);
        cells.set(vmId, cell);
      } else remove(vmId);
    },
    clear(): void {
      for (const vmId of cells.keys()) remove(vmId);
    },
  };
}
