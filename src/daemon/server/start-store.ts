/**
 * Connects this node to its store: its own etcd on Unix sockets, or an existing one. Creates the client, the
 * repositories and the cache.
 */
import { join } from "node:path";
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Consensus } from "#store/kv/consensus.ts";
import { createAuthorityReloader, type ReloadAuthorities } from "#store/etcd/member/authority-reloader.ts";
import { createMemberTurns, RESTART_ROLE, type TakeTurn } from "#store/etcd/member/member-turn.ts";
import { createEtcdConnection, type EtcdConnection } from "#store/etcd/client/connection.ts";
import { endpointAddress, type EtcdEndpoint, parseEtcdEndpoint, unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdConsensus, type EtcdConsensus } from "#store/etcd/member/etcd-consensus.ts";
import { createEtcdKeyValueStore } from "#store/etcd/client/etcd-key-value-store.ts";
import { createEtcdMaintenance, type EtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createEtcdMembers, type EtcdMembers } from "#store/etcd/client/etcd-members.ts";
import { type RaftMetricsSource, registerRaftMetrics } from "#store/etcd/member/member-facts.ts";
import { DEFAULT_QUOTA_BYTES } from "#store/etcd/member/prepare-member.ts";
import { createSpaceKeeper } from "#store/etcd/member/space-keeper.ts";
import type { EtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import {
  createInstrumentedKeyValueStore,
  createWatchResumeCounter,
} from "#store/etcd/client/instrumented-key-value-store.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { outlastStoreTrouble } from "#store/kv/store-trouble.ts";
import { ensureCluster } from "#store/repositories/cluster-repository.ts";
import { createLeadership } from "#store/writes/leadership.ts";
import { createMemberReporter } from "#store/repositories/member-reporter.ts";
import { nodeIdOfMember } from "#store/cache/node-members.ts";
import { createServerRepository, type ServerRepository } from "#store/repositories/server-repository.ts";
import { createWatchCache, type WatchCache } from "#store/cache/watch-cache.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { reportCertificates } from "../telemetry/certificate-expirations.ts";
import type { NodeEnvironment } from "../node-environment.ts";
import type { Lifecycle } from "../lifecycle.ts";
import { readClientTls } from "../files/tls-files.ts";

export interface NodeStore {
  readonly store: KeyValueStore;
  readonly cache: WatchCache;
  readonly maintenance: EtcdMaintenance;
  readonly members: EtcdMembers;
  /** Undefined for an external store. */
  readonly consensus: Consensus | undefined;
  /**
   * The election of the leader uses this client. With an embedded store, it uses only this node's own member, because a
   * leader changes the consensus through it.
   */
  readonly electionStore: KeyValueStore;
  /**
   * Heartbeats of nodes use this client. It also uses only the own member: during an election, `store` may turn to the
   * server that has failed, and wait for it. Nodes ask other servers by themselves.
   */
  readonly heartbeatStore: KeyValueStore;
  /** Undefined for an external store. */
  readonly choice: MemberEndpoints | undefined;
  /** Undefined for an external store. */
  readonly reloadAuthorities?: ReloadAuthorities;
  /** Why this node's own member does not run, for example because its disk is full. */
  readonly memberFailure: () => BlixardError | undefined;
}

/** The store client prefers this node's own member, and can use that of another server (`start-store-relay.ts`). */
export interface MemberEndpoints {
  readonly connection: EtcdConnection;
  readonly own: EtcdEndpoint;
  readonly isOwnRemoved: () => boolean;
  /** Socket of the relay to another server. */
  readonly other: EtcdEndpoint;
}

/** See `run-server.ts`. */
export interface ServerLifecycles {
  readonly clients: Lifecycle;
  readonly duties: Lifecycle;
}

type StoreEnvironment = NodeEnvironment & { readonly telemetry: Telemetry };

const CLIENT_STOP_TIMEOUT_MS = 2_000;
/** At a first start, a wrong address is more likely than a slow store. */
const FIRST_CONTACT_MS = 15_000;

let relays = 0;

/**
 * @param supervisor of this node's own member; undefined for an external store
 * @throws BlixardError STORE_UNAVAILABLE, CONFIG_INVALID, CANCELLED
 */
export async function startStore(
  environment: StoreEnvironment,
  supervisor: EtcdSupervisor | undefined,
  { clients, duties }: ServerLifecycles,
  signal: AbortSignal,
): Promise<NodeStore> {
  const { config, clock, random, telemetry } = environment;
  const external = supervisor === undefined;
  // The clients of an earlier period as a server may still use their own socket.
  const other = unixEndpoint(join(environment.runDirectory, "store", `relay-${++relays}`));
  const endpoints = external ? externalEndpoints(config) : [supervisor.endpoint, other];
  const tls = external ? await readClientTls(config.store) : undefined;
  reportCertificates(telemetry.metrics, "store_client", [tls?.clientCertificate]);
  reportCertificates(telemetry.metrics, "store_ca", [tls?.certificateAuthorities]);
  const common = {
    tls,
    // Baggage from callers is not sent to an external store.
    traceHeaders: () => telemetry.tracing.inject(external ? "stranger" : "ours"),
    userAgent: `blixard/${environment.version}`,
  };
  const connection = createEtcdConnection({ ...common, endpoints });
  const onWatchResume = createWatchResumeCounter(telemetry.metrics);
  const store = createInstrumentedKeyValueStore(createEtcdKeyValueStore({ connection, clock, random, onWatchResume }), {
    telemetry,
    clock,
    endpoint: () => connection.endpoint,
  });
  clients.started({
    name: "store client",
    stop: () => store.close(),
    stopTimeoutMs: CLIENT_STOP_TIMEOUT_MS,
  });
  const proposed = { id: environment.identity.clusterId, name: config.cluster.name, createTimeMs: clock.now() };
  const cluster = await ensureCluster(store, proposed, { signal });
  checkCluster(cluster.id, environment);
  const cache = createWatchCache({ store, clock, tasks: telemetry.tasks, random, logger: telemetry.logger });
  clients.started({ name: "watch cache", stop: () => cache.stop(), stopTimeoutMs: CLIENT_STOP_TIMEOUT_MS });
  // It follows the store for as long as the node runs, so it does not belong to the trace of the start.
  await cache.start(signal);
  if (external) {
    const maintenance = createEtcdMaintenance(connection);
    const members = createEtcdMembers(connection);
    const parts = { store, electionStore: store, heartbeatStore: store, cache, maintenance, members };
    return { ...parts, consensus: undefined, choice: undefined, memberFailure: () => undefined };
  }
  const ownConnection = createEtcdConnection({ ...common, endpoints: [supervisor.endpoint] });
  const electionStore = createEtcdKeyValueStore({ connection: ownConnection, clock, random });
  clients.started({ name: "own member", stop: () => electionStore.close(), stopTimeoutMs: CLIENT_STOP_TIMEOUT_MS });
  const endpoint = (): EtcdEndpoint => supervisor.endpoint;
  const heartbeatStore = createInstrumentedKeyValueStore(electionStore, { telemetry, clock, endpoint });
  const maintenance = createEtcdMaintenance(ownConnection);
  const members = createEtcdMembers(ownConnection);
  const socketPath = endpointAddress(supervisor.endpoint);
  const nodeIdOf = (memberId: string): string | undefined => nodeIdOfMember(cache.snapshot(), memberId);
  const servers = createServerRepository(store);
  const peerTls = environment.peers?.tls;
  const consensus = createEtcdConsensus({ maintenance, members, supervisor, socketPath, peerTls });
  const holder = { nodeId: environment.identity.nodeId, instanceId: environment.instanceId, role: RESTART_ROLE };
  const createLock = () =>
    createLeadership({ ...holder, store, clock, tasks: telemetry.tasks, random, logger: telemetry.logger });
  const takeTurn = createMemberTurns({ consensus, createLock, clock });
  const reloadAuthorities = createAuthorityReloader({ supervisor, takeTurn, clock, logger: telemetry.logger });
  watchMember(
    environment,
    { maintenance, members, socketPath, peerTls, nodeIdOf, servers, consensus, takeTurn },
    duties,
  );
  // It is stopped after its removal, while the last calls still end.
  const isOwnRemoved = (): boolean => supervisor.state.kind === "removed" || supervisor.state.kind === "stopped";
  const choice = { connection, own: supervisor.endpoint, isOwnRemoved, other };
  const memberFailure = (): BlixardError | undefined => {
    const { state } = supervisor;
    return "error" in state ? state.error : undefined;
  };
  const stores = { store, electionStore, heartbeatStore };
  return { ...stores, cache, maintenance, members, consensus, choice, memberFailure, reloadAuthorities };
}

interface OwnMember extends Omit<RaftMetricsSource, "nodeId"> {
  readonly servers: ServerRepository;
  readonly consensus: Pick<EtcdConsensus, "handOverLeadership">;
  readonly takeTurn: TakeTurn;
}

/** The node monitors its own member, reports its status, and frees space when it is full. */
function watchMember({ clock, telemetry, identity }: StoreEnvironment, member: OwnMember, lifecycle: Lifecycle): void {
  const { nodeId } = identity;
  const { maintenance, servers } = member;
  const keeper = createSpaceKeeper({
    maintenance,
    handOverLeadership: (signal) => member.consensus.handOverLeadership(signal),
    takeTurn: member.takeTurn,
    limitBytes: DEFAULT_QUOTA_BYTES,
    clock,
    tasks: telemetry.tasks,
    logger: telemetry.logger,
  });
  const reporter = createMemberReporter({ nodeId, maintenance, servers, clock, tasks: telemetry.tasks });
  const metrics = telemetry.tracing.run(undefined, () => {
    keeper.start();
    reporter.start();
    return registerRaftMetrics(telemetry, { nodeId, ...member });
  });
  const stop = async (): Promise<void> => {
    metrics[Symbol.dispose]();
    await Promise.all([keeper.stop(), reporter.stop()]);
  };
  lifecycle.started({ name: "member metrics", stop, stopTimeoutMs: CLIENT_STOP_TIMEOUT_MS });
}

/** ID of the cluster behind `[store] endpoints`. Read before telemetry starts, because every signal contains it. */
export async function learnClusterId(
  config: Config,
  proposed: string,
  clock: Clock,
  random: () => number,
): Promise<string> {
  const tls = await readClientTls(config.store);
  const connection = createEtcdConnection({ endpoints: externalEndpoints(config), tls });
  const store = createEtcdKeyValueStore({ connection, clock, random });
  try {
    const cluster = { id: proposed, name: config.cluster.name, createTimeMs: clock.now() };
    return (await outlastStoreTrouble({ clock, limitMs: FIRST_CONTACT_MS }, () => ensureCluster(store, cluster))).id;
  } finally {
    await store.close();
  }
}

function externalEndpoints(config: Config): EtcdEndpoint[] {
  return (config.store.endpoints ?? []).map(parseEtcdEndpoint);
}

function checkCluster(clusterId: string, { identity, config }: NodeEnvironment): void {
  if (clusterId === identity.clusterId) return;
  throw new BlixardError(
    "CONFIG_INVALID",
    `${config.node.dataDir} belongs to cluster ${identity.clusterId}, the store to ${clusterId}`,
    {
      hint: "Use the data directory with its own store, or start this node with an empty one.",
    },
  );
}
