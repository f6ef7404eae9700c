/** Answers questions about the images of a cluster. */
import { BlixardError } from "#base/errors.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { ImageFile } from "#model/image/image.ts";
import { allImageVersions, type ImageVersions } from "#model/image/image-versions.ts";
import { SHARED } from "#model/project.ts";
import type { StoreView } from "./store-view.ts";

/** A node that is lost counts too, because it may return with its old version. */
export function hasNodeWithoutLayers(view: Pick<StoreView, "nodes">): boolean {
  return view.nodes().some(({ knowsImageLayers, removed }) => knowsImageLayers !== true && !removed);
}

/** A node of Blixard 0.1.0 may be new, or may have been downgraded. @throws BlixardError VERSION_UNSUPPORTED */
export function requireKnownImages(view: ImageVersions, node: Pick<NodeRegistration, "id" | "knowsImageLayers">): void {
  if (node.knowsImageLayers === true) return;
  if (!allImageVersions(view).some(({ files }) => files.some(({ role }) => role === "layers" || role === "files")))
    return;
  throw new BlixardError("VERSION_UNSUPPORTED", `node ${node.id} cannot use the container images of this cluster`, {
    hint: "Upgrade it to the version of the other nodes.",
  });
}

/**
 * Returns the files that an import of the project may name instead of sending them. The checksum of another project's
 * file gives no right to it, and an answer about it would show what that project runs.
 */
export function reusableFilesOf(view: ImageVersions, project: string): readonly ImageFile[] {
  const visible = allImageVersions(view).filter((image) => [project, SHARED].includes(image.project));
  const files = visible.flatMap((image) => image.files);
  return files.filter(({ role, layers }) => role === "kernel" || role === "initrd" || layers !== undefined);
}
