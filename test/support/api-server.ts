/** The API on real sockets with a store in memory. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { randomUUID, X509Certificate } from "node:crypto";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { CheckNodeResponseSchema } from "#gen/api/blixard/node/v1/problem_pb.ts";
import { type ApiAddresses, type ApiLimits, type ApiServer, createApiServer } from "#api/api-server.ts";
import { loadImageCatalog } from "#config/image-catalog.ts";
import { createApiServices } from "#api/api-services.ts";
import type { Guests, Machines, UsageReader } from "#agent/machines.ts";
import type { ConsensusReader, NodeClients, NodePorts, ServerPorts, TraceReader } from "#api/ports.ts";
import type { TlsFrontOptions } from "#api/transport/tls-front.ts";
import { type Access, createAccess } from "#control/access/access.ts";
import { createAuthorityReplacer } from "#control/access/authority-replacer.ts";
import { createReplacementRepository } from "#store/repositories/replacement-repository.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import { createCertificateIssuer, issuerFingerprintOf } from "#control/access/certificate-issuer.ts";
import { hasHadVm, needsChunk } from "#control/access/node-rights.ts";
import { roleOfKey } from "#control/access/role-of-key.ts";
import { createMembership, type Membership } from "#control/cluster/membership.ts";
import { createVmAdmission } from "#control/vm/vm-admission.ts";
import { createNodeAdmission } from "#control/cluster/node-admission.ts";
import { createObjectAdmission } from "#control/objects/object-admission.ts";
import { createObjectRepository } from "#store/repositories/object-repository.ts";
import { createServerAdmission } from "#control/cluster/server-admission.ts";
import { createNodeGateway } from "#control/cluster/node-gateway.ts";
import { createSilences } from "#control/problems/silences.ts";
import { createTraceRules } from "#control/trace-rules.ts";
import { followAccess } from "#daemon/server/follow-access.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { LoopPass } from "#model/cluster/loop-pass.ts";
import type { PropagatorName } from "#trace/propagators.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { createTurns } from "#base/turns.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import { ensureCluster } from "#store/repositories/cluster-repository.ts";
import { createImageRepository, type ImageRepository } from "#store/repositories/image-repository.ts";
import {
  createMemoryKeyValueStore,
  type MemoryKeyValueStore,
} from "#test/support/memory-store/memory-key-value-store.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createNodeRepository, type NodeRepository } from "#store/repositories/node-repository.ts";
import type { Consensus } from "#store/kv/consensus.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { writeSnapshot } from "#store/snapshot-file.ts";
import { createTraceRuleRepository } from "#store/repositories/trace-rule-repository.ts";
import { createVmRepository, type VmRepository } from "#store/repositories/vm-repository.ts";
import { createWatchCache, type WatchCache } from "#store/cache/watch-cache.ts";
import type { LogLevel, Tracing } from "#telemetry/port.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { createCheckedKeys } from "#trust/checked-keys.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import type { NodePlanes } from "#network/network-plane.ts";
import { createVmWriter, type VmWriter } from "#store/writes/vm-writer.ts";
import { createQuotaGate, type QuotaGate } from "#store/writes/quota-gate.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { createObjectDelivery, type ObjectDelivery } from "#control/objects/object-delivery.ts";
import { createTrash } from "#disks/leader/trash.ts";
import { createPlacementRequests } from "#control/moves/placement-requests.ts";
import { type CardinalityReader, inspectTelemetry } from "#daemon/node-services.ts";
import { createTrashRepository } from "#store/repositories/trash-repository.ts";
import { createJobRepository } from "#store/repositories/job-repository.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import type { Doctor } from "#telemetry/doctor/doctor.ts";
import { createKeyCustody } from "#control/secret/key-custody.ts";
import { noCallHistory } from "./memory-history.ts";
import { leadApplies, type LeadingApplies } from "./lead-applies.ts";
import { type BackupFixtureOptions, backupServices } from "./no-backups.ts";
import { type NotifierFixtureOptions, notifierRequests } from "./no-receivers.ts";
import { openImageStore } from "./image-files.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "./memory-telemetry.ts";
import { createTestFolder } from "./test-folder.ts";
import { createMemoryKeyring } from "./memory-keyring.ts";

export interface ApiFixture {
  readonly directory: string;
  readonly server: ApiServer;
  readonly addresses: ApiAddresses & { readonly tcp: string };
  readonly token: string;
  readonly telemetry: MemoryTelemetry;
  readonly store: MemoryKeyValueStore;
  readonly cache: WatchCache;
  readonly vms: VmRepository;
  readonly nodes: NodeRepository;
  readonly manifests: ImageRepository;
  readonly images: ImageStore;
  /** Spans that `TelemetryService` reads. recordSpans adds to them. */
  readonly traces: Map<string, RecordedSpan[]>;
}

export interface ApiFixtureOptions extends BackupFixtureOptions, NotifierFixtureOptions {
  /** Default: the store is being followed. */
  readonly outdatedSinceMs?: (graceMs?: number) => number | undefined;
  readonly serverAddresses?: () => readonly string[];
  /** Of another fixture: both are then servers of one cluster. */
  readonly store?: MemoryKeyValueStore;
  readonly limits?: Partial<ApiLimits>;
  /** The server measures its rates with this clock. Default: the real one. */
  readonly monotonicMs?: () => number;
  readonly machines?: Machines;
  readonly guests?: Guests;
  readonly usage?: UsageReader;
  readonly nodeClient?: NodeClients;
  readonly planes?: NodePlanes;
  readonly propagators?: readonly PropagatorName[];
  readonly doctor?: Doctor;
  readonly cardinality?: CardinalityReader;
  readonly tls?: TlsFrontOptions;
  /** Instead of the spans in `telemetry` and `traces`. */
  readonly recording?: { readonly tracing: Tracing; readonly traces: TraceReader };
  /** Serve TLS with certificates from the cluster's own authority. */
  readonly trust?: boolean;
}

export const noMachines: NodePorts["localMachines"] = {
  readLog: () => {
    throw new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node");
  },
  openConsole: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  openSsh: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  saveGuest: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  listSnapshots: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  changeSnapshots: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  appendLog: async () => [],
  deleteLogs: async () => 0,
  countUnsentLogs: () => 0,
  searchLogs: async () => ({ readings: [], missingNodeIds: [], omittedVmCount: 0, hasDeletedVms: false }),
  receiveGuest: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
};

export const noGuests: Guests = {
  runCommand: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  findCommand: () => undefined,
  connectPort: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  listListeners: async () => undefined,
  measureDisks: async () => [],
  files() {
    throw new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node");
  },
};

export const noUsage: UsageReader = {
  currentVms: async () => [],
  recentCpu: () => undefined,
  vmHistory: async () => [],
  currentNode: () => ({ cpus: 2, memoryLimitBytes: 2 ** 30, runningVms: 0, usage: { timeMs: 0 } }),
  nodeHistory: async () => [],
};

const noReading = () => ({ isDisturbed: false, sources: [] });
export const noMemberCounts = { coolDown: () => undefined, read: noReading, recall: noReading };

const noNodes: NodeClients = () => {
  throw new BlixardError("NODE_UNREACHABLE", "there are no other nodes");
};

export const noPlane = {
  readTraffic: async () => undefined,
  inspect: () => Promise.resolve(undefined),
  probePath: () => Promise.reject(new BlixardError("OBJECT_NOT_FOUND", "the network is not on this node")),
  readAddressDrains: () => Promise.resolve([]),
  usesOf: () => Promise.resolve({ isMember: false, inProgress: 0 }),
  probePort: () => Promise.reject(new BlixardError("VM_NOT_ON_NODE", "the VM is not on this node")),
  readListeners: () => Promise.resolve([]),
  probeChallenges: () => Promise.resolve("it has no proxy"),
};

export const noPeerRights = { needsChunk: () => false, sendsGuest: () => false, hasLog: async () => false };

export const noWitness = () => Promise.reject(new BlixardError("UNIMPLEMENTED", "this node probes no other"));

export const noDoctor: Doctor = {
  async *diagnose() {
    yield { kind: "summary", summary: { outcome: "ok", ok: 0, warnings: 0, failed: 0, skipped: 0, traceId: "" } };
  },
};

export const noDiagnosis = async () => ({ hostChecks: [], telemetryChecks: [] });

export const noSeries: CardinalityReader = {
  read: () => ({
    metrics: [],
    series: 0,
    samples: 0,
    vms: 0,
    forecast: { seriesWithAdditionalVms: 0, seriesWithAdditionalAttribute: 0, vmsUntilLimit: undefined },
  }),
};

const aLoopPass: LoopPass = {
  name: "placement",
  startTimeMs: 1_700_000_000_000,
  durationMs: 12,
  changes: { placed: 2 },
  lastError: undefined,
};

const oneMember: ConsensusReader = {
  kind: "embedded",
  members: () =>
    Promise.resolve([
      {
        memberId: "8e9e05c52164694d",
        name: "node-1",
        leader: true,
        learner: false,
        healthy: true,
        version: "3.4.23",
        raftTerm: 2n,
        raftIndex: 10n,
        raftAppliedIndex: 10n,
        databaseSizeBytes: 20_480n,
        alarms: [],
        nodeId: "node-1",
        reportTimeMs: 1_700_000_000_000,
      },
    ]),
};

const CLUSTER_ID = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";

async function createTrust(
  store: MemoryKeyValueStore,
  cache: WatchCache,
  clock: Clock,
  options: ApiFixtureOptions,
): Promise<{ access: Access; membership: Membership; tls: TlsFrontOptions | undefined }> {
  const repository = createAccessRepository(store);
  const issuer = createCertificateIssuer({ repository, clusterId: CLUSTER_ID, clock });
  const membership = createMembership({ view: () => cache.snapshot(), repository, issuer, clock });
  const node = { nodeId: "node-1", addresses: ["127.0.0.1"] };
  const own =
    options.trust === true
      ? await requestCertificate((requestPem) => membership.certifyOwnNode({ ...node, requestPem }))
      : undefined;
  const authorityFingerprint = (): string => issuerFingerprintOf(own?.certificatePem ?? "");
  const access = createAccess({
    repository,
    issuer,
    cache,
    clock,
    newOperationId: randomUUID,
    authorityFingerprint,
    serverFingerprint: () => fingerprintOf(new X509Certificate(own?.certificatePem ?? "").publicKey),
  });
  if (own === undefined) return { access, membership, tls: options.tls };
  const tls = {
    material: () => own,
    identify: createCheckedKeys({
      clusterId: CLUSTER_ID,
      authoritiesPem: () => own.authoritiesPem,
      lookUp: (key) => ({
        role: roleOfKey(cache.snapshot(), key, clock.now()),
        accessRevision: cache.snapshot().accessRevision,
      }),
      ask: () => Promise.resolve(undefined),
      clock,
      tasks: strictTasks(),
    }).identify,
  };
  return { access, membership, tls };
}

export async function startApi(
  context: Pick<TestContext, "after">,
  options: ApiFixtureOptions = {},
): Promise<ApiFixture> {
  const directory = await createTestFolder("blixard-api-");
  const inMemory = createMemoryTelemetry(options.propagators === undefined ? {} : { propagators: options.propagators });
  const telemetry = { ...inMemory, tracing: options.recording?.tracing ?? inMemory.tracing };
  const clock = createSystemClock();
  const store = options.store ?? createMemoryKeyValueStore({ clock });
  await ensureCluster(store, { id: CLUSTER_ID, name: "test", createTimeMs: 0 });
  const cache = createWatchCache({ store, clock, tasks: telemetry.tasks, random: () => 0.5, logger: telemetry.logger });
  await cache.start();
  const withinQuota = createQuotaGate({ store, cache, clock, tracing: telemetry.tracing });
  const writeVm = createVmWriter({ store, cache, clock, withinQuota });
  const vms = createVmRepository(store, writeVm);
  const nodes = createNodeRepository(store);
  const manifests = createImageRepository(store, withinQuota);
  const images = await openImageStore(join(directory, "images"), {
    listManifests: async () => (await manifests.list()).map((image) => image.value),
    listDeletions: () => manifests.deletions(),
    telemetry,
    clock,
  });
  const traces = new Map<string, RecordedSpan[]>();
  const fixture = { directory, telemetry, store, cache, vms, nodes, manifests, images, traces };
  const { tls, ...trust } = await createTrust(store, cache, clock, options);
  const ownAddress = (): string => addresses.tcp ?? "";
  const certificate = (): TrustMaterial => tls?.material() ?? assert.fail("the node has no certificate");
  const delivery = createObjectDelivery({ store, cache, clock });
  const applies = leadApplies({ store, cache, clock, telemetry, withinQuota });
  const server = createApiServer({
    socketPath: join(directory, "run", "api.sock"),
    tcp: { host: "127.0.0.1", port: 0, tokenFile: join(directory, "token"), ...(tls === undefined ? {} : { tls }) },
    services: createServices(
      { ...fixture, ...trust, clock, ownAddress, certificate, writeVm, withinQuota, delivery, applies },
      options,
    ),
    telemetry,
    clock: { ...clock, ...(options.monotonicMs && { monotonicMs: options.monotonicMs }) },
    projects: () => projectDirectoryOf(cache.snapshot()),
    serverAddresses: options.serverAddresses ?? (() => []),
    ...(options.limits === undefined ? {} : { limits: options.limits }),
    ...(options.outdatedSinceMs === undefined ? {} : { outdatedSinceMs: options.outdatedSinceMs }),
  });
  const addresses = await server.start();
  server.setServing(true);
  const following = new AbortController();
  const followed = Promise.all([
    followAccess(cache, () => server.recheckCallers(), following.signal),
    delivery.follow(following.signal),
  ]);
  context.after(async () => {
    following.abort();
    await followed;
    await applies.stop();
    await server.stop({ timeoutMs: 1000 });
    await images.stop();
    await cache.stop();
    await store.close();
  });
  return {
    ...fixture,
    server,
    addresses: { unix: addresses.unix, tcp: ownAddress() },
    token: (await readFile(join(directory, "token"), "utf8")).trim(),
  };
}

interface ServiceParts extends Omit<ApiFixture, "server" | "addresses" | "token"> {
  readonly delivery: ObjectDelivery;
  readonly applies: LeadingApplies;
  readonly access: Access;
  readonly membership: Membership;
  readonly clock: Clock;
  readonly ownAddress: () => string;
  readonly certificate: () => TrustMaterial;
  readonly writeVm: VmWriter;
  readonly withinQuota: QuotaGate;
}

/** What `start-server.ts` does for a server, but without other nodes. */
function createServices(parts: ServiceParts, options: ApiFixtureOptions): ReturnType<typeof createApiServices> {
  const { store, cache, clock, telemetry, vms, nodes, manifests, images, ownAddress, access, membership } = parts;
  const writing = { cache, clock, telemetry, newOperationId: (): string => randomUUID() };
  const { writeVm, withinQuota } = parts;
  const machines = options.machines ?? noMachines;
  const placements = createPlacementRepository(store, withinQuota);
  const { checks, ...backups } = backupServices(store, { ...writing, withinQuota }, options);
  const notifiers = notifierRequests(writing, options);
  const ports: ServerPorts = {
    ...writing,
    access,
    membership,
    replacer: createAuthorityReplacer({
      ...writing,
      repository: createReplacementRepository(store),
      clusterId: CLUSTER_ID,
      nodeId: "node-1",
      logger: telemetry.logger,
    }),
    nodeId: "node-1",
    admission: createVmAdmission({ ...writing, vms, images: manifests }),
    nodeAdmission: createNodeAdmission({ ...writing, nodes }),
    placements: createPlacementRequests({ ...writing, repository: placements, maximumVmsPerNode: 1000 }),
    objects: createObjectAdmission({
      ...writing,
      repository: createObjectRepository(store, cache, clock, withinQuota),
      newObjectId: randomUUID,
      checks: { ...checks, notifier: notifiers.check },
    }),
    testNotifier: notifiers.test,
    trash: createTrash({
      ...writing,
      repository: createTrashRepository({ store, cache, clock, writeVm, withinQuota }),
    }),
    ...backups,
    applies: parts.applies.requests,
    traceRules: createTraceRules({
      ...writing,
      repository: createTraceRuleRepository(store),
      newRuleId: () => randomUUID(),
      tracing: telemetry.tracing,
    }),
    controlPlaneFor: (nodeId, instanceId) =>
      createNodeGateway({
        turns: createTurns(clock),
        nodeId,
        instanceId,
        nodes,
        statuses: createStatusRepository(store),
        images: manifests,
        placements,
        jobs: createJobRepository(store),
        volumes: createVolumeRepository(store),
        clock,
        objects: parts.delivery,
        cache,
      }),
    contact: {
      clusterId: CLUSTER_ID,
      clusterName: "test",
      ownAddress,
      serverAddresses: () => [ownAddress()],
      certificate: parts.certificate,
    },
    nodeLinks: () => [],
    maximumVmsPerNode: 1000,
    machinesOf: () => machines,
    guests: options.guests ?? noGuests,
    usage: options.usage ?? noUsage,
    memberCounts: noMemberCounts,
    calls: noCallHistory,
    nodeClient: options.nodeClient ?? noNodes,
    planes: options.planes ?? noPlane,
    localPlane: noPlane,
    readMemberHealth: () => [],
    peerRights: {
      ...noPeerRights,
      needsChunk: (nodeId, sha256) => needsChunk(cache.snapshot(), nodeId, sha256),
      hasLog: async (nodeId, vmId) => hasHadVm(cache.snapshot(), nodeId, vmId),
    },
    localMachines: { ...noMachines, ...machines },
    manifests,
    images,
    listCatalog: () => loadImageCatalog(undefined),
    traces: options.recording?.traces ?? traceReaderOf(parts.traces),
    logLevel: createLogLevel(),
    ...inspectTelemetry(options.doctor ?? noDoctor, options.cardinality ?? noSeries),
    diagnose: noDiagnosis,
    examine: noWitness,
    checkSelf: async () => create(CheckNodeResponseSchema),
    isDiskFull: () => false,
    silences: createSilences({ ...writing, store }),
    controlLoops: () => [aLoopPass],
    consensus: oneMember,
    servers: createServerAdmission({
      ...writing,
      nodeId: "node-1",
      consensus: { members: async () => [] } as unknown as Consensus,
      servers: createServerRepository(store),
      view: () => cache.snapshot(),
    }),
    keys: createKeyCustody({
      ...writing,
      nodeId: "node-1",
      raw: store,
      keyring: createMemoryKeyring(),
      view: () => cache.snapshot(),
      announce: async () => undefined,
    }),
    saveSnapshot: (signal) => {
      const cluster = { id: "cluster-1", name: "test" };
      return writeSnapshot(store, cluster, { version: "0.1.0", createTimeMs: clock.now() }, signal);
    },
    tasks: telemetry.tasks,
  };
  parts.applies.start(ports, checks);
  return createApiServices(ports);
}

function createLogLevel(): NodePorts["logLevel"] {
  let level: LogLevel = "info";
  return { logLevel: () => level, setLogLevel: (next) => void (level = next) };
}

export function traceReaderOf(traces: Map<string, RecordedSpan[]>): TraceReader {
  const none = { traces: [], copies: [], halves: [], isPartial: false };
  return {
    search: async () => none,
    summarize: async () => none,
    findHalves: async () => [],
    keepCopies: async () => undefined,
    async read(traceId) {
      const spans = (traces.get(traceId) ?? []).map((span) => ({ span, isOfApplication: false }));
      return { spans, droppedSpans: 0, exported: true, halves: [] };
    },
    ingest(spans, { serviceName }) {
      for (const span of spans) {
        const named = { ...span, resource: { attributes: { "service.name": serviceName } } };
        traces.set(span.traceId, [...(traces.get(span.traceId) ?? []), named]);
      }
      return { accepted: spans.length };
    },
  };
}
