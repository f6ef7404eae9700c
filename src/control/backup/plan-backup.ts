/** Decides what a backup must contain, and which node can read that. Pure. */
import { hash } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { type BackupSettings, BackupSettingsSchema } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { backsUpVolume } from "#kinds/declared/backup/backup-records.ts";
import { dataOf, isInVm, statusOfVolume, userOf, type VolumeObject } from "#kinds/declared/volume.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import {
  areVolumesSettled,
  effectiveSpecOf,
  findAwaitedVolume,
  isOwn,
  isSettled,
  wantedVolumesOf,
} from "#disks/rules/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { filesOf, requireVolume } from "./detached-volumes.ts";
import { planVmTransfer, type TransferPlan } from "./job-run.ts";
import { secretsForBackup } from "./plan-secrets.ts";

const SERIES_LENGTH = 16;
const BUSY_STATES: readonly string[] = ["pending", "scheduled", "preparing", "stopping"];

/** Returns the fields of a job that backs up this VM. A volume that is being detached no longer counts. */
export function subjectOfVm(intent: VmIntent) {
  const { id, name, owner } = intent;
  const persistent = effectiveSpecOf({ intent }).disks.filter(({ kind }) => kind === "persistent");
  const disks = persistent.map((disk) => ({ name: disk.name, volumeId: disk.volume?.id ?? "" }));
  const volumeIds = disks.map(({ volumeId }) => volumeId).toSorted();
  const series = owner?.kind === "group" ? hash("sha256", [owner.id, ...volumeIds].join()).slice(0, SERIES_LENGTH) : "";
  return { vm: name, vmId: id, disks, series };
}

/** The volume takes the place of the VM, and is its only disk. */
export function subjectOfVolume({ metadata: { id, name } }: VolumeObject) {
  return { vm: name, vmId: id, disks: [{ name, volumeId: id }] };
}

export function planBackup(job: BackupJob): TransferPlan {
  if (backsUpVolume(job)) return planVolumeBackup(job);
  return planVmTransfer(job.vmId, job.vm, (vm, view) => {
    requireRequestedDisks(job, vm.intent);
    if (!isReadyForBackup(vm)) return undefined;
    const settings = { ...settingsOf(view, vm.intent), secrets: secretsForBackup(view, job) };
    return { settings, imageDigest: vm.intent.imageDigest };
  });
}

/** The job follows the volume, which may be attached or detached at any time. */
function planVolumeBackup(job: BackupJob): TransferPlan {
  const { project, vm: name, vmId: id } = job;
  const volumeIn = (view: StoreView): VolumeObject => requireVolume(view, project, id);
  return {
    subject: `volume ${name}`,
    findPlace(view) {
      const volume = volumeIn(view);
      const settings = { volumes: [{ ...describeVolume(volume), name }], secrets: secretsForBackup(view, job) };
      const inVm = findReadableVm(view, volume);
      if (inVm !== undefined) {
        return {
          nodeId: inVm.nodeId,
          fields: { vmId: inVm.vmId, volume: { id, part: name }, settings },
          hasLeft: (later) =>
            dataOf(volumeIn(later)).vmId !== inVm.vmId || later.vm(inVm.vmId)?.placement?.epoch !== inVm.epoch,
        };
      }
      const file = filesOf(volume).find(({ nodeId }) => view.node(nodeId)?.alive === true);
      if (file === undefined || isInVm(userOf(view, volume))) return undefined;
      const isGone = (later: StoreView): boolean =>
        !filesOf(volumeIn(later)).some((each) => each.nodeId === file.nodeId && each.id === file.id);
      return {
        nodeId: file.nodeId,
        fields: { volume: { id, diskSetId: file.id, part: name }, settings },
        // The node reads a copy of the file, so a job that takes the volume every minute does not starve the backup.
        hasLeft: (later) => isGone(later) && later.node(file.nodeId)?.alive !== true,
        isOutdated: (later) => isGone(later) || userOf(later, volumeIn(later)) !== undefined,
      };
    },
    statusOf: (view) => statusOfVolume(view, volumeIn(view)),
  };
}

/** Returns the place of the VM that has the volume, if its node can read it now. */
function findReadableVm(view: StoreView, volume: VolumeObject) {
  const user = userOf(view, volume);
  if (!isInVm(user) || !isSettled(user.vm, user.disk)) return undefined;
  const { intent, placement, status } = user.vm;
  const node = view.node(placement.nodeId ?? "");
  const isBusy = [...BUSY_STATES, "starting", "migrating"].includes(status.state);
  if (isBusy || node?.alive !== true || !hasFeature(node, "singleVolumeBackups")) return undefined;
  return { vmId: intent.id, nodeId: node.id, epoch: placement.epoch };
}

/** @throws BlixardError VM_STATE_CONFLICT */
function requireRequestedDisks(job: BackupJob, intent: VmIntent): void {
  const { disks } = subjectOfVm(intent);
  const missing = job.disks.find(
    ({ name, volumeId }) => !disks.some((disk) => disk.name === name && disk.volumeId === volumeId),
  );
  if (missing === undefined) return;
  throw new BlixardError("VM_STATE_CONFLICT", `${missing.name} has left VM ${job.vm} since the backup was requested`, {
    hint: "Back up the VM again, and the detached volume by itself.",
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
  return !BUSY_STATES.includes(status.state) && areVolumesSettled(vm);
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
