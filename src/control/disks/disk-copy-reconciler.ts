/**
 * Gives VMs with two disk copies a second node. It begins a copy when the guest runs and has none. It ends copies that
 * are damaged, or on nodes that leave the cluster. If a second node is lost, the first one ends the copy, and this loop begins another.
 */
import { vmDiskCopyDiffering, vmDiskCopyMissing } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { completeDiskCopy } from "#model/vm/disk-copy.ts";
import { flatMapInTurns } from "#base/turns.ts";
import type { DiskCopyRepository, PlannedDiskCopy, RefusedDiskCopy } from "#store/repositories/disk-copy-repository.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createDiskCopyPlanner, type DiskCopyPlan, wantsDiskCopy } from "./plan-disk-copies.ts";
import { joinOutcomes, outcomeOf, outcomeOfBatch, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";
import { createVmGauge } from "./vm-gauge.ts";

export interface DiskCopyReconcilerOptions {
  readonly diskCopies: DiskCopyRepository;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly maximumVmsPerNode: number;
}

export function createDiskCopyReconciler(options: DiskCopyReconcilerOptions): Reconciler {
  const { diskCopies, clock, telemetry, maximumVmsPerNode } = options;
  const missing = createVmGauge(
    (attributes) => telemetry.metrics.bind(vmDiskCopyMissing, attributes),
    (vm) => (wantsDiskCopy(vm) && completeDiskCopy(vm.placement) === undefined ? 1 : 0),
  );
  const differing = createVmGauge(
    (attributes) => telemetry.metrics.bind(vmDiskCopyDiffering, attributes),
    (vm) => completeDiskCopy(vm.placement)?.scrub?.differences.reduce((sum, { bytes }) => sum + bytes, 0) ?? 0,
  );
  const gauges = [missing, differing];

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
      const change = {
        kind: "ended",
        epoch: placement?.value.epoch ?? 0,
        reason: plan.reason,
        hasFailed: plan.hasFailed,
      } as const;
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
    waitingVmIds: () => missing.vmIds(),
    termEnded() {
      for (const gauge of gauges) gauge.clear();
    },
    async reconcile({ term, view, vmIds, turns }) {
      for (const gauge of gauges) gauge.forgetDeleted(view());
      const plan = createDiskCopyPlanner(maximumVmsPerNode);
      const plans = await flatMapInTurns(vmIds ?? [...view().intents.keys()], turns, (vmId) => {
        for (const gauge of gauges) gauge.follow(view(), vmId);
        const planned = plan(view(), vmId, clock.now());
        return planned.kind === "none" ? [] : { vmId, plan: planned };
      });
      return apply(term, plans, view());
    },
  };
}
