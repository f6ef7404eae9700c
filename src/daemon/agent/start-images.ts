/** The images on this node, and where it gets those that it lacks. */
import { statfs } from "node:fs/promises";
import { join } from "node:path";
import { listRootImageDigests } from "#disks/qemu/vm-description.ts";
import { createImageStore, type ImageStore } from "#image/image-store.ts";
import { createChunkFetcher } from "#peer/chunk-fetcher.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { createSpareImageFetcher } from "./fetch-spare-images.ts";

export async function startImages(
  environment: StartEnvironment,
  link: ServerLink,
  lifecycle: Lifecycle,
): Promise<ImageStore> {
  const { config, nodeId } = environment;
  const { controlPlane, peers } = link;
  const images = createImageStore({
    ...environment,
    directory: join(config.node.dataDir, "images"),
    listManifests: () => controlPlane.listImages(),
    listDeletions: () => controlPlane.listImageDeletions(),
    listRootDigests: () => listRootImageDigests(join(config.node.dataDir, "vms")),
    fetchChunk: createChunkFetcher({
      ...environment,
      peers,
      holders: () => link.otherServers(),
      formerHolders: () => (link.server === undefined ? [] : formerServers(link.server.view(), nodeId)),
    }),
  });
  await images.start();
  lifecycle.started("images", () => images.stop(), 5_000);
  return images;
}

const SPARE_IMAGES_INTERVAL_MS = 5_000;

/** Call it when the node has registered. */
export function keepSpareImages(
  { config, clock, tasks }: StartEnvironment,
  { link, images }: { readonly link: ServerLink; readonly images: ImageStore },
  lifecycle: Lifecycle,
): void {
  const fetchMissing = createSpareImageFetcher({
    controlPlane: link.controlPlane,
    images,
    clock,
    async readDisk() {
      const { bavail, blocks, bsize } = await statfs(config.node.dataDir);
      return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
    },
  });
  const warning = "cannot fetch the image of a VM that this node may have to take over";
  const backoff = { initialMs: SPARE_IMAGES_INTERVAL_MS, maximumMs: 60_000 };
  const task = { name: "spare_images", warning, toleratedFailures: 2, clock, backoff } as const;
  lifecycle.start(
    "spare images",
    tasks.repeat(task, (signal) => fetchMissing(signal).then(() => SPARE_IMAGES_INTERVAL_MS)),
  );
}

/** Each pass asks a server for all images, and a cluster may have a thousand nodes. */
const COLLECTION_INTERVAL_MS = 10 * 60_000;

/** Removes what a crash has left, and the data of deleted images and versions. It takes a while, so nothing waits for it. */
export function collectImagesRegularly(
  { tasks, clock }: StartEnvironment,
  images: ImageStore,
  lifecycle: Lifecycle,
): void {
  const collection = tasks.repeat({ name: "image_cleanup", clock }, async () => {
    await images.collectGarbage();
    return COLLECTION_INTERVAL_MS;
  });
  lifecycle.start("image cleanup", collection);
}

/** An image may have been imported there just before the node became an agent, or even while it did. */
function formerServers(view: StoreView, ownNodeId: string): readonly string[] {
  return [...view.serverParts.keys()].flatMap((nodeId) => {
    const node = view.node(nodeId);
    return nodeId === ownNodeId || node?.alive !== true || node.server ? [] : (node.apiAddress ?? []);
  });
}
