/**
 * Gives VMs with two disk copies a second node. It begins a copy when the guest runs and has none. It replaces copies on
 * drained nodes, and ends those that are damaged, that differ, or whose nodes have left.
 * If a second node is lost, the first one ends the copy, and this loop begins another.
 */
import { vmDiskCopyDiffering, vmDiskCopyMissing, vmOlderDisks } from "#gen/telemetry/metrics.ts";
import { completeDiskCopy, goodDiskCopy } from "../rules/disk-copy.ts";
import { olderDisksOf } from "../rules/vm-disk-sets.ts";
import { recordsOf, toPlacementWrite } from "#store/writes/placement-write.ts";
import { createDiskCopyPlanner, needsNextCopy, wantsDiskCopy } from "./plan-disk-copies.ts";
import type { Expiry } from "#control/loop/expiry.ts";
import {
  joinOutcomes,
  outcomeOfBatch,
  type PassOutcome,
  planEach,
  type Reconciler,
  type ReconcilerOptions,
} from "#control/loop/reconciler.ts";
import { createVmGauge } from "./vm-gauge.ts";
import { isSingleMachine } from "#kinds/declared/volume.ts";
import type { Vm } from "#model/vm/vm.ts";
import { isCopyOptional } from "../volumes/optional-copy.ts";

export function createDiskCopyReconciler(options: ReconcilerOptions, expiry: Expiry): Reconciler {
  const { placements, clock, telemetry, maximumVmsPerNode } = options;
  const missing = createVmGauge(
    (attributes) => telemetry.metrics.bind(vmDiskCopyMissing, attributes),
    (vm, view) => Number(lacksCopy(vm) && !(isSingleMachine(view) && isCopyOptional(view, vm))),
  );
  const differing = createVmGauge(
    (attributes) => telemetry.metrics.bind(vmDiskCopyDiffering, attributes),
    (vm) => completeDiskCopy(vm.placement)?.scrub?.differences.reduce((sum, { bytes }) => sum + bytes, 0) ?? 0,
  );
  const older = createVmGauge(
    (attributes) => telemetry.metrics.bind(vmOlderDisks, attributes),
    ({ placement }) => olderDisksOf(placement).length,
  );
  const gauges = [missing, differing, older];
  const waitingVmIds = new Set<string>();

  return {
    name: "disk_copy",
    waitingVmIds: () => waitingVmIds,
    termEnded() {
      for (const gauge of gauges) gauge.clear();
      waitingVmIds.clear();
    },
    async reconcile(pass) {
      const { term, view, vmIds } = pass;
      for (const gauge of gauges) gauge.forgetDeleted(view());
      const plan = createDiskCopyPlanner(maximumVmsPerNode, expiry);
      const plans = await planEach(pass, vmIds ?? [...view().intents.keys()], (vmId) => {
        for (const gauge of gauges) gauge.follow(view(), vmId);
        const vm = view().vm(vmId);
        if (vm !== undefined && (lacksCopy(vm) || needsNextCopy(view(), vm.placement))) waitingVmIds.add(vmId);
        else waitingVmIds.delete(vmId);
        const timeMs = clock.now();
        const planned = plan(view(), vmId, timeMs);
        if (planned === undefined) return [];
        return { kind: planned.kind, ...toPlacementWrite({ records: recordsOf(view(), vmId), ...planned, timeMs }) };
      });
      const steps: PassOutcome[] = [];
      for (const [kind, writes] of Map.groupBy(plans, (each) => each.kind)) {
        steps.push(outcomeOfBatch(kind, await placements.apply(term, writes)));
      }
      return joinOutcomes(steps);
    },
  };
}

function lacksCopy(vm: Vm): boolean {
  return wantsDiskCopy(vm) && goodDiskCopy(vm.placement) === undefined;
}
