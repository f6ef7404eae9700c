/**
 * Servers help each other out with their consensus members. If this node's own member hangs, has lost the others or is
 * stopped, its store client uses the member of another server.
 */
import { join } from "node:path";
import type { Repetition } from "#base/tasks.ts";
import { probeTiming } from "#model/cluster/judge-silence.ts";
import type { ProbeKernel } from "#peer/kernel-probe.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import { type OtherServer, startStoreRelay, type StoreRelay } from "#peer/store-tunnel.ts";
import { createEtcdConnection } from "#store/etcd/client/connection.ts";
import { endpointAddress, unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createEtcdMembers } from "#store/etcd/client/etcd-members.ts";
import { createMemberChoice } from "#store/etcd/client/member-choice.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { NodeStore } from "./start-store.ts";

const STOP_TIMEOUT_MS = 3_000;

export interface LeadershipTaker extends Pick<NodeStore, "cache" | "maintenance"> {
  readonly nodeId: string;
  readonly peers: PeerConnections;
  /** Directory for the socket of the connection. */
  readonly directory: string;
}

/**
 * Makes this node's member lead the consensus. Only the member that leads can hand over, so this asks that of the other
 * server. @throws BlixardError STORE_*
 */
export async function takeLeadership(
  { cache, maintenance, nodeId, peers, directory }: LeadershipTaker,
  fromNodeId: string,
  signal: AbortSignal,
): Promise<void> {
  const { memberId } = await maintenance.status(signal);
  const socketPath = join(directory, "leader");
  const servers = () => otherServers(cache.snapshot(), nodeId).filter(({ id }) => id === fromNodeId);
  const relay = await startStoreRelay({ socketPath, peers, servers });
  const connection = createEtcdConnection({ endpoints: [unixEndpoint(socketPath)] });
  try {
    await createEtcdMembers(connection).moveLeader(memberId, { signal });
  } finally {
    connection.close();
    await relay.stop();
  }
}

/** Does nothing for an external store, which has endpoints of its own. */
export async function useOtherMembers(
  environment: StartEnvironment,
  { choice, cache, maintenance }: Pick<NodeStore, "choice" | "cache" | "maintenance">,
  { peers, probeKernel }: Pick<ServerLink, "peers" | "probeKernel">,
  lifecycle: Lifecycle,
): Promise<void> {
  if (choice === undefined) return;
  const { connection, own, isOwnRemoved, other } = choice;
  const relay = await startStoreRelay({
    socketPath: endpointAddress(other),
    peers,
    servers: () => otherServers(cache.snapshot(), environment.nodeId),
  });
  const probe = createEtcdConnection({ endpoints: [other] });
  const choosing = createMemberChoice({
    ...environment,
    connection,
    own: { endpoint: own, maintenance, isRemoved: isOwnRemoved },
    other: {
      endpoint: other,
      maintenance: createEtcdMaintenance(probe),
      nodeId: () => relay.server?.id,
      turn: () => relay.turn(),
    },
  });
  const watching = watchRelay(environment, relay, probeKernel);
  choosing.start();
  watching.start();
  const stop = async (): Promise<void> => {
    await Promise.all([choosing.stop(), watching.stop()]);
    probe.close();
    await relay.stop();
  };
  lifecycle.started("members of other servers", stop, STOP_TIMEOUT_MS);
}

/**
 * An election makes calls fail, and the store client then turns to the relay. If that leads to the machine whose death
 * has caused the election, the calls of the failover would wait there for seconds.
 */
function watchRelay({ tasks, clock }: StartEnvironment, relay: StoreRelay, probeKernel: ProbeKernel): Repetition {
  return tasks.repeat({ name: "store_relay", clock }, async () => {
    const server = relay.hasConnections ? relay.server : undefined;
    const isSilent =
      server !== undefined && !(await probeKernel({ ...server, durationMs: probeTiming.confirmationMs }));
    if (isSilent && relay.server?.id === server.id) relay.turn();
    return probeTiming.pauseMs;
  });
}

function otherServers(view: StoreView, ownNodeId: string): readonly OtherServer[] {
  return view.nodes().flatMap(({ id, apiAddress: address }) => {
    // The leader's decision counts. What a node says about itself does not count.
    const hasMember = view.serverParts.get(id)?.value.invitation !== undefined;
    return id === ownNodeId || address === undefined || !hasMember ? [] : [{ id, address }];
  });
}
