/** Backups and restores. `checker/moment-checker.ts` follows their jobs. */
import type { DescMethod } from "@bufbuild/protobuf";
import { type Backup, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import {
  aboutVm,
  type Operation,
  operation,
  pickAny,
  pickObject,
  pickVm,
  type Scene,
  VM_NAMES,
  VOLUME_NAMES,
} from "./operation.ts";

const { method } = BackupService;

function aboutBackup(rpc: DescMethod, weight: number, fieldsOf: (scene: Scene, backup: Backup) => object): Operation {
  return operation(rpc, weight, (scene) => {
    const targets = scene.cluster.view().backups.inTargets.values();
    const backup = pickAny(
      scene.random,
      targets.flatMap((backups) => backups.values()),
    );
    return backup && { request: { project: backup.project, ...fieldsOf(scene, backup) } };
  });
}

function volumesIn({ disks }: Backup): readonly string[] {
  return VOLUME_NAMES.filter((name) => disks.some((disk) => disk.name === name));
}

function aboutJob(rpc: DescMethod, weight: number): Operation {
  return operation(rpc, weight, ({ cluster, random }) => {
    const job = pickAny(random, cluster.view().backups.activeJobs.values());
    return job && { request: { name: job.id, project: job.project } };
  });
}

export const backupOperations: readonly Operation[] = [
  operation(method.createBackup, 6, (scene) => {
    // A VM that has moved while it was stopped is on disks that no boot has tested.
    const moved = pickVm(scene, ({ status, placement }) => status.state === "stopped" && (placement?.epoch ?? 0) > 1);
    const vm = moved ?? pickVm(scene);
    return vm && aboutVm(vm, {});
  }),
  operation(method.createBackup, 3, (scene) => {
    const volume = pickObject(scene, volumeKind);
    return volume && { request: { vm: volume.metadata.id, project: volume.metadata.project } };
  }),
  aboutBackup(method.restoreBackup, 3, ({ random }, backup) => ({
    backup: { name: backup.id },
    volume: pickAny(random, volumesIn(backup)),
    name: random.pick(["", "restored", ...VOLUME_NAMES]),
    replaceVolumes: random.chance(0.7),
  })),
  aboutBackup(method.restoreBackup, 4, ({ random }, backup) => ({
    backup: { name: backup.id },
    name: random.chance(0.5) ? "" : `${random.pick(VM_NAMES)}-restored`,
    stopped: random.chance(0.3),
    volumeNames: Object.fromEntries(
      volumesIn(backup)
        .filter(() => random.chance(0.3))
        .map((name) => [name, random.pick(VOLUME_NAMES)]),
    ),
    replaceVolumes: random.chance(0.4),
    replaceSecrets: random.chance(0.3),
  })),
  aboutBackup(method.fillVolumes, 2, (_scene, backup) => ({
    volumes: volumesIn(backup).map((volume) => ({ volume, backup: { name: backup.id } })),
  })),
  aboutBackup(method.verifyBackup, 1, ({ random }, { id }) => ({ backup: { name: id }, boot: random.chance(0.6) })),
  aboutBackup(method.getBackup, 0.3, (_scene, { id }) => ({ backup: { name: id } })),
  aboutBackup(method.deleteBackup, 0.5, (_scene, { id }) => ({ name: id })),
  aboutBackup(method.clearBackupTarget, 0.2, (_scene, { target }) => ({ name: target })),
  aboutJob(method.cancelBackupJob, 1),
  aboutJob(method.watchBackupJob, 1),
  operation(method.pruneBackups, 0.3, (scene) => {
    const target = pickObject(scene, backupTargetKind);
    return target && { request: { name: target.metadata.name, project: target.metadata.project } };
  }),
];
