/** The images on this node, and where it gets those that it lacks. */
import { join } from "node:path";
import { currentUserId } from "#config/paths.ts";
import { createImageStore, type ImageStore } from "#image/image-store.ts";
import { createChunkFetcher } from "#peer/chunk-fetcher.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

export async function startImages(
  { config, identity, telemetry, clock, tools }: StartEnvironment,
  link: ServerLink,
  lifecycle: Lifecycle,
): Promise<ImageStore> {
  const { controlPlane, peers } = link;
  const images = createImageStore({
    directory: join(config.node.dataDir, "images"),
    listManifests: () => controlPlane.listImages(),
    listDeletions: () => controlPlane.listImageDeletions(),
    fetchChunk: createChunkFetcher({
      peers,
      holders: () => link.otherServers(),
      formerHolders: () => (link.server === undefined ? [] : formerServers(link.server.view(), identity.nodeId)),
      clock,
      telemetry,
    }),
    tools,
    isRoot: currentUserId() === 0,
    telemetry,
    clock,
  });
  await images.start();
  lifecycle.started({ name: "images", stop: () => images.stop(), stopTimeoutMs: 5_000 });
  return images;
}

/** An image may have been imported there just before the node became an agent, or even while it did. */
function formerServers(view: StoreView, ownNodeId: string): readonly string[] {
  return [...view.serverParts.keys()].flatMap((nodeId) => {
    const node = view.node(nodeId);
    return nodeId === ownNodeId || node?.alive !== true || node.server ? [] : (node.apiAddress ?? []);
  });
}
