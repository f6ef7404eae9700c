/** Decides which volumes a VM from the trash gets, and which of them come back with it. Pure. */
import { BlixardError } from "#base/errors.ts";
import { findJobWithVolume } from "#kinds/busy-volumes.ts";
import type { Kind, ObjectOf } from "#kinds/kind.ts";
import { continueVolumeFrom } from "#kinds/volume-changes.ts";
import { dataOf, statusOfVolume, userOf, volumeKind, withData } from "#kinds/volume.ts";
import { expireWithOwner } from "#model/disks/disk-set.ts";
import type { WantedVolume } from "#model/vm/vm-disk.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { TrashEntry, VolumeEntry } from "#store/cache/trash-content.ts";
import type { RestoredObject } from "#store/repositories/trash-repository.ts";

/** The place to which an item comes back. */
export interface Destination {
  readonly project: string;
  readonly timeMs: number;
  /** The caller may restore these items there. */
  readonly entries: readonly TrashEntry[];
}

/** With a suffix, it still fits the serial number of a disk. */
const MAXIMUM_STEM_LENGTH = 15;

export function planDeletedVolume(
  { item, volume, sets }: VolumeEntry,
  name: string,
  { project, timeMs }: Destination,
): RestoredObject {
  const set = sets.at(-1);
  if (set === undefined) throw new BlixardError("INTERNAL", "an item of the trash has no disk set");
  const kept = withData(volume, { deletion: undefined, diskSets: expireWithOwner(dataOf(volume).diskSets, undefined) });
  const after = renamed(continueVolumeFrom(kept, set, timeMs), item, { project, name });
  return { kind: volumeKind, before: volume, after };
}

/** A file owns only what keeps its name. It does not declare another one, so `apply --prune` would delete that. */
export function hasSameName(before: Place, after: Place): boolean {
  return before.project === after.project && before.name === after.name;
}

type Place = Pick<VmIntent, "project" | "name">;

function renamed(object: ObjectOf, before: Place, after: Place): ObjectOf {
  const appliedFrom = hasSameName(before, after) ? object.metadata.appliedFrom : "";
  return { ...object, metadata: { ...object.metadata, ...after, appliedFrom } };
}

/** It looks for them by ID, because another volume may have the name by now. The texts are as in `spec.volumes`. */
export function planVolumesOfVm(view: StoreView, { volumes: wanted = [], spec }: VmIntent, to: Destination) {
  const { project, entries } = to;
  const taken = new Set([...wanted, ...spec.disks].map(({ name }) => name));
  const volumes: string[] = [];
  const missing: string[] = [];
  const restored: RestoredObject[] = [];

  function findName({ id, name }: WantedVolume): string | undefined {
    const volume = view.objectById(volumeKind, id);
    if (volume?.metadata.project === project) {
      const isFree = userOf(view, volume) === undefined && statusOfVolume(view, volume).state !== "lost";
      return isFree ? volume.metadata.name : undefined;
    }
    const entry = entries.find(({ item }) => item.id === id && item.state === "deleted");
    // Only a user may choose data that is not the newest.
    if (entry?.kind !== "volume" || entry.item.reason !== "" || entry.item.foundNodeIds.length > 0) return undefined;
    const isTaken = (each: string): boolean =>
      (each !== name && taken.has(each)) || findJobWithVolume(view, project, each) !== undefined;
    const chosen = chooseName(view, volumeKind, { project, name: entry.item.name }, isTaken);
    taken.add(chosen);
    restored.push(planDeletedVolume(entry, chosen, to));
    return chosen;
  }

  for (const volume of wanted) {
    const name = findName(volume);
    const at = volume.path === undefined ? "" : `:${volume.path}`;
    (name === undefined ? missing : volumes).push(`${name ?? volume.name}${at}`);
  }
  return { volumes: volumes.toSorted(), missing, restored };
}

/** Returns the name itself if it is free, and otherwise one such as `data-2`. */
function chooseName(view: StoreView, kind: Kind, { project, name }: Place, isTaken: (name: string) => boolean): string {
  const stem = name.slice(0, MAXIMUM_STEM_LENGTH).replace(/-+$/, "");
  let chosen = name;
  for (let number = 2; isTaken(chosen) || view.object(kind, project, chosen); number++) chosen = `${stem}-${number}`;
  return chosen;
}
