/**
 * Finds the data of a detached volume. No other file in this folder knows how the store records its place. Pure.
 *
 * In a backup, such a volume takes the place of a VM, so both share one list, one format and one kind of job.
 */
import { BlixardError } from "#base/errors.ts";
import { completeFilesOf, dataOf, volumeKind, type VolumeObject, withData } from "#kinds/declared/volume.ts";
import { type DiskSet, newDiskSet } from "#disks/rules/disk-set.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export function hasData(volume: VolumeObject): boolean {
  return dataOf(volume).hasData;
}

/** Each of these has the volume's present data. There are none while a VM has it. */
export function filesOf(volume: VolumeObject): readonly DiskSet[] {
  return completeFilesOf(dataOf(volume));
}

/** An empty volume gets the file that a restore writes. */
export function withFile(
  volume: VolumeObject,
  file: Pick<DiskSet, "id" | "nodeId" | "timeMs">,
  state: "receiving" | "current",
): VolumeObject {
  const set = newDiskSet({ ...file, ownerId: volume.metadata.id, state, reason: "a backup was restored" });
  const others = dataOf(volume).diskSets.filter(({ nodeId }) => nodeId !== file.nodeId);
  const isComplete = state === "current";
  const diskSets = [...others, { ...set, hasData: isComplete }];
  return withData(volume, { hasData: isComplete, diskSets, peakSnapshotCount: 0 });
}

/** A volume in the trash is not found. */
export function findVolume(view: StoreView, project: string, id: string): VolumeObject | undefined {
  const volume = view.objectById(volumeKind, id);
  return volume?.metadata.project === project ? volume : undefined;
}

/** @throws BlixardError OBJECT_NOT_FOUND */
export function requireVolume(view: StoreView, project: string, id: string): VolumeObject {
  const volume = findVolume(view, project, id);
  if (volume === undefined) throw new BlixardError("OBJECT_NOT_FOUND", "the volume was deleted while the job ran");
  return volume;
}
