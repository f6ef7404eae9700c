/** The leader's loops that only need the store. Each does one part of the work on VMs and nodes. */
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createOperationRepository } from "#store/writes/operations.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import type { ReconcilerOptions } from "./loop/reconciler.ts";
import { createAssignmentReconciler } from "./vm/assignment-reconciler.ts";
import { createDiskCopyReconciler } from "#disks/leader/disk-copy-reconciler.ts";
import { createDrainReconciler } from "./moves/drain-reconciler.ts";
import { createNodeHistoryReconciler } from "./cluster/node-history-reconciler.ts";
import { createHistoryReconciler, type HistoryReconcilerOptions } from "./explain/history-reconciler.ts";
import type { Timekeeper } from "./loop/expiry.ts";
import { createOperationReconciler } from "./loop/operation-reconciler.ts";
import type { LastProbeOptions } from "./scheduler/last-probe.ts";
import { createPlacementReconciler } from "./scheduler/placement-reconciler.ts";
import { createVolumeReconciler } from "#disks/leader/volume-reconciler.ts";
import { createImageReconciler } from "./image/image-reconciler.ts";
import { createRouteReconciler } from "./network/route-reconciler.ts";
import { createSecretReconciler } from "./secret/secret-reconciler.ts";

export function createReconcilers(
  options: Omit<ReconcilerOptions, "placements"> & HistoryReconcilerOptions & LastProbeOptions,
  timekeeper: Timekeeper,
) {
  const { store, clock, telemetry } = options;
  const { expiry } = timekeeper;
  const shared = { ...options, placements: createPlacementRepository(store) };
  const nodes = createNodeRepository(store);
  return [
    timekeeper.reconciler,
    createPlacementReconciler(shared),
    createAssignmentReconciler(shared, expiry),
    createDrainReconciler({ ...shared, nodes, expiry }),
    createDiskCopyReconciler(shared, expiry),
    createVolumeReconciler(shared, expiry),
    createSecretReconciler(store, clock, expiry),
    createImageReconciler(store, clock),
    createRouteReconciler(store),
    createNodeHistoryReconciler(nodes, clock),
    createHistoryReconciler(options),
    createOperationReconciler({
      clock,
      expiry,
      logger: telemetry.logger,
      operations: createOperationRepository(store),
    }),
  ];
}
