/** Moves the disks of a VM on this node, or a detached volume: to a target, from a target, or to a caller. */
import { create, toJsonString } from "@bufbuild/protobuf";
import {
  BackupSettingsSchema,
  type Transfer,
  type TransferredVolume,
  type TransferReport,
} from "#gen/api/blixard/node/v1/backup_pb.ts";
import {
  type Backup,
  type BackupJob,
  type ExportVmResponse,
  ExportVmResponseSchema,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { backupHold, backupProgress, backupTransfer } from "#gen/telemetry/spans.ts";
import type { Archive, ArchiveCall } from "#backup/archive.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { digestOfImage } from "#image/manifest.ts";
import { projectOfTarget } from "#kinds/declared/backup/backup-records.ts";
import { accessOf } from "#kinds/declared/backup/backup-target.ts";
import { dataOf, type VolumeObject } from "#kinds/declared/volume.ts";
import type { BackupPart, BackupSummary, ChangeHint, PartSource, TargetAccess } from "#model/backup/archive.ts";
import { isLive } from "#disks/rules/disk-set.ts";
import {
  fileArchivesOf,
  type NamedVersion,
  programImagesOf,
  type ImageManifest,
  imageOfVm,
  rootVersionOf,
  type MaterializedImage,
} from "#model/image/image.ts";
import { diskBytesOfImage } from "#model/image/vm-from-image.ts";
import { describe, invalid } from "#model/names.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { isSender } from "#model/vm/vm-migration.ts";
import { incomingCopyOf } from "#disks/rules/disk-copy.ts";
import {
  diskNamesOf,
  findAwaitedVolume,
  guestSpecOf,
  type VolumeDisk,
  volumeDisksOf,
} from "#disks/rules/vm-volumes.ts";
import type { DiskReading, ReadRequest } from "#runtime/disk-backups.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { ActiveSpan, Telemetry } from "#telemetry/port.ts";
import type { AgentVm } from "../agent.ts";
import { archivePartName, IMAGE_PART, imagePartName, imageRoles } from "../backups.ts";
import type { ControlPlane } from "../control-plane.ts";
import type { ImageSource } from "../image-source.ts";
import { claimForRestore, markDisksAsMade } from "#disks/node/claim-disks.ts";
import { backupOf } from "#kinds/declared/backup/backup-records.ts";

export interface TransferEnvironment {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly archive: Archive;
  readonly runtime: Pick<Runtime, "backups" | "checkCopy" | "describe" | "diskSets" | "volumes" | "wasCopy">;
  readonly images: ImageSource;
  readonly resolveImage: ControlPlane["resolveImage"];
  readonly findVm: (vmId: string) => AgentVm | undefined;
  readonly findVolume: (volumeId: string) => VolumeObject | undefined;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly telemetry: Telemetry;
}

/** Backups and restores both work with these values. */
interface Work {
  readonly job: BackupJob;
  readonly access: TargetAccess;
  readonly call: ArchiveCall;
  readonly span: ActiveSpan;
}

/** A trace gets at most this many spans of progress. */
const PROGRESS_STEPS = 10;
const SECTOR_BYTES = 512;

/** Can be repeated: what is complete is not written again. Resolves with the backup, if it has made one. */
export async function transferDisks(
  environment: TransferEnvironment,
  transfer: Transfer,
  report: (changes: Partial<TransferReport>) => void,
  signal: AbortSignal,
): Promise<Backup | undefined> {
  const { clock, nodeId, telemetry } = environment;
  const { job, target, vmId, volume, trace } = transfer;
  if (job === undefined || target === undefined) throw invalid("job", "the transfer is incomplete", "Give its job.");
  const subject =
    volume === undefined ? vmAttributes(requireAssignment(environment, vmId)) : { "blixard.project.name": job.project };
  const attributes = { ...subject, "blixard.backup.id": job.backupId, "blixard.node.id": nodeId };
  return telemetry.tracing.span(backupTransfer, { attributes, parent: trace ?? null }, (span) => {
    let step = { number: 0, startTimeMs: clock.now() };
    const onProgress: ArchiveCall["onProgress"] = ({ doneBytes, totalBytes }) => {
      report({ doneBytes: BigInt(doneBytes), totalBytes: BigInt(totalBytes) });
      const number = Math.floor((PROGRESS_STEPS * doneBytes) / totalBytes);
      if (!(number > step.number)) return;
      const progress = { "blixard.backup.done_size": doneBytes, "blixard.backup.size": totalBytes };
      const times = { startTimeMs: step.startTimeMs, endTimeMs: clock.now() };
      telemetry.tracing.recordSpan(backupProgress, { attributes: progress, parent: span.context, ...times });
      step = { number, startTimeMs: times.endTimeMs };
    };
    const work = { job, access: accessOf(target, projectOfTarget(job)), call: { signal, onProgress }, span };
    report({ message: `${job.kind === "backup" ? "reads" : "writes"} the disks on ${nodeId}` });
    if (job.kind === "backup")
      return volume === undefined
        ? backUp(environment, work, transfer)
        : backUpVolume(environment, work, transfer, volume);
    return volume === undefined ? restore(environment, work, vmId) : restoreVolume(environment, work, volume);
  });
}

async function backUp(environment: TransferEnvironment, work: Work, transfer: Transfer): Promise<Backup> {
  const { archive, clusterId, runtime, telemetry } = environment;
  const { job, access, call, span } = work;
  const assignment = requireAssignment(environment, transfer.vmId);
  const { vmId, vmName, project } = assignment;
  const { manifest, image } = await provideImage(environment, assignment, call.signal);
  if (assignment.imageDigest !== transfer.imageDigest) throw hasNewImage(assignment);
  const main = assignment.rootImage && { name: imageOfVm(assignment), digest: assignment.imageDigest };
  const versions = [...programImagesOf(project, transfer.settings?.spec), ...(main ? [main] : [])];
  const others = await provideVersions(environment, versions, call.signal);
  const archives = await provideVersions(environment, fileArchivesOf(project, transfer.settings?.spec), call.signal);
  await refuseDamagedCopy(environment, assignment);
  const tracking = { series: job.targetId, backupId: job.backupId };
  await using reading = await telemetry.tracing.span(backupHold, { attributes: vmAttributes(assignment) }, () =>
    runtime.backups.read({ vmId, image, tracking, volumes: attachedVolumes(assignment) }, call.signal),
  );
  const { timeMs, guest, hint } = reading;
  const missing = transfer.settings?.volumes.find((volume) => !reading.parts.some(({ name }) => name === volume.name));
  if (missing !== undefined) throw lacksVolume(vmName, missing.name);
  requireDescribed(transfer.settings, requireAssignment(environment, vmId));
  requireRequestedVolumes(job, requireAssignment(environment, vmId));
  const settings = {
    ...create(BackupSettingsSchema),
    ...transfer.settings,
    image: describeImage(manifest),
    programImages: others.flatMap((other) => describeImage(other.manifest) ?? []),
    mainImageDigest: main?.digest ?? "",
  };
  const request = {
    description: { ...identify(job, transfer), clusterId, project, vmId, vmName, timeMs, guest },
    settings: toJsonString(BackupSettingsSchema, settings),
    parts: [
      ...reading.parts,
      ...[{ manifest, image }, ...others].flatMap((each, number) => partsOfImage(each.manifest, each.image, number)),
      ...archives.flatMap((each) => partsOfArchive(each.manifest, each.image)),
    ],
    hint,
  };
  const summary = await finishReading(reading, archive.write(access, request, call));
  span.setAttributes({
    "blixard.backup.read_size": summary.readBytes,
    "blixard.backup.added_size": summary.addedBytes,
  });
  return backupOf(summary, { ...job, clusterId });
}

function identify({ backupId, policy, policyId, series }: BackupJob, { sequence }: Transfer) {
  return { id: backupId, policy, policyId, ...(series !== "" && { series }), sequence: Number(sequence) };
}

/** Another volume may have taken the name of one, so only the IDs count. */
function requireRequestedVolumes({ disks }: BackupJob, assignment: VmAssignment): void {
  const attached = new Set(attachedVolumes(assignment).map(({ volume }) => volume.id));
  const missing = disks.find(({ volumeId }) => volumeId !== "" && !attached.has(volumeId));
  if (missing !== undefined) throw lacksVolume(assignment.vmName, missing.name);
}

/**
 * The leader has read the settings before the transfer waited for its turn. A restore would leave out a disk that they
 * lack, and refuse one that is larger than they say.
 * @throws BlixardError BACKUP_INTERRUPTED, after which the leader sends the present settings
 */
function requireDescribed(settings: Transfer["settings"], { spec, vmName }: VmAssignment): void {
  const described = [...(settings?.spec?.disks ?? []), ...(settings?.volumes ?? [])];
  const isDescribed = ({ name, sizeBytes }: VmDisk): boolean =>
    described.some((disk) => disk.name === name && Number(disk.sizeBytes) >= sizeBytes);
  const hasRootGrown = spec.diskSizeBytes > Number(settings?.spec?.diskSizeBytes ?? 0);
  if (!hasRootGrown && guestSpecOf(spec).disks.every(isDescribed)) return;
  const message = `the disks of VM ${vmName} have changed while the backup waited`;
  throw new BlixardError("BACKUP_INTERRUPTED", message, { hint: "Try again." });
}

async function restore(
  environment: TransferEnvironment,
  { job, access, call }: Work,
  vmId: string,
): Promise<undefined> {
  const { archive, runtime } = environment;
  const assignment = requireAssignment(environment, vmId);
  const { vmName, project, spec, rootResetTimeMs } = assignment;
  if (environment.findVm(vmId)?.machine === undefined) await claimForRestore(runtime.diskSets, assignment);
  // A store that was restored from a snapshot may repeat the job, although a guest has written to these disks since.
  if (await isRestored(environment, vmId)) {
    // The job's volumes may have arrived again, and their empty files would replace these disks.
    for (const disk of attachedVolumes(assignment))
      if (disk.volume.sourceSetId === "") await runtime.volumes.unstage(vmId, disk);
    await markDisksAsMade(runtime.diskSets, vmId);
    return undefined;
  }
  const { image } = await provideImage(environment, assignment, call.signal);
  const backup = await archive.get(access, job.backupId, call);
  const newNames = new Map(Object.entries(job.restore?.volumes ?? {}));
  const parts = backup.parts
    .filter(({ name }) => !name.startsWith(IMAGE_PART))
    .map((part) => ({ ...part, name: newNames.get(part.name) ?? part.name }))
    .filter((part) => belongsTo(assignment, part));
  const request = { vmId, vmName, project, spec, rootResetTimeMs, image, parts, dataBytes: backup.dataBytes };
  await using disks = await runtime.backups.restore(request, call.signal);
  const oldNames = new Map(newNames.entries().map(([before, after]) => [after, before]));
  const destinations = disks.parts.map((part) => ({ ...part, name: oldNames.get(part.name) ?? part.name }));
  await archive.restore(access, { id: job.backupId, parts: destinations }, call);
  // Otherwise, the disks of a VM that was deleted meanwhile would stay.
  requireAssignment(environment, vmId);
  await disks.commit();
  await markDisksAsMade(runtime.diskSets, vmId);
  return undefined;
}

async function isRestored({ runtime }: TransferEnvironment, vmId: string): Promise<boolean> {
  if ((await runtime.describe(vmId))?.description !== undefined) return true;
  // A copy that never got its disks leaves its description to the next set in the directory.
  return (await runtime.wasCopy(vmId)) && (await runtime.diskSets.readLabel(vmId))?.isUnfinished !== true;
}

/**
 * Only the settings have passed the quotas. A stopped VM may still have had the file of a disk that it had given up.
 * @throws BlixardError BACKUP_DOES_NOT_FIT
 */
function belongsTo({ spec, imageDiskBytes }: VmAssignment, { name, kind, sizeBytes }: BackupPart): boolean {
  if (kind !== "disk") return true;
  const allowedBytes = name === "root" ? imageDiskBytes : spec.disks.find((disk) => disk.name === name)?.sizeBytes;
  if (allowedBytes === undefined || sizeBytes <= Math.ceil(allowedBytes / SECTOR_BYTES) * SECTOR_BYTES)
    return allowedBytes !== undefined;
  throw doesNotFit(name);
}

function doesNotFit(name: string): BlixardError {
  return new BlixardError("BACKUP_DOES_NOT_FIT", `disk ${name} in the backup is larger than the new one`, {
    hint: "Try again. If it fails again, somebody has changed the backup: restore an earlier one.",
  });
}

async function backUpVolume(
  environment: TransferEnvironment,
  { job, access, call }: Work,
  transfer: Transfer,
  volume: TransferredVolume,
): Promise<Backup> {
  const { archive, clock, clusterId, runtime } = environment;
  const { project, vmId, vm: vmName } = job;

  async function write(parts: readonly PartSource[], timeMs: number, hint?: ChangeHint) {
    const { settings = create(BackupSettingsSchema) } = transfer;
    // The volume may have grown while the transfer waited.
    const partBytes = BigInt(parts[0]?.sizeBytes ?? 0);
    const volumes = settings.volumes.map((each) =>
      each.sizeBytes < partBytes ? { ...each, sizeBytes: partBytes } : each,
    );
    const description = {
      ...identify(job, transfer),
      clusterId,
      project,
      vmId,
      vmName,
      timeMs,
      guest: "none",
    } as const;
    const request = {
      description,
      settings: toJsonString(BackupSettingsSchema, { ...settings, volumes }),
      parts,
      hint,
    };
    return archive.write(access, request, call);
  }

  if (transfer.vmId === "") {
    await using file = await runtime.backups.readVolume(
      { volumeId: volume.id, diskSetId: volume.diskSetId },
      volume.part,
    );
    return backupOf(await write(file.parts, Math.round(clock.now())), { ...job, clusterId });
  }
  const assignment = requireAssignment(environment, transfer.vmId);
  // The changes of each volume count from its own last backup.
  const tracking = { series: `${job.targetId}-${volume.id}`, backupId: job.backupId };
  await using reading = await holdDisks(environment, assignment, call.signal, tracking);
  const disk = attachedVolumes(requireAssignment(environment, transfer.vmId)).find(
    (each) => each.volume.id === volume.id,
  );
  const part = reading.parts.find(({ name }) => name === disk?.name);
  if (part === undefined) throw lacksVolume(assignment.vmName, volume.part);
  const summary = await finishReading(reading, write([{ ...part, name: volume.part }], reading.timeMs, reading.hint));
  return backupOf(summary, { ...job, clusterId });
}

async function holdDisks(
  environment: TransferEnvironment,
  assignment: VmAssignment,
  signal: AbortSignal,
  tracking?: ReadRequest["tracking"],
): Promise<DiskReading> {
  const { image } = await provideImage(environment, assignment, signal);
  await refuseDamagedCopy(environment, assignment);
  const { vmId } = assignment;
  return environment.runtime.backups.read({ vmId, image, tracking, volumes: attachedVolumes(assignment) }, signal);
}

async function finishReading(reading: DiskReading, writing: Promise<BackupSummary>): Promise<BackupSummary> {
  const summary = await writing.catch(async (error: unknown) => {
    throw toBlixardError(await reading.explain(error));
  });
  // An earlier attempt may have written it. Then it lacks what has changed since.
  if (summary.timeMs === reading.timeMs) await reading.commit();
  return summary;
}

async function restoreVolume(
  { archive, findVolume, nodeId, runtime }: TransferEnvironment,
  { job, access, call }: Work,
  volume: TransferredVolume,
): Promise<undefined> {
  const file = { volumeId: volume.id, diskSetId: volume.diskSetId };
  if (await runtime.volumes.has(file)) return undefined;
  const backup = await archive.get(access, job.backupId, call);
  const part = backup.parts.find(({ name, kind }) => name === volume.part && kind === "disk");
  if (part === undefined) throw new BlixardError("BACKUP_DAMAGED", `backup ${backup.id} lacks volume ${volume.part}`);
  if (part.sizeBytes > volume.sizeBytes) throw doesNotFit(part.name);
  const dataBytes = Math.min(backup.dataBytes, part.sizeBytes);
  await using disk = await runtime.backups.restoreVolume({ file, part, dataBytes }, call.signal);
  await archive.restore(access, { id: backup.id, parts: disk.parts }, call);
  await disk.commit();
  // A transfer can outlive its job, and nobody else deletes a file whose record has ended. `disk-set.ts` allows this,
  // because it removes only this transfer's unfinished work: the file did not exist when the transfer began, and no
  // guest can get it before the transfer has reported it. So the file has nothing that the backup lacks.
  const known = findVolume(volume.id);
  const sets = known === undefined ? [] : dataOf(known).diskSets;
  if (sets.some((set) => set.nodeId === nodeId && set.id === file.diskSetId && isLive(set))) return undefined;
  await runtime.volumes.remove(file);
  throw new BlixardError("BACKUP_INTERRUPTED", `${nodeId} has no record of the restored volume`);
}

/** @param wanted is empty for all disks */
export async function* exportDisks(
  environment: TransferEnvironment,
  vmId: string,
  wanted: readonly string[],
  signal: AbortSignal,
): AsyncGenerator<ExportVmResponse> {
  const assignment = requireAssignment(environment, vmId);
  const awaited = wanted.length === 0 ? findAwaitedVolume(assignment.spec) : undefined;
  if (awaited !== undefined) throw lacksVolume(assignment.vmName, awaited.name);
  await using reading = await holdDisks(environment, assignment, signal);
  const names = reading.parts.filter(({ kind }) => kind === "disk").map(({ name }) => name);
  const unknown = wanted.find((name) => !names.includes(name));
  if (names.length === 0) throw invalid("vm", `VM ${assignment.vmName} has no disk`, "Export a VM with a disk.");
  if (unknown !== undefined)
    throw invalid("disks", `the VM has no disk ${describe(unknown)}`, `Use ${names.join(", ")}.`);
  for (const name of wanted.length === 0 ? names : new Set(wanted)) {
    const { sizeBytes, data } = await reading.exportDisk(name, signal);
    yield create(ExportVmResponseSchema, { message: { case: "disk", value: { name, sizeBytes: BigInt(sizeBytes) } } });
    for await (const value of data) yield create(ExportVmResponseSchema, { message: { case: "data", value } });
  }
}

/** A node that keeps a copy of the disks, or receives them, does not have the VM. */
function requireAssignment({ findVm, nodeId }: TransferEnvironment, vmId: string): VmAssignment {
  const assignment = findVm(vmId)?.assignment;
  if (assignment === undefined || assignment.role === "former" || incomingCopyOf(assignment) !== undefined)
    throw new BlixardError("VM_NOT_ON_NODE", `VM ${vmId} is not on node ${nodeId}`);
  if (!isSender(assignment) && assignment.role !== "receiver") return assignment;
  throw new BlixardError("VM_STATE_CONFLICT", `VM ${assignment.vmName} is moving to another node`, {
    hint: "Try again when it is there.",
  });
}

/** The image that the disks on this node were made from. */
async function provideImage(environment: TransferEnvironment, assignment: VmAssignment, signal: AbortSignal) {
  const { name, digest } = rootVersionOf(assignment);
  const manifest = await environment.resolveImage(name, digest);
  const { imageDigest = manifest.digest } = (await environment.runtime.describe(assignment.vmId))?.description ?? {};
  if (imageDigest !== manifest.digest) throw hasNewImage(assignment);
  return { manifest, image: await environment.images.materialize(manifest, signal) };
}

function provideVersions(environment: TransferEnvironment, versions: readonly NamedVersion[], signal: AbortSignal) {
  const names = new Map(versions.map(({ name, digest }) => [digest, name]));
  return Array.fromAsync(names, async ([digest, name]) => {
    const manifest = await environment.resolveImage(name, digest);
    return { manifest, image: await environment.images.materialize(manifest, signal) };
  });
}

/**
 * A stopped VM that has lost its node is on its copy, which only a start would check. A truncated file reads as zeros.
 * @throws BlixardError DISK_MISSING
 */
async function refuseDamagedCopy({ runtime }: TransferEnvironment, assignment: VmAssignment): Promise<void> {
  const { vmId, vmName, desiredState, completion } = assignment;
  const staysDown = desiredState === "stopped" || completion !== undefined;
  if (!staysDown || (await runtime.diskSets.readLabel(vmId))?.hasRun !== false) return;
  const damage = await runtime.checkCopy(vmId, "start", diskNamesOf(assignment.spec));
  if (damage === undefined) return;
  throw new BlixardError("DISK_MISSING", `the copy of the disks of VM ${vmName} is damaged: ${damage}`, {
    hint: `Start it: \`blixard vm start ${vmName}\`. After a failover, it then goes back to the disks on its previous node. Otherwise, choose other disks from \`blixard trash list\`.`,
  });
}

function attachedVolumes({ spec }: VmAssignment): readonly VolumeDisk[] {
  return volumeDisksOf(guestSpecOf(spec));
}

function lacksVolume(vmName: string, name: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `volume ${name} is not among the disks of VM ${vmName} yet`, {
    hint: "If the volume was attached while the VM was stopped, start it once.",
  });
}

function hasNewImage({ vmName, desiredState }: VmAssignment): BlixardError {
  // A job waits for a conflict to pass, but a stopped VM gets its new disk only when a user starts it.
  const code = desiredState === "stopped" ? "DISK_MISSING" : "VM_STATE_CONFLICT";
  return new BlixardError(code, `VM ${vmName} has a new image, and has not started with it yet`, {
    hint: `Start it once: \`blixard vm start ${vmName}\`.`,
  });
}

function filesOf({ files }: ImageManifest): ImageManifest["files"] {
  return imageRoles.flatMap((role) => files.filter((file) => file.role === role));
}

function describeImage(manifest: ImageManifest) {
  const { commandLine, guestAgent } = manifest;
  const files = filesOf(manifest);
  const value = {
    digest: manifest.guest === undefined ? manifest.digest : digestOfImage({ files, commandLine, guestAgent }),
    commandLine,
    guestAgent,
    firmware: files.find(({ role }) => role === "disk")?.firmware ?? "",
    diskBytes: BigInt(diskBytesOfImage(manifest)),
  };
  return create(BackupSettingsSchema, { image: value }).image;
}

function partsOfArchive({ digest, files }: ImageManifest, { archivePaths }: MaterializedImage): readonly PartSource[] {
  return files.map(({ sizeBytes, sha256 }) => ({
    name: archivePartName(digest),
    kind: "file",
    sizeBytes,
    from: { kind: "file", path: archivePaths?.get(digest) ?? "", sha256 },
  }));
}

function partsOfImage({ files }: ImageManifest, image: MaterializedImage, imageNumber: number): readonly PartSource[] {
  const { kernelPath, initrdPath, disk } = image;
  const paths = {
    kernel: [kernelPath],
    initrd: [initrdPath],
    layers: disk?.layerPaths?.toReversed(),
    disk: [disk?.path],
  };
  return imageRoles.flatMap((role) =>
    files
      .filter((file) => file.role === role)
      .map(({ sizeBytes, sha256 }, index): PartSource => ({
        name: imagePartName(role, index, imageNumber),
        kind: "file",
        sizeBytes,
        from: { kind: "file", path: paths[role]?.[index] ?? "", sha256 },
      })),
  );
}
