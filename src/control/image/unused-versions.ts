/** Finds the earlier versions of images, and the unclaimed images, that nothing uses or can go back to. Pure. */
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { jobKind, settingsOf } from "#kinds/declared/job/job.ts";
import { allImagesOfPinned } from "#kinds/vm-settings.ts";
import { allImagesOfVm, imageCandidates, type NamedVersion, furtherImagesOf, versionKey } from "#model/image/image.ts";
import { allImageVersions } from "#model/image/image-versions.ts";
import { qualifiedName } from "#model/project.ts";
import { heldSettings } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { archiveOfVolume } from "#model/image/file-archives.ts";

/** Returns their keys in `earlierImages`. */
export function findUnusedVersions(view: StoreView): ReadonlySet<string> {
  const unused = new Set(view.earlierImages.keys());
  if (unused.size > 0) for (const key of neededVersions(view)) unused.delete(key);
  return unused;
}

/** Returns the qualified names of the images that no apply claims, and of which nothing needs a version. */
export function findUnusedImages(view: StoreView): readonly string[] {
  const unclaimed = [...view.images].filter(([, { value }]) => value.isUnclaimed === true).map(([name]) => name);
  if (unclaimed.length === 0) return [];
  const needed = new Set(neededVersions(view));
  const keep = new Set(
    allImageVersions(view).flatMap((version) => {
      const name = qualifiedName(version);
      const isStaged = version.isUnclaimed === true && view.earlierImages.has(versionKey(name, version.digest));
      return isStaged || needed.has(versionKey(name, version.digest)) ? name : [];
    }),
  );
  return unclaimed.filter((name) => !keep.has(name));
}

const keyOf = ({ name, digest }: NamedVersion): string => versionKey(name, digest);

function* neededVersions(view: StoreView): Generator<string> {
  for (const { value: intent } of [...view.intents.values(), ...view.trashedVms.values()]) {
    for (const settings of heldSettings(intent)) yield* allImagesOfVm({ ...intent, ...settings }).map(keyOf);
  }
  // `group undo` can return to every version in a group's history.
  for (const group of view.objects(groupKind)) {
    for (const pinned of assignedOf(group).versions) {
      yield* allImagesOfPinned(group.metadata.project, pinned).map(keyOf);
    }
  }
  for (const { metadata, spec, assigned } of view.objects(volumeKind))
    if (spec.archive !== "" && assigned?.hasData !== true) yield keyOf(archiveOfVolume(metadata.project, spec.archive));
  for (const job of view.objects(jobKind)) {
    yield* allImagesOfPinned(job.metadata.project, settingsOf(job)).map(keyOf);
  }
  for (const [name, { value: image }] of view.images) {
    yield* furtherImagesOf(image.project, image.guest?.spec).map(keyOf);
    if (image.replacedDigest !== undefined) yield versionKey(name, image.replacedDigest);
  }
  for (const { value } of view.applies.values()) yield* value.keptImages;
  for (const { orphan } of view.orphans()) {
    const vm = orphan?.description;
    if (vm === undefined) continue;
    yield* furtherImagesOf(vm.project, vm.spec).map(keyOf);
    for (const name of imageCandidates({ project: vm.project, name: vm.spec.image })) {
      yield versionKey(name, vm.mainImageDigest ?? vm.imageDigest);
    }
    // The description does not name the image that only lies below the root disk.
    const roots = vm.mainImageDigest === undefined ? [] : allImageVersions(view);
    for (const image of roots)
      if (image.digest === vm.imageDigest) yield versionKey(qualifiedName(image), image.digest);
  }
}
