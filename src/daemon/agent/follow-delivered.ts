/** Gives private networks, the egress guard and volumes what the servers deliver to this node. */
import { createNodeNetworks, followClusterAddresses, type NodeServices } from "#agent/node/node-networks.ts";
import { followObjects, type NodeObjects } from "#agent/node/node-objects.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { followVolumeFiles, reportFoundFiles } from "#agent/node/node-volumes.ts";
import { createPeerNodes } from "#peer/guest-tunnel.ts";
import type { NodeRuntime } from "./start-runtime.ts";

/** Call this before the agent starts, because a guest that starts waits for its network. */
export function followDelivered(
  { identity, clock, random, telemetry }: StartEnvironment,
  { controlPlane, peers }: Pick<ServerLink, "controlPlane" | "peers">,
  { networks: plane, runtime, egressGuard }: Pick<NodeRuntime, "networks" | "runtime" | "egressGuard">,
  lifecycle: Lifecycle,
): { readonly services: NodeServices; readonly objects: NodeObjects } {
  const { tasks } = telemetry;
  const objects = followObjects({ controlPlane, clock, random, tasks });
  const networks = createNodeNetworks({ nodeId: identity.nodeId, plane, objects, clock });
  const volumes = { nodeId: identity.nodeId, objects, files: runtime.volumes, controlPlane, clock, tasks };
  const lasting = { clock, stableAfterMs: 5_000 };
  const following = [
    objects,
    tasks.repeat({ name: "networks", ...lasting }, (signal) => networks.follow(signal).then(() => "done")),
    tasks.repeat({ name: "volume_files", ...lasting }, (signal) =>
      followVolumeFiles({ ...volumes, peerNodes: createPeerNodes(peers) }, signal).then(() => "done"),
    ),
    tasks.repeat({ name: "volume_files", subject: "files without a record", clock }, () => reportFoundFiles(volumes)),
  ];
  if (egressGuard !== undefined) {
    following.push(
      tasks.repeat({ name: "egress_rules", subject: "addresses of nodes", ...lasting }, (signal) =>
        followClusterAddresses(objects, egressGuard, signal).then(() => "done"),
      ),
    );
  }
  for (const each of following) each.start();
  async function stop(): Promise<void> {
    await Promise.all(following.map((each) => each.stop()));
  }
  lifecycle.started({ name: "delivered objects", stop, stopTimeoutMs: 2_000 });
  return { services: networks, objects };
}
