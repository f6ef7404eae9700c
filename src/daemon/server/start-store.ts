/**
 * Connects this node to its store: its own etcd on Unix sockets, or an existing one. Creates the client, the
 * repositories and the cache.
 */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Consensus } from "#store/kv/consensus.ts";
import { createAuthorityReloader, type ReloadAuthorities } from "#store/etcd/member/authority-reloader.ts";
import { createMemberHistory, type MemberHistory } from "#store/etcd/member/erase-history.ts";
import { createMemberTurns, RESTART_ROLE } from "#store/etcd/member/member-turn.ts";
import { createEtcdConnection, type EtcdConnection } from "#store/etcd/client/connection.ts";
import { endpointAddress, type EtcdEndpoint, parseEtcdEndpoint, unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdConsensus } from "#store/etcd/member/etcd-consensus.ts";
import { createEtcdKeyValueStore } from "#store/etcd/client/etcd-key-value-store.ts";
import { createEtcdMaintenance, type EtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createEtcdMembers, type EtcdMembers } from "#store/etcd/client/etcd-members.ts";
import { registerRaftMetrics } from "#store/etcd/member/member-facts.ts";
import { DEFAULT_QUOTA_BYTES } from "#store/etcd/member/prepare-member.ts";
import { createSpaceKeeper } from "#store/etcd/member/space-keeper.ts";
import type { EtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import {
  createInstrumentedKeyValueStore,
  createWatchResumeCounter,
} from "#store/etcd/client/instrumented-key-value-store.ts";
import { checkStoreLimits } from "#store/kv/check-store-limits.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { outlastStoreTrouble } from "#store/kv/store-trouble.ts";
import { ensureCluster } from "#store/repositories/cluster-repository.ts";
import { createLeadership } from "#store/writes/leadership.ts";
import { createMemberReporter } from "#store/repositories/member-reporter.ts";
import { nodeIdOfMember } from "#store/cache/node-members.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { createWatchCache, type WatchCache } from "#store/cache/watch-cache.ts";
import type { Keyring } from "#store/secret/keyring.ts";
import { createSealingStore, ensureClusterKey } from "#store/secret/sealing-store.ts";
import { reportCertificates } from "../telemetry/certificate-expirations.ts";
import type { NodeEnvironment, StartEnvironment } from "../node-environment.ts";
import type { Lifecycle } from "../lifecycle.ts";
import { readClientTls } from "../files/tls-files.ts";

export interface NodeStore {
  readonly store: KeyValueStore;
  /** Unlike `store`, this client does not decrypt secrets. */
  readonly raw: KeyValueStore;
  readonly keyring: Keyring;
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
  /** Undefined for an external store. */
  readonly history?: MemberHistory;
  /** Returns the error that keeps this node's own member from running, for example a full disk. */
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

/** At a first start, a wrong address is more likely than a slow store. */
const FIRST_CONTACT_MS = 15_000;

let relays = 0;

/**
 * @param supervisor of this node's own member; undefined for an external store
 * @throws BlixardError STORE_UNAVAILABLE, CONFIG_INVALID, CLUSTER_KEY_MISSING, CANCELLED
 */
export async function startStore(
  environment: StartEnvironment,
  supervisor: EtcdSupervisor | undefined,
  { clients, duties, keyring }: ServerLifecycles & Pick<NodeStore, "keyring">,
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
  const raw = createInstrumentedKeyValueStore(createEtcdKeyValueStore({ connection, clock, random, onWatchResume }), {
    telemetry,
    clock,
    endpoint: () => connection.endpoint,
  });
  const store = createSealingStore(raw, keyring);
  clients.started("store client", () => store.close());
  if (external) await checkStoreLimits(raw, { signal });
  const proposed = { id: environment.clusterId, name: config.cluster.name, createTimeMs: clock.now() };
  const cluster = await ensureCluster(store, proposed, { signal });
  checkCluster(cluster.id, environment);
  await keyring.find((await ensureClusterKey(raw, keyring, { signal })).value.keyId);
  const cache = createWatchCache({ ...environment, store });
  clients.started("watch cache", () => cache.stop());
  // It follows the store for as long as the node runs, so it does not belong to the trace of the start.
  await cache.start(signal);
  if (external) {
    const maintenance = createEtcdMaintenance(connection);
    const members = createEtcdMembers(connection);
    const parts = { store, raw, keyring, electionStore: store, heartbeatStore: store, cache, maintenance, members };
    return { ...parts, consensus: undefined, choice: undefined, memberFailure: () => undefined };
  }
  const ownConnection = createEtcdConnection({ ...common, endpoints: [supervisor.endpoint] });
  const electionStore = createEtcdKeyValueStore({ connection: ownConnection, clock, random });
  clients.started("own member", () => electionStore.close());
  const endpoint = (): EtcdEndpoint => supervisor.endpoint;
  const heartbeatStore = createInstrumentedKeyValueStore(electionStore, { telemetry, clock, endpoint });
  const maintenance = createEtcdMaintenance(ownConnection);
  const members = createEtcdMembers(ownConnection);
  const socketPath = endpointAddress(supervisor.endpoint);
  const nodeIdOf = (memberId: string): string | undefined => nodeIdOfMember(cache.snapshot(), memberId);
  const servers = createServerRepository(store);
  const peerTls = environment.peerListener?.tls;
  const consensus = createEtcdConsensus({ maintenance, members, supervisor, socketPath, peerTls });
  const createLock = () => createLeadership({ ...environment, store, role: RESTART_ROLE });
  const takeTurn = createMemberTurns({ consensus, createLock, clock });
  const reloadAuthorities = createAuthorityReloader({ supervisor, takeTurn, clock, logger: telemetry.logger });
  const member = { ...environment, maintenance, members, socketPath, peerTls, nodeIdOf, servers, takeTurn };
  // The node monitors its own member, reports its status, and frees space when it is full.
  const handOverLeadership = (until: AbortSignal) => consensus.handOverLeadership(until);
  const keeper = createSpaceKeeper({ ...member, handOverLeadership, limitBytes: DEFAULT_QUOTA_BYTES });
  duties.start("space of the member", keeper);
  const history = createMemberHistory({
    ...member,
    dataDir: config.node.dataDir,
    store: electionStore,
    handOverLeadership,
  });
  duties.start("reports of the member", createMemberReporter(member));
  const metrics = telemetry.tracing.run(undefined, () => registerRaftMetrics(telemetry, member));
  duties.started("member metrics", () => metrics[Symbol.dispose]());
  // It is stopped after its removal, while the last calls still end.
  const isOwnRemoved = (): boolean => supervisor.state.kind === "removed" || supervisor.state.kind === "stopped";
  const choice = { connection, own: supervisor.endpoint, isOwnRemoved, other };
  const memberFailure = (): BlixardError | undefined => {
    const { state } = supervisor;
    return "error" in state ? state.error : undefined;
  };
  const stores = { store, raw, keyring, electionStore, heartbeatStore };
  return { ...stores, cache, maintenance, members, consensus, choice, memberFailure, reloadAuthorities, history };
}

/** ID of the cluster behind `[store] endpoints`. Read before telemetry starts, because every signal contains it. */
export async function learnClusterId(config: Config, clock: Clock): Promise<string> {
  const store = await connectExternalStore(config, clock);
  try {
    const cluster = { id: randomUUID(), name: config.cluster.name, createTimeMs: clock.now() };
    return (await outlastStoreTrouble({ clock, limitMs: FIRST_CONTACT_MS }, () => ensureCluster(store, cluster))).id;
  } finally {
    await store.close();
  }
}

export async function connectExternalStore(config: Config, clock: Clock): Promise<KeyValueStore> {
  const tls = await readClientTls(config.store);
  const connection = createEtcdConnection({ endpoints: externalEndpoints(config), tls });
  return createEtcdKeyValueStore({ connection, clock, random: Math.random });
}

function externalEndpoints(config: Config): EtcdEndpoint[] {
  return (config.store.endpoints ?? []).map(parseEtcdEndpoint);
}

function checkCluster(ofStore: string, { clusterId, config }: NodeEnvironment): void {
  if (ofStore === clusterId) return;
  const message = `${config.node.dataDir} belongs to cluster ${clusterId}, the store to ${ofStore}`;
  throw new BlixardError("CONFIG_INVALID", message, {
    hint: "Use the data directory with its own store, or start this node with an empty one.",
  });
}
