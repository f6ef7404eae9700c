/** Decides what a node may do, by the cluster's own records. No lookup grows with the size of the cluster. */
import { FORMER_SERVER_MS } from "#model/cluster/consensus.ts";
import { allImagesOfVm, type ImageManifest } from "#model/image/image.ts";
import type { ImageVersions } from "#model/image/image-versions.ts";
import { qualifiedName } from "#model/project.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { SpareImage } from "#store/cache/spare-images.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { matches } from "../scheduler/neighbours.ts";
import { archiveOfVolume } from "#model/image/file-archives.ts";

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

type ImageView = Pick<StoreView, "assignmentsOf" | "node" | "spareImages">;

/** The list of a node has at most so many, which is more than most disks take. */
const MAXIMUM_SPARE_IMAGES = 256;

/** Qualified names of the images of the VMs that the node has, receives, keeps a copy of, or may have to take over. */
export function imagesOfNode(view: ImageView, nodeId: string): ReadonlySet<string> {
  const own = view
    .assignmentsOf(nodeId)
    .values()
    .flatMap(({ value }) => imagesOfAssignment(value));
  return new Set([...own, ...spareImagesOf(view, nodeId).map(({ name }) => name)]);
}

/** The image with the most VMs comes first. A node that has no room for them now may have it when they need it. */
export function spareImagesOf(view: ImageView, nodeId: string): readonly Pick<SpareImage, "name" | "digest">[] {
  const node = view.node(nodeId);
  if (node === undefined || node.cordoned || node.removed) return [];
  return [...view.spareImages()]
    .filter(({ constraints }) => constraints.every((term) => matches(term, node.labels)))
    .toSorted((one, other) => other.vmCount - one.vmCount)
    .slice(0, MAXIMUM_SPARE_IMAGES)
    .map(({ name, digest }) => ({ name, digest }));
}

/** A node that gives a VM up needs no image for that. */
export function imagesOfAssignment(assignment: VmAssignment): readonly string[] {
  if (assignment.role === "former") return [];
  const archives = assignment.spec.disks.flatMap(({ volume }) =>
    volume?.state === "arriving" && volume.archive !== undefined
      ? archiveOfVolume(assignment.project, volume.archive)
      : [],
  );
  return [...allImagesOfVm(assignment), ...archives].map(({ name }) => name);
}

const chunksOfImages = new WeakMap<ImageManifest, ReadonlySet<string>>();

export function needsChunk(view: ImageView & ImageVersions, nodeId: string, sha256: string): boolean {
  const names = imagesOfNode(view, nodeId);
  const has = (image: ImageManifest | undefined): boolean =>
    image !== undefined && chunksOfImages.getOrInsertComputed(image, chunksOf).has(sha256);
  return (
    names.values().some((name) => has(view.images.get(name)?.value)) ||
    view.earlierImages.values().some(({ value }) => names.has(qualifiedName(value)) && has(value))
  );
}

function chunksOf({ files }: ImageManifest): ReadonlySet<string> {
  return new Set(files.flatMap((file) => file.chunkSha256));
}
