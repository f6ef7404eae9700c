/** The leader's loops that only need the store. Each does one part of the work on VMs and nodes. */
import type { Clock } from "#base/clock.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createNodeHistoryRepository } from "#store/repositories/node-history-repository.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createOperationRepository } from "#store/writes/operations.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createAssignmentReconciler } from "./vm/assignment-reconciler.ts";
import { createDiskCopyReconciler } from "./disks/disk-copy-reconciler.ts";
import { createDrainReconciler } from "./moves/drain-reconciler.ts";
import { createNodeHistoryReconciler } from "./cluster/node-history-reconciler.ts";
import { createOperationReconciler } from "./loop/operation-reconciler.ts";
import { createPlacementReconciler } from "./scheduler/placement-reconciler.ts";
import type { Reconciler } from "./loop/reconciler.ts";
import { createVolumeReconciler } from "./disks/volume-reconciler.ts";

export interface ReconcilersOptions {
  readonly store: KeyValueStore;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly maximumVmsPerNode: number;
}

export function createReconcilers({ store, ...options }: ReconcilersOptions): readonly Reconciler[] {
  const shared = { ...options, placements: createPlacementRepository(store) };
  return [
    createPlacementReconciler(shared),
    createAssignmentReconciler(shared),
    createDrainReconciler({ ...shared, nodes: createNodeRepository(store) }),
    createDiskCopyReconciler(shared),
    createVolumeReconciler(shared),
    createNodeHistoryReconciler({ ...options, histories: createNodeHistoryRepository(store) }),
    createOperationReconciler({
      clock: options.clock,
      logger: options.telemetry.logger,
      operations: createOperationRepository(store),
    }),
  ];
}
