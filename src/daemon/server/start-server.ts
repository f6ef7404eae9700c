/** A server's part of the cluster: the store, the control loops, and the API services that use them. */
import { loadImageCatalog } from "#config/image-catalog.ts";
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { createApiServices } from "#api/api-services.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import { createVmAdmission } from "#control/vm/vm-admission.ts";
import { createNodeAdmission } from "#control/cluster/node-admission.ts";
import { createControlLoop } from "#control/loop/control-loop.ts";
import { createReconcilers } from "#control/create-reconcilers.ts";
import { createNodeGateway } from "#control/cluster/node-gateway.ts";
import { createMigrations } from "#control/moves/migrations.ts";
import { createOrphans } from "#control/vm/orphans.ts";
import { createPortRoutes, type PortRoutes } from "#control/cluster/port-routes.ts";
import { restoreImages } from "#control/restore-images.ts";
import { watchSilentServers } from "#control/cluster/silent-servers.ts";
import { createServerAdmission } from "#control/cluster/server-admission.ts";
import { createTraceRules } from "#control/trace-rules.ts";
import { createVotersReconciler } from "#control/cluster/voters-reconciler.ts";
import { createClusterMachines } from "#peer/cluster-machines.ts";
import { collectTrace } from "#peer/collect-trace.ts";
import { createMeshHealth, type MeshHealth } from "#peer/mesh-health.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import { createAssignmentRepository } from "#store/repositories/assignment-repository.ts";
import type { EtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { joinTransactions } from "#store/kv/joined-transactions.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createDiskCopyRepository } from "#store/repositories/disk-copy-repository.ts";
import { createMigrationRepository } from "#store/repositories/migration-repository.ts";
import { CONTROL_ROLE, createLeadership } from "#store/writes/leadership.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createOrphanRepository } from "#store/repositories/orphan-repository.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { writeSnapshot } from "#store/snapshot-file.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { createTraceRuleRepository } from "#store/repositories/trace-rule-repository.ts";
import { createVmRepository } from "#store/repositories/vm-repository.ts";
import type { Clock } from "#base/clock.ts";
import type { LoopPass } from "#model/cluster/loop-pass.ts";
import { createTurns } from "#base/turns.ts";
import { readLeaderLoops } from "#peer/leader-loops.ts";
import { loopToMessage } from "#wire/loop-message.ts";
import type { ClusterSide, LocalNode, StartEnvironment } from "../cluster-side.ts";
import { createConsensusReader } from "./consensus-reader.ts";
import { followTraceRules } from "./follow-trace-rules.ts";
import type { KnownNodesBoard } from "../telemetry/known-nodes.ts";
import type { Lifecycle } from "../lifecycle.ts";
import { observeCluster } from "./observe-cluster.ts";
import { observePeers } from "../telemetry/observe-peers.ts";
import { type ReachedServers, reachServers } from "../reach-servers.ts";
import { replicateImages } from "./replicate-images.ts";
import { startFollower } from "../start-follower.ts";
import { type NodeStore, startStore } from "../start-store.ts";
import { shareMembers, takeLeadership } from "./start-store-relay.ts";
import { type NodeTrust, startTrust } from "../start-trust.ts";
import { createCardinalityReader } from "../telemetry/telemetry-inspection.ts";

export interface StartServerOptions {
  readonly known: KnownNodesBoard;
  /** `host:port` of other servers, as known at the last start. */
  readonly servers: readonly string[];
  /** Supervisor of this node's own member, which is ready. Undefined for an external store. */
  readonly member: EtcdSupervisor | undefined;
}

export async function startServer(
  environment: StartEnvironment,
  { known, servers: knownServers, member }: StartServerOptions,
  lifecycle: Lifecycle,
  signal: AbortSignal,
): Promise<ClusterSide> {
  const { identity, instanceId, telemetry, clock } = environment;
  const { nodeId } = identity;
  const nodeStore = await startStore(environment, member, lifecycle, signal);
  signal.throwIfAborted();
  const trust = await startTrust(environment, nodeStore, lifecycle);
  const view = (): StoreView => nodeStore.cache.snapshot();
  const portRoutes = createPortRoutes({ cache: nodeStore.cache, clock });
  // Users' requests and nodes' reports can arrive by the thousand.
  const requestStore = joinTransactions(nodeStore.store, telemetry.tracing);
  const controlPlaneFor = createControlPlanes(nodeStore, requestStore, portRoutes, clock);
  const reached = reachServers(
    environment,
    { trust: trust.tls.material, known: knownServers, own: controlPlaneFor(nodeId, instanceId) },
    lifecycle,
  );
  const { peers, controlPlane } = reached;
  const tunnels = await shareMembers(environment, nodeStore, peers, lifecycle);
  startFollower(environment, lifecycle, {
    name: "trace rules",
    follow: (following) => followTraceRules({ cache: nodeStore.cache, recorder: telemetry.recorder }, following),
  });
  const controlLoops = startControl(environment, nodeStore, peers, lifecycle);
  const silence = watchSilentServers({
    nodeId,
    nodes: createNodeRepository(nodeStore.store),
    view,
    clock,
    logger: telemetry.logger,
  });
  telemetry.tracing.run(undefined, () => silence.start());
  lifecycle.started({ name: "silent servers", stop: () => silence.stop(), stopTimeoutMs: 1_000 });
  startFollower(environment, lifecycle, {
    name: "published ports",
    follow: (following) => portRoutes.follow(following),
  });
  const otherServers = (): readonly string[] => {
    const ownAddress = view().registrations.get(nodeId)?.value.apiAddress;
    return view()
      .serverAddresses()
      .filter((address) => address !== ownAddress);
  };
  startFollower(environment, lifecycle, {
    name: "servers",
    // Not only with heartbeats: the cluster may remove this node's member as soon as there is another server.
    async follow(following) {
      for await (const { everything, nodeIds } of nodeStore.cache.subscribe(following)) {
        if (everything || nodeIds.size > 0) reached.update(otherServers());
      }
    },
  });
  const mesh = createMeshHealth({
    peers,
    clock,
    addresses: () =>
      view()
        .nodes()
        .flatMap(({ id, apiAddress }) => (id === nodeId || apiAddress === undefined ? [] : [apiAddress])),
  });
  return {
    storeKind: nodeStore.kind,
    peers,
    tunnels,
    ...trust,
    controlPlane,
    outdatedSinceMs: () => nodeStore.cache.outdatedSinceMs,
    // It follows the store.
    follow: () => undefined,
    isSchedulable() {
      const node = view().node(nodeId);
      return node === undefined ? undefined : !node.cordoned;
    },
    // From the store, because an image may be on a server that joined after the last heartbeat.
    imageHolders: otherServers,
    restoreImages: (kept) =>
      restoreImages({
        kept,
        repository: createImageRepository(nodeStore.store),
        newOperationId: randomUUID,
        logger: telemetry.logger,
      }),
    services: (node) =>
      createServices(
        environment,
        { nodeStore, requestStore, trust, reached, mesh, view, controlPlaneFor, controlLoops },
        node,
      ),
    joined({ agent, images }) {
      known.follow({ nodeId, view, confirmedTimeMs: () => agent.lastHeartbeat?.sentTimeMs });
      const figures = telemetry.tracing.run(undefined, () => observeCluster({ cache: nodeStore.cache, telemetry }));
      const health = telemetry.tracing.run(undefined, () => observePeers(telemetry, nodeId, mesh));
      lifecycle.started({ name: "peers' health", stop: () => health[Symbol.dispose](), stopTimeoutMs: 1_000 });
      const { cache } = nodeStore;
      const { logger } = telemetry;
      startFollower(environment, lifecycle, {
        name: "images",
        follow: (following) => replicateImages({ cache, images, clock, logger }, following),
      });
      lifecycle.started({ name: "cluster metrics", stop: () => figures[Symbol.dispose](), stopTimeoutMs: 1_000 });
    },
  };
}

/** The agents' port, for this node and for others. */
function createControlPlanes(
  { store, heartbeatStore, cache }: NodeStore,
  requestStore: KeyValueStore,
  portRoutes: PortRoutes,
  clock: Clock,
): (nodeId: string, instanceId: string) => ControlPlane {
  const repositories = {
    nodes: createNodeRepository(store, heartbeatStore),
    assignments: createAssignmentRepository(store),
    statuses: createStatusRepository(requestStore, (nodeId, vmId) => cache.snapshot().status(nodeId, vmId)),
    images: createImageRepository(store),
    migrations: createMigrationRepository(store),
    diskCopies: createDiskCopyRepository(store),
  };
  const shared = { ...repositories, portRoutes, clock, cache, turns: createTurns(clock) };
  return (nodeId, instanceId) => createNodeGateway({ ...shared, nodeId, instanceId });
}

interface ServerParts {
  readonly nodeStore: NodeStore;
  readonly requestStore: KeyValueStore;
  readonly trust: NodeTrust;
  readonly reached: ReachedServers;
  readonly mesh: MeshHealth;
  readonly view: () => StoreView;
  readonly controlPlaneFor: (nodeId: string, instanceId: string) => ControlPlane;
  readonly controlLoops: () => readonly LoopPass[];
}

function createServices(
  { config, identity, telemetry, clock, version }: StartEnvironment,
  { nodeStore, requestStore, trust, reached, mesh, view, controlPlaneFor, controlLoops }: ServerParts,
  node: LocalNode,
): ReturnType<typeof createApiServices> {
  const { store, cache } = nodeStore;
  const { peers } = reached;
  const { nodeId, clusterId } = identity;
  const { agent, images, ownAddress } = node;
  const writing = { cache, clock, telemetry, newOperationId: randomUUID };
  const addressOf = (id: string): string | undefined => view().node(id)?.apiAddress;
  const clusterName = (): string => view().cluster?.name ?? config.cluster.name;
  return createApiServices({
    ...writing,
    ...trust,
    nodeId,
    admission: createVmAdmission({
      ...writing,
      vms: createVmRepository(requestStore),
      images: createImageRepository(store),
    }),
    nodeAdmission: createNodeAdmission({ ...writing, nodes: createNodeRepository(store) }),
    migrations: createMigrations({
      ...writing,
      repository: createMigrationRepository(store),
      maximumVmsPerNode: config.node.maxVms,
    }),
    orphans: createOrphans({ ...writing, repository: createOrphanRepository(store) }),
    traceRules: createTraceRules({
      ...writing,
      repository: createTraceRuleRepository(store),
      newRuleId: randomUUID,
      tracing: telemetry.tracing,
    }),
    controlPlaneFor,
    contact: {
      clusterId,
      clusterName: clusterName(),
      ownAddress,
      serverAddresses: () => [...new Set([ownAddress(), ...reached.others()])],
    },
    nodeLinks: () => mesh.links,
    ping: mesh.ping,
    maximumVmsPerNode: config.node.maxVms,
    localMachines: agent,
    machines: createClusterMachines({
      local: agent,
      peers,
      locate(vmId) {
        const placedOn = view().placements.get(vmId)?.value.nodeId;
        return placedOn === undefined || placedOn === nodeId ? undefined : addressOf(placedOn);
      },
    }),
    manifests: createImageRepository(store),
    images,
    listCatalog: () => loadImageCatalog(config.images.catalogFile),
    traces: telemetry.recorder,
    collectTrace: (traceId, signal) =>
      collectTrace(peers, {
        traceId,
        nodes: view()
          .nodes()
          .filter(({ id, alive }) => alive && id !== nodeId),
        signal,
      }),
    logLevel: telemetry,
    doctor: node.doctor,
    cardinality: createCardinalityReader(telemetry, () => agent.vms.length),
    controlLoops,
    async leaderLoops(signal) {
      const leaderId = view().leader(CONTROL_ROLE)?.nodeId;
      if (leaderId === nodeId) return controlLoops().map(loopToMessage);
      return leaderId === undefined ? [] : readLeaderLoops(peers, addressOf(leaderId), signal);
    },
    consensus: createConsensusReader({ ...nodeStore, nodeId, view, clock }),
    servers: createServerAdmission({
      ...writing,
      nodeId,
      consensus: nodeStore.consensus,
      servers: createServerRepository(store),
      view,
    }),
    saveSnapshot: (signal) =>
      writeSnapshot(store, { id: clusterId, name: clusterName() }, { version, createTimeMs: clock.now() }, signal),
  });
}

/** Returns the last passes of the loops. Empty if another node is the leader. */
function startControl(
  environment: StartEnvironment,
  { store, electionStore, cache, maintenance, consensus }: NodeStore,
  peers: PeerConnections,
  lifecycle: Lifecycle,
): () => readonly LoopPass[] {
  const { clock, random, telemetry, config, identity, instanceId, runDirectory } = environment;
  const { nodeId } = identity;
  const member = { cache, maintenance, nodeId, peers, directory: join(runDirectory, "store") };
  const loop = createControlLoop({
    cache,
    clock,
    telemetry,
    reconcilers: [
      ...createReconcilers({ store, clock, telemetry, maximumVmsPerNode: config.node.maxVms }),
      ...(consensus === undefined
        ? []
        : [
            createVotersReconciler({
              consensus,
              servers: createServerRepository(store),
              takeLeadership: (fromNodeId, signal) => takeLeadership(member, fromNodeId, signal),
              clock,
              telemetry,
            }),
          ]),
    ],
  });
  const leadership = createLeadership({
    store: electionStore,
    clock,
    random,
    logger: telemetry.logger,
    nodeId,
    instanceId,
  });
  // Loops outlive the start, so they do not belong to its trace.
  telemetry.tracing.run(undefined, () => leadership.start((term) => loop.act(term)));
  lifecycle.started({ name: "control loops", stop: () => leadership.stop(), stopTimeoutMs: 5_000 });
  return () => loop.passes();
}
