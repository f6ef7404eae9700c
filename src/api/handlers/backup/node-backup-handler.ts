/** NodeBackupService: the disks of this node's VMs, for servers. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { NodeBackupService } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { parseSpec } from "#kinds/spec.ts";
import type { NodePorts } from "../../ports.ts";

export function createNodeBackupHandler({ localBackups }: NodePorts): ServiceImpl<typeof NodeBackupService> {
  return {
    async checkTarget({ target, targetProject }, { signal }) {
      await localBackups.checkTarget(parseSpec(backupTargetKind, target), targetProject, signal);
      return {};
    },
    async *runTransfer(transfer, { signal }) {
      yield* localBackups.runTransfer({ ...transfer, target: parseSpec(backupTargetKind, transfer.target) }, signal);
    },
    async stopTransfer({ jobId }) {
      await localBackups.stopTransfer(jobId);
      return {};
    },
    exportDisks: ({ vmId, disks }, { signal }) => localBackups.exportDisks(vmId, disks, signal),
  };
}
