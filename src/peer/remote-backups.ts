/** Backups on another node, by calls to its API. */
import type { NodeBackups } from "#agent/backups.ts";
import { NodeBackupService } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { PeerConnections } from "./peer-connections.ts";

const TIMEOUT_MS = 60_000;

/** @param address `host:port` */
export function createRemoteBackups(peers: PeerConnections, address: string): NodeBackups {
  const client = peers.client(NodeBackupService, address);
  return {
    async checkTarget(target, project, signal) {
      await client.checkTarget({ target, targetProject: project }, { signal, timeoutMs: TIMEOUT_MS });
    },
    runTransfer: (transfer, signal) => client.runTransfer(transfer, { signal, timeoutMs: 0 }),
    async stopTransfer(jobId) {
      await client.stopTransfer({ jobId });
    },
    exportDisks: (vmId, disks, signal) =>
      peers.transferClient(NodeBackupService, address).exportDisks({ vmId, disks: [...disks] }, { signal }),
  };
}
