/** Lets an import use the files that the cluster has already, instead of sending them again. */
import type { ListReusableFilesRequest, ImportImageFile } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { findUnusedVersions } from "#control/image/unused-versions.ts";
import { FILE_ARCHIVES, type ImageManifest, versionKey } from "#model/image/image.ts";
import { MAXIMUM_MOUNTS } from "#model/vm/vm-files.ts";
import type { ImageFileInput } from "#image/image-header.ts";
import { chooseLayerFiles } from "#model/image/layer-files.ts";
import { MAXIMUM_LAYERS } from "#model/image/oci-image.ts";
import { invalid } from "#model/names.ts";
import { qualifiedName } from "#model/project.ts";
import { reusableFilesOf } from "#store/cache/find-images.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { diskFirmwareCodec, imageFileRoleCodec } from "#wire/enum-codec.ts";
import type { ServerPorts } from "../ports.ts";
import { findNodeWithoutKernel } from "#model/image/guest-runtime.ts";

/** A kernel and an initrd. */
const MAXIMUM_WHOLE_FILES = 2;

export async function listReusableFiles(
  { cache, images }: Pick<ServerPorts, "cache" | "images">,
  { project, name, sourceDigest, sha256: sums, diffIds, archiveDigests }: ListReusableFilesRequest,
  signal: AbortSignal,
) {
  if (sums.length > MAXIMUM_WHOLE_FILES)
    throw invalid("sha256", "there are too many", "Give those of the kernel and the initrd.");
  if (diffIds.length > MAXIMUM_LAYERS)
    throw invalid("diffIds", "there are too many", `Give at most ${MAXIMUM_LAYERS}.`);
  if (archiveDigests.length > MAXIMUM_MOUNTS)
    throw invalid("archiveDigests", "there are too many", `Give at most ${MAXIMUM_MOUNTS}.`);
  const view = cache.snapshot();
  const current = view.images.get(qualifiedName({ project, name }))?.value;
  const known = reusableFilesOf(view, project);
  const whole = sums.flatMap((sum) => known.find((file) => file.sha256 === sum && !file.layers) ?? []);
  // The same source gets the same files, and so is the same image.
  const isRepeated = current?.source?.digest === sourceDigest;
  const layers = chooseLayerFiles(isRepeated ? current.files : known, diffIds);
  const files = [];
  for (const file of [...whole, ...layers]) {
    if (!(await images.canReuse(file, isRepeated, signal))) continue;
    files.push({
      role: imageFileRoleCodec.toWire(file.role),
      sha256: file.sha256,
      diffIds: [...(file.layers?.diffIds ?? [])],
    });
  }
  const keptDigests = [];
  for (const {
    digest,
    files: [file],
  } of findUsedArchives(view, project, archiveDigests)) {
    if (file !== undefined && (await images.canReuse(file, false, signal))) keptDigests.push(digest);
  }
  return { files, archiveDigests: keptDigests, nodesSupplyKernels: findNodeWithoutKernel(view.nodes()) === undefined };
}

/** An unused one could be collected before the caller names it. */
function findUsedArchives(view: StoreView, project: string, digests: readonly string[]): readonly ImageManifest[] {
  if (digests.length === 0) return [];
  const unused = findUnusedVersions(view);
  const keys = digests.map((digest) => versionKey(qualifiedName({ project, name: FILE_ARCHIVES }), digest));
  return keys.flatMap((key) => (unused.has(key) ? [] : (view.earlierImages.get(key)?.value ?? [])));
}

/** @throws BlixardError IMAGE_NOT_FOUND */
export function readFileInputs(view: StoreView, project: string, files: readonly ImportImageFile[]): ImageFileInput[] {
  const reusable = new Map(reusableFilesOf(view, project).map((file) => [`${file.role} ${file.sha256}`, file]));
  return files.map((file, index) => {
    const role = imageFileRoleCodec.fromWire(file.role) ?? String(file.role);
    if (!file.isStored) return { ...file, role, firmware: diskFirmwareCodec.fromWire(file.firmware) };
    const stored = reusable.get(`${role} ${file.sha256}`);
    if (stored !== undefined) return { role, stored };
    throw new BlixardError("IMAGE_NOT_FOUND", "no image of the project has a file that the import has left out", {
      field: `header.files[${index}].sha256`,
      hint: "An image may just have been deleted. Import it again.",
    });
  });
}
