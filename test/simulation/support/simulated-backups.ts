/** The real parts of backups on a simulated node, with a target in memory whose work takes simulated time. */
import type { Agent } from "#agent/agent.ts";
import { createNodeBackups } from "#agent/backup/node-backups.ts";
import type { TransferEnvironment } from "#agent/backup/transfer-disks.ts";
import type { NodeBackups } from "#agent/backups.ts";
import type { Archive, ArchiveCall, StoredBackup } from "#backup/archive.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { createBackupCatalog } from "#control/backup/backup-catalog.ts";
import type { JobEnvironment } from "#control/backup/backup-environment.ts";
import { createBackupReconciler } from "#control/backup/backup-reconciler.ts";
import { createBackupRequests } from "#control/backup/backup-requests.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createBackupRepository } from "#store/repositories/backup-repository.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import { strictTasks } from "../../support/strict-tasks.ts";

export interface SimulatedTarget {
  readonly backups: Map<string, StoredBackup>;
  /** IDs of VMs whose restored disks are complete. */
  readonly restoredVmIds: Set<string>;
  /** How often a backup has begun to write. */
  writes: number;
  /** Transfers fail with this in their middle. */
  fault: ErrorCode | undefined;
  /** Nodes wait for this before they hold the disks. */
  beforeReading?: Promise<void>;
  /** How long it takes to list its backups. Default 300. */
  listingMs?: number;
}

export interface BackupPeers {
  readonly target: SimulatedTarget;
  /** Undefined while that node cannot be reached. */
  readonly find: (nodeId: string) => NodeBackups | undefined;
}

export const TRANSFER_SECONDS = 10;

export function createSimulatedTarget(): SimulatedTarget {
  return { backups: new Map(), restoredVmIds: new Set(), writes: 0, fault: undefined };
}

interface Parts
  extends
    Pick<JobEnvironment, "nodeId" | "cache" | "clock" | "telemetry" | "vms" | "objects" | "trash">,
    Pick<TransferEnvironment, "runtime" | "images" | "resolveImage"> {
  readonly store: KeyValueStore;
  readonly agent: Agent;
  readonly newOperationId: () => string;
}

export function createBackupParts(parts: Parts, { target, find }: BackupPeers) {
  const { agent, clock, runtime, store } = parts;
  const common = { ...parts, clusterId: "cluster-1", archive: archiveOf(target, clock) };
  const local = createNodeBackups({
    ...common,
    findVm: (vmId) => agent.vms.find((vm) => vm.vmId === vmId),
    runtime: {
      describe: runtime.describe,
      checkCopy: runtime.checkCopy,
      diskSets: runtime.diskSets,
      backups: {
        async read(request, signal) {
          await target.beforeReading;
          return runtime.backups.read(request, signal);
        },
        async restore(request, signal) {
          const disks = await runtime.backups.restore(request, signal);
          return { ...disks, commit: () => disks.commit().then(() => void target.restoredVmIds.add(request.vmId)) };
        },
      },
    },
    tasks: strictTasks(),
  });
  const nodes = (nodeId: string) => (nodeId === parts.nodeId ? local : remote(clock, () => find(nodeId)));
  const environment = { ...common, nodes, repository: createBackupRepository(store) };
  const manifests = createImageRepository(store);
  const jobs: JobEnvironment = {
    ...environment,
    images: {
      restore: async ({ project, name, operationId }) =>
        void (await manifests.create(anImage({ project, name, operationId }))),
      delete: (image) => manifests.delete({ ...image, operationId: parts.newOperationId(), timeMs: clock.now() }),
    },
  };
  const catalog = createBackupCatalog(environment, new AbortController().signal);
  return {
    local,
    requests: createBackupRequests({ ...environment, catalog }),
    reconciler: createBackupReconciler({ ...environment, catalog, jobs: () => jobs }),
  };
}

/** A dead daemon never answers, so its callers notice that by themselves, as real connections do. */
function remote(clock: Clock, find: () => NodeBackups | undefined): NodeBackups {
  const node = find();
  const unreachable = new BlixardError("NODE_UNREACHABLE", "the node does not answer");
  if (node === undefined) throw unreachable;
  async function answer<T>(work: Promise<T>): Promise<T> {
    const result = work.then((value) => ({ value }));
    void succeeds(result);
    while (find() === node) {
      const early = await Promise.race([result, clock.delay(1000)]);
      if (early !== undefined) return early.value;
    }
    throw unreachable;
  }
  return {
    ...node,
    stopTransfer: (jobId) => answer(node.stopTransfer(jobId)),
    async *runTransfer(transfer, signal) {
      const reports = node.runTransfer(transfer, signal)[Symbol.asyncIterator]();
      try {
        for (let next = await answer(reports.next()); next.done !== true; next = await answer(reports.next()))
          yield next.value;
      } finally {
        void reports.return?.();
      }
    },
  };
}

function archiveOf(target: SimulatedTarget, clock: Clock): Archive {
  async function transfer({ signal, onProgress }: ArchiveCall): Promise<void> {
    for (let second = 1; second <= TRANSFER_SECONDS; second++) {
      await clock.delay(1000, signal);
      if (target.fault !== undefined && second > 2) throw new BlixardError(target.fault, "the target has a fault");
      onProgress?.({ doneBytes: second, totalBytes: TRANSFER_SECONDS, transferredBytes: second });
    }
  }
  function get(id: string): StoredBackup {
    const backup = target.backups.get(id);
    if (backup === undefined) throw new BlixardError("BACKUP_NOT_FOUND", `there is no backup ${id}`);
    return backup;
  }
  return {
    prepare: async () => ({ isNew: false }),
    async list(_access, { signal }) {
      const backups = [...target.backups.values()];
      await clock.delay(target.listingMs ?? 300, signal);
      return { backups, unreadable: [] };
    },
    get: async (_access, id) => get(id),
    async write(_access, { description, settings, parts }, call) {
      if (target.backups.has(description.id)) return get(description.id);
      target.writes++;
      await transfer(call);
      const sizes = { dataBytes: 0, readBytes: 0, addedBytes: 0, durationMs: 0 };
      return target.backups.getOrInsert(description.id, { ...description, ...sizes, settings, parts });
    },
    async restore(_access, { id }, call) {
      await transfer(call);
      get(id);
    },
    async delete(_access, ids, { signal }) {
      await clock.delay(300, signal);
      for (const id of ids) target.backups.delete(id);
    },
    async prune(_access, { signal }) {
      await clock.delay(2000, signal);
      return { removedChunks: 0, freedBytes: 0, isComplete: true };
    },
  };
}
