/** Decides what a node may do, by the cluster's own records. No lookup grows with the size of the cluster. */
import { FORMER_SERVER_MS } from "#model/cluster/consensus.ts";
import { type ImageManifest, imageOfVm } from "#model/image/image.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/**
 * The leader's decision counts. Without one, as with an external store, the registration does: only a node with access to
 * the store can register as a server.
 */
export function isServer(view: Pick<StoreView, "serverParts" | "node">, nodeId: string, nowMs: number): boolean {
  const part = view.serverParts.get(nodeId)?.value;
  if (part === undefined) return view.node(nodeId)?.server === true;
  return part.invitation !== undefined || nowMs < part.changeTimeMs + FORMER_SERVER_MS;
}

/** Returns whether the node has run the VM or kept its disks, as far as its placement remembers. */
export function hasHadVm(view: Pick<StoreView, "assignment" | "placements">, nodeId: string, vmId: string): boolean {
  const { history = [], diskSets = [] } = view.placements.get(vmId)?.value ?? {};
  return (
    view.assignment(nodeId, vmId) !== undefined || [...history, ...diskSets].some((each) => each.nodeId === nodeId)
  );
}

/** Qualified names of the images of the VMs that the node has, receives, or keeps a copy of. */
export function imagesOfNode(view: Pick<StoreView, "assignmentsOf">, nodeId: string): ReadonlySet<string> {
  return new Set(
    view
      .assignmentsOf(nodeId)
      .values()
      .flatMap(({ value }) => imagesOfAssignment(value)),
  );
}

/** A node that gives a VM up needs no image for that. */
export function imagesOfAssignment(assignment: VmAssignment): readonly string[] {
  return assignment.role === "former" ? [] : [imageOfVm(assignment)];
}

const chunksOfImages = new WeakMap<ImageManifest, ReadonlySet<string>>();

export function needsChunk(view: Pick<StoreView, "assignmentsOf" | "images">, nodeId: string, sha256: string): boolean {
  return imagesOfNode(view, nodeId)
    .values()
    .some((name) => {
      const image = view.images.get(name)?.value;
      return image !== undefined && chunksOfImages.getOrInsertComputed(image, chunksOf).has(sha256);
    });
}

function chunksOf({ files }: ImageManifest): ReadonlySet<string> {
  return new Set(files.flatMap((file) => file.chunkSha256));
}
