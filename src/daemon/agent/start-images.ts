/** The images on this node, and where it gets those that it lacks. */
import { join } from "node:path";
import { listRootImageDigests } from "#disks/qemu/vm-description.ts";
import { createImageStore, type ImageStore } from "#image/image-store.ts";
import { createChunkFetcher } from "#peer/chunk-fetcher.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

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

/** An image may have been imported there just before the node became an agent, or even while it did. */
function formerServers(view: StoreView, ownNodeId: string): readonly string[] {
  return [...view.serverParts.keys()].flatMap((nodeId) => {
    const node = view.node(nodeId);
    return nodeId === ownNodeId || node?.alive !== true || node.server ? [] : (node.apiAddress ?? []);
  });
}
