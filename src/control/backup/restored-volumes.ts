/**
 * The volumes of a restore. They are always new, so a restore never writes over data. A volume that has the name makes way:
 *
 *   pgdata becomes pgdata-old ─► a new pgdata gets the data ─┬─ complete ─► pgdata-old is deleted, and goes to the trash
 *                                                            └─ failed ───► the new one is removed, and pgdata is back
 *
 * Deleting the old volume first would let the trash expire while the job waits for a node.
 */
import { create } from "@bufbuild/protobuf";
import type { BackupSettings } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { ReplacedVolume } from "#gen/api/blixard/v1/backup_pb.ts";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { toBlixardError } from "#base/errors.ts";
import { nameOf, TRASH } from "#kinds/kind.ts";
import { objectNameTaken } from "#kinds/object-errors.ts";
import { dataOf, userOf, volumeInUse, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { stepIdOf } from "./backup-environment.ts";
import { findVolume } from "./detached-volumes.ts";
import { type JobRun, unless } from "./job-run.ts";
import { whyNotReplaced } from "./plan-names.ts";
import type { RestoreJob } from "./plan-restore.ts";

export async function createVolumes(run: JobRun, job: RestoreJob, { volumes }: BackupSettings): Promise<void> {
  const { project, restore } = job;
  const names = new Map(Object.entries(restore.volumes));
  for (const [index, stored] of volumes.entries()) {
    const name = names.get(stored.name);
    if (name === undefined || createdVolumes(run).some(({ metadata }) => metadata.name === name)) continue;
    const replaced = restore.replaced.find((each) => each.name === name);
    // The new volume gets the settings of the one that it replaces, because a file may declare them.
    const { spec = stored, metadata } = replaced === undefined ? {} : await makeWay(run, replaced);
    const sizeBytes = spec.sizeBytes > stored.sizeBytes ? spec.sizeBytes : stored.sizeBytes;
    const isTest = job.kind === "test";
    const { maxSizeBytes, copies, minCopies, protect } = spec;
    const settings = { copies, minCopies, protect, ...(maxSizeBytes >= sizeBytes && { maxSizeBytes }) };
    const volume = {
      name,
      labels: isTest ? {} : (metadata ?? stored).labels,
      appliedFrom: metadata?.appliedFrom,
      spec: create(VolumeSpecSchema, { sizeBytes, ...(!isTest && settings) }),
    };
    const request = { project, caller: job.created?.caller, stepId: stepIdOf(job.id, `volume-${index}`) };
    await run.objects.create(volumeKind, { ...request, ...volume }, run.signal);
  }
}

/** @param project is that of the job, or the trash */
export function createdVolumes({ cache, job }: JobRun, project = job.project): readonly VolumeObject[] {
  return [...cache.snapshot().objects(volumeKind, { project })].filter(
    (volume) =>
      volume.metadata.created?.operationId.startsWith(stepIdOf(job.id, "volume-")) === true &&
      (dataOf(volume).deletion?.project ?? project) === job.project,
  );
}

/** Each action happens once. A cancellation does not interrupt it, so the job knows what it has to undo. */
export function changeVolume(
  run: JobRun,
  id: string,
  action: string,
  plan: (view: StoreView, volume: VolumeObject) => VolumeObject,
): Promise<VolumeObject> {
  const stepId = stepIdOf(run.job.id, `${action}-${id}`);
  return run.objects.act(volumeKind, { ...requestOf(run), name: id, stepId, action, plan }, run.term.signal);
}

function makeWay(run: JobRun, replaced: ReplacedVolume): Promise<VolumeObject> {
  return changeVolume(run, replaced.id, "rename", (view, volume) => {
    const refusal = whyNotReplaced(view, volume, replaced.hasData);
    if (refusal !== undefined) throw refusal;
    return renamed(view, volume, replaced.newName);
  });
}

function renamed(view: StoreView, volume: VolumeObject, name: string): VolumeObject {
  const before = nameOf(volumeKind, volume);
  const user = userOf(view, volume);
  if (user !== undefined) throw volumeInUse(user, "name");
  if (view.object(volumeKind, before.project, name) !== undefined) throw objectNameTaken({ ...before, name });
  return { ...volume, metadata: { ...volume.metadata, name } };
}

/** Call it when the restore is complete. Resolves with sentences that say where the earlier data is. */
export async function deleteReplaced(run: JobRun): Promise<readonly string[]> {
  const results: string[] = [];
  for (const replaced of run.job.restore?.replaced ?? []) {
    const find = () => findVolume(run.cache.snapshot(), run.job.project, replaced.id);
    const volume = find();
    if (volume !== undefined && whyNotReplaced(run.cache.snapshot(), volume, replaced.hasData) === undefined)
      await deleteVolume(run, volume).catch(ignoreRefusal);
    if (find() !== undefined) results.push(`${replaced.newName} could not be deleted`);
    else if (replaced.hasData) results.push(`${replaced.newName} is deleted, which \`blixard trash restore\` can undo`);
  }
  return results;
}

/** Call it when the new volumes are gone. Resolves with a sentence for each volume that cannot get its name back. */
export async function bringBackReplaced(run: JobRun): Promise<readonly string[]> {
  const results: string[] = [];
  for (const { id, name, newName } of run.job.restore?.replaced ?? []) {
    const isRenamed = () => findVolume(run.cache.snapshot(), run.job.project, id)?.metadata.name === newName;
    if (isRenamed())
      await changeVolume(run, id, "bring-back", (view, volume) => renamed(view, volume, name)).catch(ignoreRefusal);
    if (isRenamed()) results.push(`the earlier volume ${name} keeps the name ${newName}`);
  }
  return results;
}

/** Nobody needs what the guest of a test has written. */
export function mayHaveNewData({ job }: JobRun): boolean {
  return job.kind === "restore" && job.restore?.mayBeComplete === true;
}

/** Call it when the VM is gone. Nothing stays in the trash, unless a guest may have written to it. */
export async function removeVolumes(run: JobRun): Promise<void> {
  // Another VM may have taken one while it was still empty. Then it stays.
  for (const volume of createdVolumes(run)) await deleteVolume(run, volume).catch(unless("OBJECT_"));
  if (mayHaveNewData(run)) return;
  for (const { metadata } of createdVolumes(run, TRASH))
    await run.trash.purge({ ...requestOf(run), item: metadata.id }, run.term.signal).catch(unless("OBJECT_"));
}

async function deleteVolume(run: JobRun, { metadata, spec }: VolumeObject): Promise<void> {
  const request = { ...requestOf(run), name: metadata.id };
  if (spec.protect) await run.objects.update(volumeKind, { ...request, resetFields: ["protect"] }, run.term.signal);
  await run.objects.delete(volumeKind, request, run.term.signal);
}

export function requestOf({ job }: JobRun) {
  return { project: job.project, caller: `backup job ${job.id}` };
}

/** A user has changed the object meanwhile, or a quota is reached. The job must end all the same. */
export function ignoreRefusal(error: unknown): void {
  if (toBlixardError(error).fault !== "user") throw error;
}
