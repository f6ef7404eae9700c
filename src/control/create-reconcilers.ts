/** The leader's loops that only need the store. Each does one part of the work on VMs and nodes. */
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createOperationRepository } from "#store/writes/operations.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import type { ReconcilerOptions } from "./loop/reconciler.ts";
import { createAssignmentReconciler } from "./vm/assignment-reconciler.ts";
import { createDiskCopyReconciler } from "./disks/disk-copy-reconciler.ts";
import { createDrainReconciler } from "./moves/drain-reconciler.ts";
import { createNodeHistoryReconciler } from "./cluster/node-history-reconciler.ts";
import { createExpiry } from "./loop/expiry.ts";
import { createOperationReconciler } from "./loop/operation-reconciler.ts";
import { createPlacementReconciler } from "./scheduler/placement-reconciler.ts";
import { createVolumeReconciler } from "./disks/volume-reconciler.ts";
import { createSecretReconciler } from "./secret/secret-reconciler.ts";

export function createReconcilers(options: Omit<ReconcilerOptions, "placements"> & { readonly store: KeyValueStore }) {
  const { store, clock, telemetry } = options;
  const shared = { ...options, placements: createPlacementRepository(store) };
  const nodes = createNodeRepository(store);
  return [
    createPlacementReconciler(shared),
    createAssignmentReconciler(shared),
    createDrainReconciler({ ...shared, nodes }),
    createDiskCopyReconciler(shared),
    createVolumeReconciler(shared),
    createSecretReconciler(store, clock, createExpiry(clock, telemetry.logger)),
    createNodeHistoryReconciler(nodes, clock),
    createOperationReconciler({ clock, logger: telemetry.logger, operations: createOperationRepository(store) }),
  ];
}
