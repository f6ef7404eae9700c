/** Finds the data that programs keep on a root disk, because their images declare folders with `VOLUME`. Pure. */
import { isMessage } from "@bufbuild/protobuf";
import { GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { targetOf } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { type GivenVm, readGivenVm } from "#kinds/vm-settings.ts";
import { findImageVersion, type ImageVersions } from "#model/image/image-versions.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { qualifiedName, SHARED } from "#model/project.ts";
import { foldersOnRoot } from "#model/vm/program-data.ts";
import type { VmIntent, VmSettings } from "#model/vm/vm.ts";
import { hasDataOnRoot } from "#model/vm/vm-update.ts";

type Pinned = Pick<VmSettings, "imageDigest" | "isImageShared"> & { readonly spec: GivenVm };

function findFoldersOnRoot(view: ImageVersions, project: string, { spec, ...own }: Pinned) {
  return foldersOnRoot(spec, (name) => {
    const program = spec.programs?.find((each) => each.name === name && each.image !== "");
    const { image = "", imageDigest, isImageShared } = program ?? { ...own, image: spec.image };
    const qualified = qualifiedName({ project: isImageShared ? SHARED : project, name: image });
    return findImageVersion(view, qualified, imageDigest)?.volumes ?? [];
  });
}

/** Returns the disks whose data ends with the VM. As in Docker, the root of a container with volumes is disposable. */
export function disksWithData(view: ImageVersions, intent: VmIntent): string[] {
  const { spec, project, imageDiskBytes } = intent;
  const isPersistent = imageDiskBytes > 0 && spec.rootDisk === "persistent";
  const hasData =
    hasDataOnRoot({ ...intent, hasImageVolumes: false }) ||
    (isPersistent && findFoldersOnRoot(view, project, intent).length > 0);
  const own = spec.disks.filter(({ kind }) => kind === "persistent").map(({ name }) => name);
  return [...(hasData ? ["root"] : []), ...own];
}

/**
 * Each member of a group begins with the files of its image. Returns a warning if the group has had such a folder before,
 * so that it can still be changed.
 * @throws BlixardError DISK_WOULD_BE_LOST
 */
export function checkFoldersOfGroup(view: ImageVersions, before: ObjectOf | undefined, after: ObjectOf): string[] {
  const foldersOf = (group: ObjectOf | undefined) => {
    const version = isMessage(group, GroupSchema) ? targetOf(group) : undefined;
    return version
      ? findFoldersOnRoot(view, after.metadata.project, { ...version, spec: readGivenVm(version.vm) })
      : [];
  };
  const known = foldersOf(before);
  return foldersOf(after).map(({ program, path }) => {
    const image = program === MAIN_PROGRAM ? "its image" : `the image of its program ${program}`;
    const message = `${image} keeps data in ${path}, which each member of group ${after.metadata.name} loses when it boots`;
    const hint = `To keep the data, mount a volume there. If nothing there must be kept, add tmpfs = ["${path}"], or an ephemeral disk with that path, which begins with the image's files.`;
    if (known.some((each) => each.program === program && each.path === path))
      return `Group ${after.metadata.name} keeps nothing of what it writes to ${path}, a VOLUME of its image. ${hint}`;
    throw new BlixardError("DISK_WOULD_BE_LOST", message, { field: "spec.vm.image", hint });
  });
}
