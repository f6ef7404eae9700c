/**
 * Frees the space of deleted objects in a bucket with versions. Only what is hidden behind a delete marker is removed, so
 * an object that exists keeps all its versions. The bucket may refuse, because of Object Lock or the rights of the
 * credentials. That is its owner's choice, and no failure.
 */
import { toBlixardError } from "#base/errors.ts";
import type { ObjectVersion } from "./object-store.ts";
import type { TargetObjects } from "./target-objects.ts";

export interface HiddenObject {
  readonly key: string;
  /** Unix time in ms, by the target's clock. */
  readonly deletedMs: number;
  /** The size of all its versions. */
  readonly sizeBytes: number;
  readonly versions: readonly ObjectVersion[];
}

/** Each refusal costs a request, and credentials without the right get one for every object in every prune. */
const MAXIMUM_REFUSALS = 100;

/** The one that was deleted first comes first. Returns undefined if the bucket refuses to list them. */
export async function findHidden(objects: TargetObjects, prefix: string): Promise<readonly HiddenObject[] | undefined> {
  if (objects.evidenceOfVersions() === "none") return [];
  const listed = await objects.listVersions(prefix).catch(unlessRefused);
  if (listed === undefined) return undefined;
  const hidden = [...Map.groupBy(listed, ({ key }) => key)].flatMap(([key, versions]) => {
    const marker = versions.find(({ isLatest, isMarker }) => isLatest && isMarker);
    const sizeBytes = versions.reduce((sum, version) => sum + version.sizeBytes, 0);
    return marker === undefined ? [] : { key, deletedMs: marker.modifiedMs, sizeBytes, versions };
  });
  return hidden.toSorted((left, right) => left.deletedMs - right.deletedMs);
}

/** The function returns whether the object is gone. After many refusals, it stops asking. */
export function createRemover(objects: TargetObjects): (object: HiddenObject) => Promise<boolean> {
  let refusals = 0;
  return async ({ versions }) => {
    if (refusals >= MAXIMUM_REFUSALS) return false;
    try {
      // The object would return if its marker went before another version.
      for (const version of versions.toSorted((left, right) => +left.isLatest - +right.isLatest))
        await objects.removeVersion(version);
      return true;
    } catch (error) {
      unlessRefused(error);
      refusals++;
      return false;
    }
  };
}

/** Removes the versions of one object that was just deleted. */
export async function removeVersionsOf(objects: TargetObjects, key: string): Promise<void> {
  const object = (await findHidden(objects, key))?.find((hidden) => hidden.key === key);
  if (object !== undefined) await createRemover(objects)(object);
}

function unlessRefused(error: unknown): undefined {
  if (toBlixardError(error).code !== "BACKUP_TARGET_REFUSED") throw error;
  return undefined;
}
