/**
 * The parts of a server above its store: the control loops, and the API services that use the store. They reach their
 * machine only through their parameters, so the simulator runs them, too.
 */
import { createApiServices } from "#api/api-services.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import type { NodeClients, NodePorts, ServerPorts } from "#api/ports.ts";
import type { Issuer } from "#certificate/issuer.ts";
import { createPlacementRequests } from "#control/moves/placement-requests.ts";
import { createVmAdmission } from "#control/vm/vm-admission.ts";
import { createFormerNetworkReconciler } from "#control/vm/former-network-reconciler.ts";
import { createVmReleaseReconciler } from "#control/vm/vm-release-reconciler.ts";
import type { LastProbeOptions } from "#control/scheduler/last-probe.ts";
import { createLifetimeReconciler } from "#control/vm/lifetime-reconciler.ts";
import { createMemberReader } from "#api/handlers/group/read-members.ts";
import { createEvidenceKeeper } from "#api/handlers/trace/keep-evidence.ts";
import { applyPortsOf } from "#api/handlers/apply-handler.ts";
import { createApplyReconciler } from "#control/apply/run/apply-reconciler.ts";
import { createApplyRequests } from "#control/apply/run/apply-requests.ts";
import { judgeObjects } from "#control/apply/run/judge-objects.ts";
import { createGroupReconciler } from "#control/group/group-reconciler.ts";
import { createScaleReconciler } from "#control/group/scale/scale-reconciler.ts";
import { createOwnerWrites } from "#control/owner/owner-writes.ts";
import { createOwnerReconciler } from "#control/owner/owner-reconciler.ts";
import { createJobReconciler } from "#control/job/job-reconciler.ts";
import { createNodeAdmission } from "#control/cluster/node-admission.ts";
import { createControlLoop } from "#control/loop/control-loop.ts";
import { createTimekeeper, type Timekeeper } from "#control/loop/expiry.ts";
import type { Reconciler } from "#control/loop/reconciler.ts";
import { createKeyCustody } from "#control/secret/key-custody.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { NodeNetworkService } from "#gen/api/blixard/node/v1/network_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { notifierKind } from "#kinds/declared/notifier.ts";
import { createReconcilers } from "#control/create-reconcilers.ts";
import { createNodeGateway, type NodeGatewayOptions } from "#control/cluster/node-gateway.ts";
import { createObjectAdmission, type ObjectCheck } from "#control/objects/object-admission.ts";
import { createObjectDelivery } from "#control/objects/object-delivery.ts";
import { createObjectRepository } from "#store/repositories/object-repository.ts";
import { restoreImages } from "#control/image/restore-images.ts";
import { watchSilentServers } from "#control/cluster/silent-servers.ts";
import { createServerAdmission } from "#control/cluster/server-admission.ts";
import { createSilences } from "#control/problems/silences.ts";
import { createTraceRules } from "#control/trace-rules.ts";
import { createVotersReconciler, type VotersReconcilerOptions } from "#control/cluster/voters-reconciler.ts";
import { vmHasNoNode } from "#model/not-found.ts";
import { createClusterNetworks } from "#peer/cluster-networks.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { joinReads } from "#store/kv/joined-reads.ts";
import { joinTransactions } from "#store/kv/joined-transactions.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createLeadership } from "#store/writes/leadership.ts";
import { createVmWriter } from "#store/writes/vm-writer.ts";
import { createQuotaGate, type QuotaGate } from "#store/writes/quota-gate.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { writeSnapshot } from "#store/snapshot-file.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { createTraceRuleRepository } from "#store/repositories/trace-rule-repository.ts";
import { createVmRepository } from "#store/repositories/vm-repository.ts";
import { BlixardError } from "#base/errors.ts";
import type { Clock } from "#base/clock.ts";
import type { LoopPass } from "#model/cluster/loop-pass.ts";
import { createTurns } from "#base/turns.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { createTrash } from "#disks/leader/trash.ts";
import { createRemoteMachines } from "#peer/remote-machines.ts";
import { createTrashRepository } from "#store/repositories/trash-repository.ts";
import { createJobRepository } from "#store/repositories/job-repository.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { planPublicAddress } from "../addresses/advertised-address.ts";
import type { OwnServer, ServerLink } from "../cluster/server-link.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { followTraceRules } from "./follow-trace-rules.ts";
import type { Lifecycle } from "../lifecycle.ts";
import { observeCluster } from "./observe-cluster.ts";
import { replicateImages } from "./replicate-images.ts";
import { type BackupParts, type ServerBackups, startBackups } from "./start-backups.ts";
import { createProblemList } from "./problem-list.ts";
import { createServerCertificates } from "./server-certificates.ts";
import { type NotifierParts, startNotifiers } from "./start-notifiers.ts";
import { createLastProbe, startSilenceJudge } from "./start-silence-judge.ts";
import { startFollower } from "./start-follower.ts";
import type { ServerAccess } from "./server-access.ts";
import type { NodeStore } from "./start-store.ts";
import { createVolumeGrowth } from "./volume-growth.ts";
import type { ReadMembers } from "#model/group/request-counts.ts";

export interface ServerOptions
  extends Pick<BackupParts, "archive" | "downloadParts">, Pick<NotifierParts, "messenger" | "quorumMemo"> {
  readonly link: ServerLink;
  readonly images: ImageStore;
  readonly listCatalog: ServerPorts["listCatalog"];
  readonly nodeStore: ServerStore;
  readonly trust: ServerTrust;
  readonly acmeIssuer: Issuer;
}

export interface ServerStore extends Pick<
  NodeStore,
  "store" | "raw" | "keyring" | "electionStore" | "heartbeatStore" | "cache"
> {
  readonly members: ServerPorts["consensus"];
  /** Undefined for an external store. */
  readonly own: Pick<VotersReconcilerOptions, "consensus" | "takeLeadership"> | undefined;
}

export type ServerTrust = Omit<ServerAccess, "issuer" | "markAuthorities"> &
  Pick<OwnServer, "renewCertificate" | "reportTrust"> &
  Pick<ServerPorts["contact"], "certificate">;

/**
 * @param duties they end when the node is no longer a server
 * @throws BlixardError STORE_*; the caller then stops the parts that have started
 */
export async function startServer(
  environment: StartEnvironment,
  options: ServerOptions,
  duties: Lifecycle,
): Promise<OwnServer> {
  const { nodeId, instanceId, telemetry, logger, clock, newId: newOperationId } = environment;
  const { link, images, nodeStore, trust } = options;
  const { store, cache } = nodeStore;
  const repository = createImageRepository(store);
  await restoreImages({ kept: await images.keptManifests(), repository, newOperationId, logger });

  const view = (): StoreView => cache.snapshot();
  const objects = createObjectDelivery({ store, cache, clock });
  // Users' requests and nodes' reports can arrive by the thousand.
  const requestStore = joinTransactions(store, telemetry.tracing);
  const { controlPlaneFor, heartbeatAgeMs } = createControlPlanes(nodeStore, requestStore, objects, clock);
  const withinQuota = createQuotaGate({ store: requestStore, cache, clock, tracing: telemetry.tracing });
  const timekeeper = createTimekeeper(store, clock);
  const { expiry, present } = timekeeper;
  const backups = startBackups(
    environment,
    { ...options, store, cache, withinQuota, present, peers: link.peers },
    duties,
  );
  const certificates = createServerCertificates(environment, {
    store,
    cache,
    peers: link.peers,
    issuer: options.acmeIssuer,
  });
  const members = createMemberReader();
  const ownerWrites = createOwnerWrites({ store, cache, clock, telemetry, newOperationId });
  const groups = createGroupReconciler({ ...environment, ownerWrites, readMembers: members.read });
  const scaling = createScaleReconciler({ ...environment, ownerWrites, readMembers: members.read });
  const jobs = createJobReconciler({ ownerWrites, clock, expiry, telemetry });
  const growth = createVolumeGrowth(environment);
  const problems = createProblemList(environment, nodeStore);
  const notifiers = startNotifiers(environment, { ...options, ...nodeStore, peers: link.peers }, duties);
  const checks = { [backupTargetKind.name]: backups.checkTarget, [notifierKind.name]: notifiers.check };
  const applies = createApplyReconciler({ ...environment, store, cache, expiry, checks, judge: judgeObjects });
  const ofObjects = [
    groups,
    scaling,
    jobs,
    applies.reconciler,
    growth.reconciler,
    problems.reconciler,
    notifiers.reconciler,
  ];
  const reconcilers = [backups.reconciler, trust.replacer.reconciler, certificates.reconciler, ...ofObjects];
  const controlLoops = startControl(
    environment,
    nodeStore,
    { timekeeper, others: reconcilers, readMembers: members.read, probeOnceMore: createLastProbe(link) },
    duties,
  );
  duties.start("silent servers", watchSilentServers({ ...environment, nodes: createNodeRepository(store), view }));
  startSilenceJudge(environment, { link, cache, store: nodeStore.heartbeatStore }, duties);
  const figures = telemetry.tracing.run(undefined, () => observeCluster(cache, telemetry));
  duties.started("cluster metrics", () => figures[Symbol.dispose]());
  startFollower(environment, duties, "servers", (until) => followServers(cache, nodeId, link, until));
  startFollower(environment, duties, "trace rules", (until) => followTraceRules(cache, telemetry.recorder, until));
  const evidence = createEvidenceKeeper({ ...environment, cache });
  startFollower(environment, duties, "evidence", evidence.follow);
  duties.start("copies of evidence", evidence.copying);
  startFollower(environment, duties, "objects", (until) => objects.follow(until));
  startFollower(environment, duties, "images", (until) => replicateImages({ ...environment, cache, images }, until));

  const parts = {
    ...options,
    requestStore,
    withinQuota,
    view,
    controlPlaneFor,
    controlLoops,
    backups,
    members,
    growth,
    problems,
    evidence,
  };
  return {
    controlPlane: controlPlaneFor(nodeId, instanceId),
    view,
    endGuestLease: createNodeRepository(store).endGuestLease,
    outdatedSinceMs: cache.outdatedSinceMs,
    heartbeatAgeMs,
    renewCertificate: trust.renewCertificate,
    reportTrust: trust.reportTrust,
    services(local, ownAddress) {
      certificates.connect(local.localPlane);
      return createServices(
        environment,
        { ...parts, applies, checks, testNotifier: notifiers.test },
        local,
        ownAddress,
      );
    },
  };
}

/** Heartbeats would be too late: the cluster may remove this node's member as soon as there is another server. */
async function followServers(cache: WatchCache, nodeId: string, link: ServerLink, signal: AbortSignal): Promise<void> {
  for await (const { everything, nodeIds } of cache.subscribe(signal)) {
    if (!everything && nodeIds.size === 0) continue;
    const view = cache.snapshot();
    const isAlone = view.registrations.size <= 1 && link.otherServers().length === 0;
    if (isAlone) continue;
    const ownAddress = view.registrations.get(nodeId)?.value.apiAddress;
    link.setOtherServers(view.serverAddresses().filter((address) => address !== ownAddress));
  }
}

/** The agents' port, for this node and for others. */
function createControlPlanes(
  { store, heartbeatStore, cache }: ServerStore,
  requestStore: KeyValueStore,
  objects: NodeGatewayOptions["objects"],
  clock: Clock,
): Pick<ServerParts, "controlPlaneFor"> & Pick<OwnServer, "heartbeatAgeMs"> {
  const arrivalsMs = new Map<string, number>();
  const onHeartbeat = (nodeId: string): void => void arrivalsMs.set(nodeId, clock.monotonicMs());
  const repositories = {
    nodes: createNodeRepository(store, joinReads(heartbeatStore, clock)),
    statuses: createStatusRepository(requestStore, (nodeId, vmId) => cache.snapshot().status(nodeId, vmId)),
    images: createImageRepository(store),
    placements: createPlacementRepository(store),
    jobs: createJobRepository(store),
    volumes: createVolumeRepository(store),
  };
  const shared = { ...repositories, objects, clock, cache, onHeartbeat, turns: createTurns(clock) };
  return {
    controlPlaneFor: (nodeId, instanceId) => createNodeGateway({ ...shared, nodeId, instanceId }),
    heartbeatAgeMs(nodeId) {
      // Other servers write their heartbeats to the store, unless their own members fail.
      const writtenMs = cache.snapshot().heartbeats.get(nodeId)?.written?.seenMs ?? -Infinity;
      const lastMs = Math.max(writtenMs, arrivalsMs.get(nodeId) ?? -Infinity);
      return lastMs === -Infinity ? undefined : clock.monotonicMs() - lastMs;
    },
  };
}

interface ServerParts extends ServerOptions, Pick<ServerPorts, "testNotifier"> {
  readonly requestStore: KeyValueStore;
  readonly withinQuota: QuotaGate;
  readonly view: () => StoreView;
  readonly controlPlaneFor: (nodeId: string, instanceId: string) => ControlPlane;
  readonly controlLoops: () => readonly LoopPass[];
  readonly backups: ServerBackups;
  readonly members: ReturnType<typeof createMemberReader>;
  readonly evidence: ReturnType<typeof createEvidenceKeeper>;
  readonly growth: ReturnType<typeof createVolumeGrowth>;
  readonly problems: ReturnType<typeof createProblemList>;
  readonly applies: ReturnType<typeof createApplyReconciler>;
  readonly checks: Readonly<Record<string, ObjectCheck>>;
}

function createServices(
  { config, nodeId, clusterId, telemetry, clock, version, newId }: StartEnvironment,
  { nodeStore, requestStore, withinQuota, ...parts }: ServerParts,
  local: NodePorts,
  ownAddress: () => string,
): ReturnType<typeof createApiServices> {
  const { trust, link, images, view, controlPlaneFor, controlLoops, backups } = parts;
  const { store, cache } = nodeStore;
  const writing = { cache, clock, telemetry, newOperationId: newId };
  const writeVm = createVmWriter({ store, cache, clock, withinQuota });
  const clusterName = (): string => view().cluster?.name ?? config.cluster.name;
  const services: ServerPorts = {
    ...local,
    ...createNodeCalls(parts, local),
    ...writing,
    ...trust,
    admission: createVmAdmission({
      ...writing,
      vms: createVmRepository(requestStore, writeVm),
      images: createImageRepository(store),
    }),
    nodeAdmission: createNodeAdmission({ ...writing, nodes: createNodeRepository(store) }),
    placements: createPlacementRequests({
      ...writing,
      repository: createPlacementRepository(store, withinQuota),
      maximumVmsPerNode: config.node.maxVms,
    }),
    objects: createObjectAdmission({
      ...writing,
      repository: createObjectRepository(store, cache, clock, withinQuota),
      newObjectId: newId,
      checks: parts.checks,
    }),
    backups: backups.requests,
    nodeBackups: backups.nodes,
    testNotifier: parts.testNotifier,
    trash: createTrash({
      ...writing,
      repository: createTrashRepository({ store, cache, clock, writeVm, withinQuota }),
    }),
    applies: createApplyRequests({ ...writing, store, withinQuota, newId, judge: judgeObjects }),
    traceRules: createTraceRules({
      ...writing,
      repository: createTraceRuleRepository(store),
      newRuleId: newId,
      tracing: telemetry.tracing,
    }),
    silences: createSilences({ ...writing, store }),
    controlPlaneFor,
    contact: {
      clusterId,
      clusterName: clusterName(),
      ownAddress,
      publicAddress: planPublicAddress(config),
      serverAddresses: () => [...new Set([ownAddress(), ...link.otherServers()])],
      certificate: trust.certificate,
    },
    maximumVmsPerNode: config.node.maxVms,
    manifests: createImageRepository(store, withinQuota),
    images,
    listCatalog: parts.listCatalog,
    controlLoops,
    consensus: nodeStore.members,
    servers: createServerAdmission({
      ...writing,
      nodeId,
      consensus: nodeStore.own?.consensus,
      servers: createServerRepository(store),
      view,
    }),
    keys: createKeyCustody({
      ...writing,
      ...nodeStore,
      nodeId,
      view,
      announce: async (id, keyId, signal) =>
        services.nodeClient(MembershipService, id).announceClusterKey({ keyId }, signal && { signal }),
    }),
    saveSnapshot: (signal) =>
      writeSnapshot(
        nodeStore.raw,
        { id: clusterId, name: clusterName() },
        { version, createTimeMs: clock.now() },
        signal,
      ),
  };
  backups.connect(services);
  parts.members.connect(services);
  parts.evidence.connect(services);
  parts.growth.connect(services);
  parts.problems.connect(services);
  parts.applies.connect(applyPortsOf(services));
  return createApiServices(services);
}

/** These ports find the node that has an answer, which may be this one. */
function createNodeCalls({ link, view }: Pick<ServerParts, "link" | "view">, local: NodePorts) {
  const { peers, mesh } = link;
  const { nodeId } = local;
  const addressOf = (id: string): string | undefined => view().node(id)?.apiAddress;
  const nodeClient: NodeClients = (service, id, until) => {
    const address = addressOf(id);
    if (address !== undefined) return peers.client(service, address, until);
    throw new BlixardError("NODE_UNREACHABLE", `${id} has no address for other nodes`);
  };
  return {
    nodeLinks: () => mesh.links,
    nodeClient,
    planes: createClusterNetworks(local, (id) => nodeClient(NodeNetworkService, id)),
    machinesOf(vmId) {
      const placedOn = view().placements.get(vmId)?.value.nodeId;
      if (placedOn === undefined) throw vmHasNoNode(view().intents.get(vmId)?.value.name ?? vmId);
      const address = placedOn === nodeId ? undefined : addressOf(placedOn);
      return address === undefined ? local.localMachines : createRemoteMachines(peers, address);
    },
  } satisfies Partial<ServerPorts>;
}

/** Returns the last passes of the loops. Empty if another node is the leader. */
function startControl(
  environment: StartEnvironment,
  { store, electionStore, cache, own }: ServerStore,
  {
    timekeeper,
    others,
    readMembers,
    probeOnceMore,
  }: LastProbeOptions & {
    readonly timekeeper: Timekeeper;
    readonly others: readonly Reconciler[];
    readonly readMembers: ReadMembers;
  },
  lifecycle: Lifecycle,
): () => readonly LoopPass[] {
  const { clock, telemetry, config, newId } = environment;
  const withinQuota = createQuotaGate({ store, cache, clock, tracing: telemetry.tracing });
  const vms = createVmRepository(store, createVmWriter({ store, cache, clock, withinQuota }));
  const admission = createVmAdmission({
    cache,
    clock,
    telemetry,
    newOperationId: newId,
    vms,
    images: createImageRepository(store),
  });
  const loop = createControlLoop({
    cache,
    clock,
    telemetry,
    reconcilers: [
      ...createReconcilers(
        {
          store,
          clock,
          telemetry,
          maximumVmsPerNode: config.node.maxVms,
          unheardSinceMs: cache.unheardSinceMs,
          probeOnceMore,
        },
        timekeeper,
      ),
      ...others,
      createVmReleaseReconciler({ vms, clock, readMembers, logger: telemetry.logger }),
      createFormerNetworkReconciler(vms),
      createLifetimeReconciler({ admission, clock, timekeeper, logger: telemetry.logger }),
      createOwnerReconciler(admission),
      ...(own === undefined
        ? []
        : [createVotersReconciler({ ...own, servers: createServerRepository(store), clock, telemetry })]),
    ],
  });
  const leadership = createLeadership({ ...environment, store: electionStore });
  // Loops outlive the start, so they do not belong to its trace.
  leadership.start((term) => loop.act(term));
  lifecycle.started("control loops", () => leadership.stop(), 5_000);
  return () => loop.passes();
}
