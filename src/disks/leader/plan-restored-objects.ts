/** Decides which volumes and secrets a VM from the trash gets, and which of them come back with it. Pure. */
import { BlixardError } from "#base/errors.ts";
import { findJobWithVolume } from "../volumes/busy-volumes.ts";
import { chooseName } from "#kinds/free-name.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { secretKind, withoutOlderValues } from "#kinds/declared/secret/secret.ts";
import { isSameValue } from "#model/secret/secret-value.ts";
import { continueVolumeFrom } from "../volumes/volume-changes.ts";
import { dataOf, statusOfVolume, userOf, volumeKind, withData } from "#kinds/declared/volume.ts";
import { expireWithOwner } from "../rules/disk-set.ts";
import { renameSecrets, secretNamesOf, type SecretUser } from "#model/secret/vm-secrets.ts";
import { joinVolume, mountsOfDisk, type WantedVolume } from "#model/vm/vm-disk.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { TrashEntry, VolumeEntry } from "#store/cache/trash-content.ts";
import { formerSecretOf, type SecretEntry, type VmWithSecrets } from "#store/cache/trashed-secrets.ts";
import type { RestoredObject } from "#store/repositories/trash-repository.ts";

/** The place to which an item comes back. */
export interface Destination {
  readonly project: string;
  readonly timeMs: number;
  /** The caller may restore these items there. */
  readonly entries: readonly TrashEntry[];
}

export function planDeletedVolume(
  { item, volume, sets }: VolumeEntry,
  name: string,
  { project, timeMs }: Destination,
): RestoredObject {
  const set = sets.at(-1);
  if (set === undefined) throw new BlixardError("INTERNAL", "an item of the trash has no disk set");
  const kept = withData(volume, {
    deletion: undefined,
    projectId: "",
    diskSets: expireWithOwner(dataOf(volume).diskSets, undefined),
  });
  const after = renamed(continueVolumeFrom(kept, set, timeMs), item, { project, name });
  return { kind: volumeKind, before: volume, after };
}

export function planDeletedSecret(
  { item, secret }: SecretEntry,
  name: string,
  { project }: Destination,
): RestoredObject {
  const after = renamed(withoutOlderValues(secret, undefined), item, { project, name });
  return { kind: secretKind, before: secret, after };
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
    (name === undefined ? missing : volumes).push(
      ...mountsOfDisk({ ...volume, name: name ?? volume.name }).map(joinVolume),
    );
  }
  return { volumes: volumes.toSorted(), missing, restored };
}

/** Its own secrets open its data. Those that have their names by now may not. */
export function planSecretsOfVm(view: StoreView, vm: VmWithSecrets & Pick<VmIntent, "pending">, to: Destination) {
  const { project, entries } = to;
  const wanted = new Set([vm, ...(vm.pending ? [vm.pending] : [])].flatMap(({ spec }) => secretNamesOf(spec)));
  const taken = new Set(wanted);
  const replaced: string[] = [];
  const restored: RestoredObject[] = [];

  function findName(name: string): string {
    const own = formerSecretOf(view, vm, name);
    if (own?.metadata.project === project) return own.metadata.name;
    const entry = entries.find(({ item }) => item.id === own?.metadata.id);
    if (entry?.kind !== "secret") {
      replaced.push(name);
      return name;
    }
    const present = view.object(secretKind, project, name)?.spec;
    if (present?.purpose === "vms" && isSameValue(present, entry.secret.spec)) return name;
    const chosen = chooseName(view, secretKind, { project, name }, (each) => each !== name && taken.has(each));
    taken.add(chosen);
    restored.push(planDeletedSecret(entry, chosen, to));
    return chosen;
  }

  const names = new Map([...wanted].map((name) => [name, findName(name)]));
  const withNames = <T extends SecretUser>(spec: T): T => renameSecrets(spec, names);
  return { withNames, replaced, restored };
}
