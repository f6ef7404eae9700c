/** Gives private networks, the egress guard and volumes what the servers deliver to this node. */
import { followMemberHealth, type MemberHealthOptions } from "#agent/node/member-health.ts";
import { createNodeNetworks, followClusterAddresses } from "#agent/node/node-networks.ts";
import { followObjects } from "#agent/node/node-objects.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import {
  createVolumeSender,
  followVolumeFiles,
  type NodeVolumesOptions,
  reportFoundFiles,
} from "#disks/node/node-volumes.ts";
import type { Task } from "#base/tasks.ts";
import { createHealthReader, createUsesReader } from "#peer/cluster-networks.ts";
import { createPeerNodes } from "#peer/guest-tunnel.ts";
import type { NodeRuntime } from "./start-runtime.ts";

/** Call this before the agent starts, because a guest that starts waits for its network. */
export function followDelivered(
  { nodeId, clock, random, tasks }: StartEnvironment,
  { controlPlane, peers }: Pick<ServerLink, "controlPlane" | "peers">,
  { networks: plane, runtime, egressGuard }: Pick<NodeRuntime, "networks" | "runtime" | "egressGuard">,
  agent: Pick<NodeVolumesOptions, "mayMakeFile"> & Pick<MemberHealthOptions, "ownVms" | "heartbeatAgeMs">,
  lifecycle: Lifecycle,
) {
  const objects = followObjects({ controlPlane, clock, random, tasks });
  const networks = createNodeNetworks({ nodeId, plane, objects, clock, askPeer: createUsesReader(peers) });
  const volumes = {
    nodeId,
    objects,
    files: runtime.volumes,
    mayMakeFile: agent.mayMakeFile,
    controlPlane,
    clock,
    tasks,
  };

  function follow(task: Task, work: (signal: AbortSignal) => Promise<void>): void {
    const following = tasks.repeat({ ...task, clock, stableAfterMs: 5_000 }, (signal) =>
      work(signal).then(() => "done"),
    );
    lifecycle.start(task.name, following);
  }

  lifecycle.start("delivered objects", objects);
  follow({ name: "networks" }, (signal) => networks.follow(signal));
  const health = {
    ...agent,
    nodeId,
    objects,
    clock,
    askPeer: createHealthReader(peers),
    setHealth: networks.setHealth,
  };
  follow({ name: "member_health" }, (signal) => followMemberHealth(health, signal));
  follow({ name: "volume_files" }, (signal) =>
    followVolumeFiles({ ...volumes, peerNodes: createPeerNodes(peers) }, signal),
  );
  const search = { name: "volume_files", subject: "files without a record", clock } as const;
  const searching = tasks.repeat(search, () => reportFoundFiles(volumes));
  lifecycle.start(search.subject, searching);
  if (egressGuard !== undefined) {
    const task = { name: "egress_rules", subject: "addresses of nodes" } as const;
    follow(task, (signal) => followClusterAddresses(objects, egressGuard, signal));
  }
  return { services: networks, objects, openVolume: createVolumeSender(volumes) };
}
