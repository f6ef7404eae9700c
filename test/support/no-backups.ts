/** The parts of backups for an API without nodes. Requests become jobs, which nobody runs. */
import { randomUUID } from "node:crypto";
import { create, toJsonString } from "@bufbuild/protobuf";
import type { NodeBackups } from "#agent/backups.ts";
import type { Archive, StoredBackup } from "#backup/archive.ts";
import { BlixardError } from "#base/errors.ts";
import { createBackupCatalog } from "#control/backup/backup-catalog.ts";
import type { BackupEnvironment } from "#control/backup/backup-environment.ts";
import { createBackupRequests } from "#control/backup/backup-requests.ts";
import { BackupSettingsSchema } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createBackupRepository } from "#store/repositories/backup-repository.ts";
import type { QuotaGate } from "#store/writes/quota-gate.ts";

function notHere(): never {
  throw new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node");
}

export const noBackups: NodeBackups = {
  checkTarget: async () => undefined,
  runTransfer: notHere,
  stopTransfer: async () => undefined,
  exportDisks: notHere,
};

/** Every target has it. */
export const theBackup: StoredBackup = {
  ...{ id: "20260101-030000-1a2b3c4d", clusterId: "other", project: "default", vmId: "", vmName: "saved", policy: "" },
  ...{ policyId: "", sequence: 1, timeMs: Date.UTC(2026, 0, 1, 3), guest: "frozen", parts: [] },
  ...{ dataBytes: 0, readBytes: 0, addedBytes: 0, durationMs: 1 },
  settings: toJsonString(BackupSettingsSchema, create(BackupSettingsSchema, { spec: { image: "demo" }, image: {} })),
};

export const noArchive: Archive = {
  prepare: async () => ({ isNew: false }),
  list: async () => ({ backups: [theBackup], unreadable: [] }),
  get: async () => theBackup,
  tryWriting: notHere,
  write: notHere,
  restore: notHere,
  scrub: notHere,
  delete: notHere,
  prune: notHere,
  removeIfEmpty: async () => ({ isRemoved: false }),
};

/** In it, `theBackup` is that of the volume `data`. */
export const archiveWithVolume: Archive = {
  ...noArchive,
  get: async () => ({ ...theBackup, settings: '{"volumes": [{"name": "data", "sizeBytes": "1048576"}]}' }),
};

export interface BackupFixtureOptions {
  /** Default: no target is touched. */
  readonly archive?: Archive;
  /** Of all nodes. */
  readonly nodeBackups?: NodeBackups;
}

export function backupServices(
  store: KeyValueStore,
  parts: Pick<BackupEnvironment, "cache" | "clock" | "telemetry"> & { readonly withinQuota: QuotaGate },
  { archive = noArchive, nodeBackups = noBackups }: BackupFixtureOptions,
) {
  const nodes = (): NodeBackups => nodeBackups;
  const repository = createBackupRepository(store, parts.withinQuota);
  const environment = { ...parts, clusterId: "cluster-1", nodeId: "node-1", repository, archive, nodes };
  const catalog = createBackupCatalog(environment, new AbortController().signal);
  const backups = createBackupRequests({ ...environment, catalog, newOperationId: randomUUID });
  return { backups, nodeBackups: nodes, localBackups: noBackups, checks: { "backup-target": catalog.checkTarget } };
}
