/** The cache's tables of backups and their jobs. */
import { setIn, setOrDelete } from "#base/maps.ts";
import type { Backup, BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupTargetStatus } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { BACKUP_JOBS, type BackupView } from "#kinds/backup-view.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { backupCodec, backupJobCodec, backupListingCodec } from "../records/codecs.ts";
import { recordsIn, type SomeTables, valueOf } from "./record-table.ts";

type Groups<T> = Map<string, Map<string, T>>;

export function createBackupIndex() {
  const jobs = new Map<string, BackupJob>();
  const activeJobs = new Map<string, BackupJob>();
  const jobsWithVolumes: Groups<BackupJob> = new Map();
  const jobsOfVms: Groups<BackupJob> = new Map();
  const inTargets: Groups<Backup> = new Map();
  const ofVms: Groups<Backup> = new Map();
  const listings = new Map<string, BackupTargetStatus>();
  const lastSequences = new Map<string, number>();
  const lastSequence = (project: string): number => lastSequences.get(project) ?? 0;

  function followSequence(record: Backup | BackupJob | undefined): void {
    if (record) lastSequences.set(record.project, Math.max(lastSequence(record.project), Number(record.sequence)));
  }

  const tables = {
    backups(targetId, backupId, entry) {
      const before = inTargets.get(targetId)?.get(backupId);
      const after = entry && backupCodec.decode(entry).value;
      followSequence(after);
      setIn(inTargets, targetId, backupId, after);
      setIn(ofVms, vmOf(before), `${targetId}/${backupId}`, undefined);
      setIn(ofVms, vmOf(after), `${targetId}/${backupId}`, after);
    },
    "backup-jobs"(jobId, _, entry) {
      const before = jobs.get(jobId);
      const after = entry && backupJobCodec.decode(entry).value;
      followSequence(after);
      setOrDelete(jobs, jobId, after);
      setOrDelete(activeJobs, jobId, after === undefined || hasEnded(after) ? undefined : after);
      setIn(jobsOfVms, vmOf(after ?? before), jobId, after);
      const { project, disks = [] } = after ?? before ?? {};
      for (const { volumeId } of disks)
        if (volumeId !== "") setIn(jobsWithVolumes, `${project}/${volumeId}`, jobId, after);
      return { kind: "object", of: BACKUP_JOBS, ids: [jobId] };
    },
    "backup-listings": recordsIn(listings, valueOf(backupListingCodec)),
  } satisfies SomeTables;
  const view: BackupView = {
    jobs,
    activeJobs,
    jobsOfVm: ({ project, id }) => [...(jobsOfVms.get(`${project}/${id}`)?.values() ?? [])],
    jobsWithVolume: ({ project, id }) => [...(jobsWithVolumes.get(`${project}/${id}`)?.values() ?? [])],
    inTargets,
    ofVm: ({ project, id }) => [...(ofVms.get(`${project}/${id}`)?.values() ?? [])],
    listings,
    lastSequence,
  };
  return { tables, view };
}

function vmOf(record: Backup | BackupJob | undefined): string {
  return `${record?.project}/${record?.vmId}`;
}
