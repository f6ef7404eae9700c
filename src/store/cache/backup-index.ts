/** The cache's tables of backups and their jobs. */
import type { Backup, BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupTargetStatus } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { type BackupView, hasEnded } from "#kinds/backup-view.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { backupCodec, backupJobCodec, backupListingCodec } from "../records/backup-codec.ts";

/** The parameters are the parts of a key, and its entry. Without an entry, the key was deleted. */
export interface BackupIndex {
  readonly view: BackupView;
  setBackup(targetId: string, backupId: string, entry?: KeyValue): void;
  setJob(jobId: string, entry?: KeyValue): void;
  setListing(targetId: string, entry?: KeyValue): void;
}

type Groups<T> = Map<string, Map<string, T>>;

export function createBackupIndex(): BackupIndex {
  const jobs = new Map<string, BackupJob>();
  const activeJobs = new Map<string, BackupJob>();
  const jobsOfVms: Groups<BackupJob> = new Map();
  const inTargets: Groups<Backup> = new Map();
  const ofVms: Groups<Backup> = new Map();
  const listings = new Map<string, BackupTargetStatus>();
  return {
    view: {
      jobs,
      activeJobs,
      jobsOfVm: ({ project, id }) => [...(jobsOfVms.get(`${project}/${id}`)?.values() ?? [])],
      inTargets,
      ofVm: ({ project, id }) => [...(ofVms.get(`${project}/${id}`)?.values() ?? [])],
      listings,
    },
    setBackup(targetId, backupId, entry) {
      const before = inTargets.get(targetId)?.get(backupId);
      const after = entry && backupCodec.decode(entry).value;
      setIn(inTargets, targetId, backupId, after);
      setIn(ofVms, vmOf(before), `${targetId}/${backupId}`, undefined);
      setIn(ofVms, vmOf(after), `${targetId}/${backupId}`, after);
    },
    setJob(jobId, entry) {
      const before = jobs.get(jobId);
      const after = entry && backupJobCodec.decode(entry).value;
      set(jobs, jobId, after);
      set(activeJobs, jobId, after === undefined || hasEnded(after) ? undefined : after);
      setIn(jobsOfVms, vmOf(after ?? before), jobId, after);
    },
    setListing: (targetId, entry) => set(listings, targetId, entry && backupListingCodec.decode(entry).value),
  };
}

function vmOf(record: Backup | BackupJob | undefined): string {
  return `${record?.project}/${record?.vmId}`;
}

function set<T>(table: Map<string, T>, key: string, value: T | undefined): void {
  if (value === undefined) table.delete(key);
  else table.set(key, value);
}

function setIn<T>(groups: Groups<T>, group: string, key: string, value: T | undefined): void {
  const table = groups.getOrInsertComputed(group, () => new Map());
  set(table, key, value);
  if (table.size === 0) groups.delete(group);
}
