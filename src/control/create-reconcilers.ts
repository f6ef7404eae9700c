/** The leader's loops that only need the store. Each does one part of the work on VMs and nodes. */
import type { Clock } from "#base/clock.ts";
import { createAssignmentRepository } from "#store/repositories/assignment-repository.ts";
import { createDiskCopyRepository } from "#store/repositories/disk-copy-repository.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createMigrationRepository } from "#store/repositories/migration-repository.ts";
import { createNodeHistoryRepository } from "#store/repositories/node-history-repository.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createOperationRepository } from "#store/writes/operations.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { createVmRepository } from "#store/repositories/vm-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createAssignmentReconciler } from "./vm/assignment-reconciler.ts";
import { createDeletionReconciler } from "./vm/deletion-reconciler.ts";
import { createDiskCopyReconciler } from "./disks/disk-copy-reconciler.ts";
import { createDrainReconciler } from "./moves/drain-reconciler.ts";
import { createNodeHistoryReconciler } from "./cluster/node-history-reconciler.ts";
import { createOperationReconciler } from "./loop/operation-reconciler.ts";
import { createPlacementReconciler } from "./scheduler/placement-reconciler.ts";
import type { Reconciler } from "./loop/reconciler.ts";
import { createOlderDisksReconciler } from "./disks/older-disks-reconciler.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { createVolumeReconciler } from "./disks/volume-reconciler.ts";

export interface ReconcilersOptions {
  readonly store: KeyValueStore;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly maximumVmsPerNode: number;
}

export function createReconcilers({ store, ...options }: ReconcilersOptions): readonly Reconciler[] {
  const assignments = createAssignmentRepository(store);
  const placements = createPlacementRepository(store);
  const migrations = createMigrationRepository(store);
  const diskCopies = createDiskCopyRepository(store);
  return [
    createPlacementReconciler({ ...options, placements }),
    createOlderDisksReconciler({ ...options, placements, assignments }),
    createAssignmentReconciler({ ...options, assignments, migrations }),
    createDeletionReconciler({ ...options, vms: createVmRepository(store) }),
    createDrainReconciler({ ...options, assignments, migrations, nodes: createNodeRepository(store) }),
    createDiskCopyReconciler({ ...options, diskCopies }),
    createVolumeReconciler({ ...options, diskCopies, volumes: createVolumeRepository(store) }),
    createNodeHistoryReconciler({ ...options, histories: createNodeHistoryRepository(store) }),
    createOperationReconciler({
      clock: options.clock,
      logger: options.telemetry.logger,
      operations: createOperationRepository(store),
    }),
  ];
}
