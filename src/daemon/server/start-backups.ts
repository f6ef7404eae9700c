/** A server's part of backups: it accepts requests, reads targets, and runs the jobs while it leads. */
import type { NodeBackups } from "#agent/backups.ts";
import type { ServerPorts } from "#api/ports.ts";
import type { Archive } from "#backup/archive.ts";
import { withCluster } from "#backup/with-cluster.ts";
import { clusterAddressesIn } from "#kinds/declared/network/network-members.ts";
import { BlixardError } from "#base/errors.ts";
import { createBackupCatalog } from "#control/backup/backup-catalog.ts";
import type { BackupEnvironment, JobEnvironment } from "#control/backup/backup-environment.ts";
import { createBackupReconciler } from "#control/backup/backup-reconciler.ts";
import { type BackupRequests, createBackupRequests } from "#control/backup/backup-requests.ts";
import type { Timekeeper } from "#control/loop/expiry.ts";
import type { Reconciler } from "#control/loop/reconciler.ts";
import type { ObjectCheck } from "#control/objects/object-admission.ts";
import { createRemoteBackups } from "#peer/remote-backups.ts";
import { createBackupRepository } from "#store/repositories/backup-repository.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import type { QuotaGate } from "#store/writes/quota-gate.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { createRestoredImages, type DownloadParts } from "./restored-images.ts";

export interface ServerBackups {
  readonly requests: BackupRequests;
  readonly nodes: BackupEnvironment["nodes"];
  readonly reconciler: Reconciler;
  readonly checkTarget: ObjectCheck;
  /** Jobs begin when they have these parts, which start after the control loops. */
  connect(ports: ServerPorts): void;
}

export interface BackupParts extends Pick<Timekeeper, "present"> {
  readonly store: KeyValueStore;
  readonly cache: WatchCache;
  readonly withinQuota: QuotaGate;
  readonly peers: PeerConnections;
  readonly archive: Archive;
  readonly downloadParts: DownloadParts;
}

export function startBackups(
  { clusterId, nodeId, clock, telemetry, newId: newOperationId }: StartEnvironment,
  { store, cache, withinQuota, peers, downloadParts, present, ...parts }: BackupParts,
  lifecycle: Lifecycle,
): ServerBackups {
  let later: { readonly local: NodeBackups; readonly jobs: JobEnvironment } | undefined;
  const stopping = new AbortController();
  const stop = (): void => stopping.abort(new BlixardError("SHUTTING_DOWN", "the server is stopping"));
  lifecycle.started("lists of backups", stop);

  function nodes(id: string): NodeBackups {
    if (id === nodeId && later !== undefined) return later.local;
    const address = cache.snapshot().node(id)?.apiAddress;
    if (address !== undefined) return createRemoteBackups(peers, address);
    throw new BlixardError("NODE_UNREACHABLE", `node ${id} has no address that other nodes can reach`);
  }

  const archive = withCluster(parts.archive, () => clusterAddressesIn(cache.snapshot()));
  const repository = createBackupRepository(store, withinQuota);
  const environment: BackupEnvironment = { clusterId, nodeId, cache, repository, archive, nodes, clock, telemetry };
  const catalog = createBackupCatalog(environment, stopping.signal);
  return {
    requests: createBackupRequests({ ...environment, catalog, newOperationId }),
    nodes,
    checkTarget: catalog.checkTarget,
    reconciler: createBackupReconciler({ ...environment, catalog, present, jobs: () => later?.jobs }),
    connect(ports) {
      const { localBackups: local, admission: vms, objects, trash } = ports;
      const images = createRestoredImages(ports, archive, downloadParts);
      later = { local, jobs: { ...environment, vms, objects, trash, images } };
    },
  };
}
