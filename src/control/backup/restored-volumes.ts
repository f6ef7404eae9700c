/** The new volumes of a restore. They are created empty, and get their data together with the VM's other disks. */
import { create } from "@bufbuild/protobuf";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { TRASH } from "#kinds/kind.ts";
import { dataOf, volumeKind } from "#kinds/volume.ts";
import { stepIdOf } from "./backup-environment.ts";
import { type JobRun, unless } from "./job-run.ts";
import type { RestoreJob, Settings } from "./plan-restore.ts";

export async function createVolumes(run: JobRun, job: RestoreJob, { volumes }: Settings): Promise<void> {
  const isTest = job.kind === "test";
  for (const [index, { name, labels, sizeBytes, copies, protect }] of volumes.entries()) {
    const spec = create(VolumeSpecSchema, { sizeBytes, ...(!isTest && { copies, protect }) });
    const request = {
      project: job.project,
      caller: job.created?.caller,
      stepId: stepIdOf(run.job.id, `volume-${index}`),
    };
    const volume = { name: job.restore.volumes[name] ?? name, labels: isTest ? {} : labels, spec };
    await run.objects.create(volumeKind, { ...request, ...volume }, run.signal);
  }
}

/** Call it when the VM is gone. Nothing goes to the trash. */
export async function removeVolumes(run: JobRun): Promise<void> {
  const { cache, objects, trash, job, term } = run;
  const request = { project: job.project, caller: `backup job ${job.id}` };
  const ownIn = (project: string) =>
    [...cache.snapshot().objects(volumeKind, { project })].filter(
      (volume) =>
        volume.metadata.created?.operationId.startsWith(stepIdOf(run.job.id, "volume-")) === true &&
        (dataOf(volume).deletion?.project ?? project) === job.project,
    );
  for (const { metadata, spec } of ownIn(job.project)) {
    const volume = { ...request, name: metadata.id };
    // Another VM may have taken it while it was still empty. Then it stays.
    if (spec.protect)
      await objects.update(volumeKind, { ...volume, resetFields: ["protect"] }, term.signal).catch(unless("OBJECT_"));
    await objects.delete(volumeKind, volume, term.signal).catch(unless("OBJECT_"));
  }
  for (const { metadata } of ownIn(TRASH))
    await trash.purge({ ...request, item: metadata.id }, term.signal).catch(unless("OBJECT_"));
}
