/** Decides what a backup must contain, and which node can read that. Pure. */
import { hash } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { type BackupSettings, BackupSettingsSchema } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { statusOfVolume, userOf, type VolumeObject } from "#kinds/declared/volume.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import {
  areVolumesSettled,
  effectiveSpecOf,
  findAwaitedVolume,
  isOwn,
  wantedVolumesOf,
} from "#disks/rules/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { filesOf, requireVolume } from "./detached-volumes.ts";
import { planVmTransfer, type TransferPlan } from "./job-run.ts";
import { secretsForBackup } from "./plan-secrets.ts";

const SERIES_LENGTH = 16;

/** Returns the fields of a job that backs up this VM. A volume that is being detached no longer counts. */
export function subjectOfVm(intent: VmIntent) {
  const { id, name, owner } = intent;
  const persistent = effectiveSpecOf({ intent }).disks.filter(({ kind }) => kind === "persistent");
  const disks = persistent.map((disk) => ({ name: disk.name, volumeId: disk.volume?.id ?? "" }));
  const volumeIds = disks.map(({ volumeId }) => volumeId).toSorted();
  const series = owner?.kind === "group" ? hash("sha256", [owner.id, ...volumeIds].join()).slice(0, SERIES_LENGTH) : "";
  return { vm: name, vmId: id, disks, series };
}

/** A detached volume takes the place of the VM, and is its only disk. */
export function subjectOfVolume({ metadata: { id, name } }: VolumeObject) {
  return { vm: name, vmId: id, disks: [{ name, volumeId: id }] };
}

export function planBackup(job: BackupJob): TransferPlan {
  if (job.disks[0]?.volumeId === job.vmId) return planVolumeBackup(job);
  return planVmTransfer(job.vmId, job.vm, (vm, view) => {
    requireRequestedDisks(job, vm.intent);
    if (!isReadyForBackup(vm)) return undefined;
    const settings = { ...settingsOf(view, vm.intent), secrets: secretsForBackup(view, job) };
    return { settings, imageDigest: vm.intent.imageDigest };
  });
}

function planVolumeBackup(job: BackupJob): TransferPlan {
  const { project, vm: name, vmId: id } = job;
  return {
    subject: `volume ${name}`,
    findPlace(view) {
      const volume = requireVolume(view, project, id);
      if (userOf(view, volume) !== undefined) {
        throw new BlixardError("OBJECT_IN_USE", `volume ${name} was attached before it was backed up`, {
          hint: "Back up its VM.",
        });
      }
      const file = filesOf(volume).find(({ nodeId }) => view.node(nodeId)?.alive === true);
      if (file === undefined) return undefined;
      return {
        nodeId: file.nodeId,
        fields: {
          volume: { id, diskSetId: file.id, part: name },
          settings: { volumes: [{ ...describeVolume(volume), name }], secrets: secretsForBackup(view, job) },
        },
        hasLeft: (later) => !filesOf(requireVolume(later, project, id)).some(({ nodeId }) => nodeId === file.nodeId),
      };
    },
    statusOf: (view) => statusOfVolume(view, requireVolume(view, project, id)),
  };
}

/** @throws BlixardError VM_STATE_CONFLICT */
function requireRequestedDisks(job: BackupJob, intent: VmIntent): void {
  const { disks } = subjectOfVm(intent);
  const missing = job.disks.find(
    ({ name, volumeId }) => !disks.some((disk) => disk.name === name && disk.volumeId === volumeId),
  );
  if (missing === undefined) return;
  throw new BlixardError("VM_STATE_CONFLICT", `${missing.name} has left VM ${job.vm} since the backup was requested`, {
    hint: "Back up the VM again. A detached volume needs a backup of its own.",
  });
}

/**
 * Returns whether the VM's node has exactly the disks of its settings.
 * @throws BlixardError VM_STATE_CONFLICT if waiting would not help
 */
function isReadyForBackup(vm: Vm): boolean {
  const { intent, status } = vm;
  const awaited = findAwaitedVolume(effectiveSpecOf(vm));
  if (
    awaited?.volume.state === "waiting" &&
    !isOwn(awaited) &&
    intent.desiredState === "stopped" &&
    status.state === "stopped"
  ) {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${intent.name} gets volume ${awaited.name} only when it starts`, {
      hint: `Start it once: \`blixard vm start ${intent.name}\`.`,
    });
  }
  if (intent.desiredState === "paused" && status.state === "paused" && !areVolumesSettled(vm)) {
    throw new BlixardError("VM_STATE_CONFLICT", `the disks of VM ${intent.name} change only when it runs`, {
      hint: `Continue it: \`blixard vm resume ${intent.name}\`.`,
    });
  }
  const isBusy = ["pending", "scheduled", "preparing", "stopping"].includes(status.state);
  return !isBusy && areVolumesSettled(vm);
}

/** A backup has the settings with which its guest runs, not the pending ones. The node adds the image. */
function settingsOf(view: StoreView, intent: VmIntent): BackupSettings {
  const { spec, isNodeLossDefault } = intent;
  const onNodeLoss = isNodeLossDefault || spec.diskCopies > 1 ? undefined : spec.onNodeLoss;
  const volumes = wantedVolumesOf(intent).map((volume) =>
    describeVolume(requireVolume(view, intent.project, volume.id)),
  );
  return create(BackupSettingsSchema, { spec: vmSpecToMessage({ ...spec, onNodeLoss }), volumes });
}

function describeVolume({ metadata: { name, labels }, spec }: VolumeObject) {
  const { sizeBytes, maxSizeBytes, copies, minCopies, protect } = spec;
  return { name, labels, sizeBytes, maxSizeBytes, copies, minCopies, protect };
}
