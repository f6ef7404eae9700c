/**
 * This node's connections to others, and the servers through which its agent works. A server is itself the first of
 * them: its agent calls the control plane in process. The addresses of the others are stored for the next start.
 */
import type { ControlPlane } from "#agent/control-plane.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { createFailoverControlPlane } from "#peer/failover-control-plane.ts";
import { createPeerConnections, type PeerConnections } from "#peer/peer-connections.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import { createServerList, type ServerList } from "#peer/server-list.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { writeServers } from "./files/cluster-place.ts";
import type { StartEnvironment } from "./cluster-side.ts";
import type { Lifecycle } from "./lifecycle.ts";

export interface ReachServersOptions {
  /** This node's current certificate. */
  readonly trust: () => TrustMaterial;
  /** `host:port` of other servers, as known at the last start. */
  readonly known: readonly string[];
  /** This node's own control plane, if it is a server. */
  readonly own: ControlPlane | undefined;
}

export interface ReachedServers {
  readonly peers: PeerConnections;
  readonly servers: ServerList;
  /** `host:port` of other servers. */
  others(): readonly string[];
  update(others: readonly string[]): void;
  readonly controlPlane: ControlPlane;
}

/** Entry for this node in the list. */
const ITSELF = "this node";

export function reachServers(
  { config, identity, instanceId, telemetry, clock }: StartEnvironment,
  { trust, known, own }: ReachServersOptions,
  lifecycle: Lifecycle,
): ReachedServers {
  const first = own === undefined ? [] : [ITSELF];
  const peers = createPeerConnections({ clusterId: identity.clusterId, trust, now: () => clock.now(), telemetry });
  let saving = Promise.resolve();
  const stop = async (): Promise<void> => {
    peers.close();
    // The node may start again at once in another role, and then needs them.
    await saving;
  };
  lifecycle.started({ name: "peers", stop, stopTimeoutMs: 1_000 });
  const others = (): readonly string[] => servers.all.filter((server) => server !== ITSELF);
  /** One after the other, so that the newest list remains. */
  async function save(earlier: Promise<void>): Promise<void> {
    await earlier;
    try {
      await writeServers(config.node.dataDir, others());
    } catch (error) {
      telemetry.logger.warn("could not save the addresses of the servers for the next start", {}, error);
    }
  }
  const servers = createServerList({
    servers: [...first, ...known],
    onChanged: () => void (saving = save(saving)),
    onGivenUp: (server) => peers.reset(server),
  });
  const { tracing } = telemetry;
  const controlPlaneAt = (server: string): ControlPlane =>
    createRemoteControlPlane({ client: peers.client(ControlPlaneService, server), instanceId, tracing });
  /** By server: each keeps calls open for heartbeats and reports. */
  const controlPlanes = new Map(own === undefined ? [] : [[ITSELF, own]]);
  return {
    peers,
    servers,
    others,
    update: (addresses) => servers.update([...first, ...addresses]),
    controlPlane: createFailoverControlPlane({
      clock,
      servers,
      controlPlaneOf: (server) => controlPlanes.getOrInsertComputed(server, controlPlaneAt),
    }),
  };
}
