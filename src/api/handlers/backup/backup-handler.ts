/** BackupService: passes requests to admission, and reads from the cache. */
import { equals, toBinary } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { type Backup, type BackupJob, BackupJobSchema, type BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { jobNotFound } from "#control/backup/backup-requests.ts";
import { findTargets, findVmWithDisks } from "#control/backup/find-backup.ts";
import { refuseWhileRestored } from "#control/vm/operation-legality.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { selectProjects } from "#model/access/principal.ts";
import { vmHasNoNode } from "#model/not-found.ts";
import { principalOf, requestOf } from "../../call/call.ts";
import type { ServerPorts } from "../../ports.ts";
import { parsePageRequest, selectPage } from "../pages.ts";

export function createBackupHandler(ports: ServerPorts): ServiceImpl<typeof BackupService> {
  const { backups, cache } = ports;
  return {
    createBackup: (request, context) => backups.create({ ...request, ...requestOf(request, context) }),
    restoreBackup: (request, context) => backups.restore({ ...request, ...requestOf(request, context) }),
    fillVolumes: (request, context) => backups.fillVolumes({ ...request, ...requestOf(request, context) }),
    verifyBackup: (request, context) => backups.verify({ ...request, ...requestOf(request, context) }),
    deleteBackup: (request, context) => backups.delete({ ...request, ...requestOf(request, context) }),
    pruneBackups: (request, context) => backups.prune({ ...request, ...requestOf(request, context) }),
    clearBackupTarget: ({ project, name }, { signal }) => backups.clear(project, name, signal),
    cancelBackupJob: (request, context) => backups.cancel({ ...request, ...requestOf(request, context) }),
    getBackup: (request, { signal }) => backups.find({ ...request, signal }),
    async listBackups(request, { signal, values }) {
      const { project, allProjects, target, vm } = request;
      const pageRequest = parsePageRequest(request);
      const isFresh = request.refresh && !allProjects && pageRequest.after === undefined;
      const problems = isFresh ? await backups.refresh(project, target, signal) : [];
      const view = cache.snapshot();
      const isSelected = selectProjects(principalOf(values), request);
      const targets = allProjects ? [...view.objects(backupTargetKind)] : findTargets(view, project, target);
      const listed = targets
        .filter(
          ({ metadata }) => isSelected(metadata.project) && (!allProjects || ["", metadata.name].includes(target)),
        )
        .flatMap(({ metadata }) => [...(view.backups.inTargets.get(metadata.id)?.values() ?? [])]);
      const page = selectPage(listed, pageRequest, {
        nameOf: (each: Backup) => [each.project, each.vm, sortable(each.sequence), each.id, each.targetId].join(" "),
        matches: (each) => vm === "" || each.vm === vm,
      });
      return { backups: page.items, nextPageToken: page.nextToken, problems: [...problems] };
    },
    listBackupJobs(request, { values }) {
      const isSelected = selectProjects(principalOf(values), request);
      const jobs = cache.snapshot().backups.jobs.values();
      const page = selectPage(
        jobs.filter(({ project, vm, restore }) => isSelected(project) && ["", vm, restore?.name].includes(request.vm)),
        parsePageRequest(request),
        {
          nameOf: (job) => `${sortable(job.sequence)} ${job.id}`,
          bytesOf: (job) => toBinary(BackupJobSchema, job).length,
        },
      );
      return { jobs: page.items, nextPageToken: page.nextToken };
    },
    async *watchBackupJob({ name, project }, { signal }) {
      let sent: BackupJob | undefined;
      for await (const _change of cache.subscribe(signal)) {
        const job = cache.snapshot().backups.jobs.get(name);
        if (job?.project !== project) throw jobNotFound(name, project);
        if (sent === undefined || !equals(BackupJobSchema, sent, job)) yield job;
        if (hasEnded(job)) return;
        sent = job;
      }
    },
    async *exportVm({ vm, project, disks }, { signal }) {
      const { intent, placement } = findVmWithDisks(cache.snapshot(), vm, project);
      refuseWhileRestored("export", intent);
      if (placement?.nodeId === undefined) throw vmHasNoNode(intent.name);
      yield* ports.nodeBackups(placement.nodeId).exportDisks(intent.id, disks, signal);
    },
  };
}

function sortable(sequence: bigint): string {
  return String(sequence).padStart(16, "0");
}
