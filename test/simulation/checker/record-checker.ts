/** Checks that no VM and no backup vanishes unasked, and that nothing stays of a VM where it no longer belongs. */
import { type BackupJob, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import { kindOfJob } from "#kinds/declared/backup/backup-records.ts";
import type { Vm } from "#model/vm/vm.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

export interface RecordChecker {
  /** Call this when a user has been told that the VM was created. */
  checkCreated(vmId: string): void;
  /** Call this when the cluster has settled. */
  checkAtRest(): void;
  /** Describes what the store and the machines still have of any VM. */
  findRemains(): Promise<readonly string[]>;
}

export function checkRecords(cluster: SimulatedCluster): RecordChecker {
  const { history } = cluster;
  const lastSeen = new Map<string, Vm>();
  const jobs = new Map<string, BackupJob>();

  cluster.observers.add({
    onStoreChanged(vmIds) {
      const view = cluster.view();
      for (const job of view.backups.jobs.values()) jobs.set(job.id, job);
      for (const vmId of vmIds) {
        const vm = view.vm(vmId);
        if (vm === undefined) continue;
        lastSeen.set(vmId, vm);
      }
    },
  });

  return {
    checkCreated(vmId) {
      if (!lastSeen.has(vmId)) history.violate(`VM ${vmId} was confirmed, but never stored`, vmId);
    },
    checkAtRest() {
      // The store has forgotten confirmed requests.
      if (cluster.wasRecovered) return;
      for (const [vmId, { intent, placement }] of lastSeen) {
        if (isBeingDeleted(intent)) continue;
        if (!cluster.view().intents.has(vmId)) history.violate(`VM ${vmId} is gone, but nobody has deleted it`, vmId);
        for (const { id, host } of runningMachinesOf(cluster)) {
          const isRecorded = id === placement?.nodeId || placement?.diskSets.some(({ nodeId }) => nodeId === id);
          if (!isRecorded && host.keptVmIds().includes(vmId))
            history.violate(`${id} still has files of VM ${vmId}`, vmId);
        }
      }
      checkBackups(cluster, [...jobs.values()]);
    },
    async findRemains() {
      const { entries } = await cluster.store.range(STORE_PREFIX);
      const keys = entries.filter(({ key }) => lastSeen.keys().some((vmId) => key.includes(vmId)));
      const remains = keys.map(({ key }) => `the key ${key}`);
      for (const { id, host } of runningMachinesOf(cluster))
        for (const vmId of host.keptVmIds()) remains.push(`a folder of VM ${vmId} on ${id}`);
      return remains;
    },
  };
}

function runningMachinesOf({ machines }: SimulatedCluster) {
  return machines.filter(({ power }) => power === "on");
}

/** A backup stays until a user deletes it. A policy may also replace its backup with another one of that VM. */
function checkBackups({ targets, history }: SimulatedCluster, jobs: readonly BackupJob[]): void {
  const stored = [...targets.places.values().flatMap((backups) => backups.values())];
  const deleted = jobs.filter((job) => kindOfJob(job) === "delete");
  const keptIds = new Set([...stored.map(({ id }) => id), ...deleted.map(({ backupId }) => backupId)]);
  const backups = jobs.filter((job) => kindOfJob(job) === "backup");
  for (const { backupId, vmId, policy, state } of backups) {
    if (state !== BackupJobState.SUCCEEDED || keptIds.has(backupId)) continue;
    const replaces = (other: BackupJob): boolean =>
      other.vmId === vmId && other.policy === policy && keptIds.has(other.backupId);
    if (policy === "" || !backups.some(replaces))
      history.violate(`backup ${backupId} of VM ${vmId} is gone, but nobody has deleted it`, backupId, vmId);
  }
}
