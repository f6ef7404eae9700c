/** One daemon with the parts of a real one, on a faulty store and a simulated host. */
import type { PeerNodes } from "#agent/control-plane.ts";
import { createAgent, type Agent } from "#agent/agent.ts";
import { readHostTotals } from "#agent/usage/host-totals.ts";
import { createVmAdmission, type VmAdmission } from "#control/vm/vm-admission.ts";
import { createNodeAdmission, type NodeAdmission } from "#control/cluster/node-admission.ts";
import { createControlLoop } from "#control/loop/control-loop.ts";
import { createReconcilers } from "#control/create-reconcilers.ts";
import { createNodeGateway } from "#control/cluster/node-gateway.ts";
import { createPortRoutes } from "#control/cluster/port-routes.ts";
import { createMigrations, type Migrations } from "#control/moves/migrations.ts";
import { createOrphans, type Orphans } from "#control/vm/orphans.ts";
import { watchSilentServers } from "#control/cluster/silent-servers.ts";
import type { Clock } from "#base/clock.ts";
import type { ImageManifest, MaterializedImage } from "#model/image/image.ts";
import { createTurns } from "#base/turns.ts";
import type { Runtime, RuntimeCapabilities } from "#runtime/runtime.ts";
import { createAssignmentRepository } from "#store/repositories/assignment-repository.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createLeadership } from "#store/writes/leadership.ts";
import { createDiskCopyRepository } from "#store/repositories/disk-copy-repository.ts";
import { createMigrationRepository } from "#store/repositories/migration-repository.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createOrphanRepository } from "#store/repositories/orphan-repository.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createVmRepository, vmIdOf } from "#store/repositories/vm-repository.ts";
import { createWatchCache, type WatchCache } from "#store/cache/watch-cache.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { noPeerNodes } from "#test/support/agent-fixtures.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { createOlderDisksRequests, type OlderDisksRequests } from "#control/disks/older-disks-requests.ts";
import { createScrubRequests, type RequestScrub } from "#control/disks/scrub-requests.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { createObjectDelivery } from "#control/objects/object-delivery.ts";
import { type BackupPeers, createBackupParts } from "./simulated-backups.ts";
import type { Hypervisor } from "./hardware.ts";
import { createVolumeRepository } from "#store/repositories/volume-repository.ts";
import { followObjects } from "#agent/node/node-objects.ts";
import { followVolumeFiles } from "#agent/node/node-volumes.ts";
import { createTrash, type Trash } from "#control/disks/trash.ts";
import { createObjectAdmission, type ObjectAdmission } from "#control/objects/object-admission.ts";
import { createObjectRepository } from "#store/repositories/object-repository.ts";
import { createTrashRepository } from "#store/repositories/trash-repository.ts";
import { withoutQuotas } from "#store/writes/quota-gate.ts";
import { createVmWriter, plainVmWriter } from "#store/writes/vm-writer.ts";

export interface SimulatedNodeOptions {
  readonly nodeId: string;
  readonly instanceId: string;
  readonly store: KeyValueStore;
  readonly runtime: Runtime;
  readonly clock: Clock;
  readonly random: () => number;
  readonly telemetry: Telemetry;
  readonly capabilities?: RuntimeCapabilities;
  /** As other nodes know it. */
  readonly hypervisor?: Hypervisor;
  /** Other nodes, to which guests can move. Default: none. */
  readonly peerNodes?: PeerNodes;
  readonly hasVolumes?: boolean;
  /** Default: the node has no backups. */
  readonly backups?: BackupPeers | undefined;
  readonly materialize?: (manifest: ImageManifest, signal: AbortSignal) => Promise<MaterializedImage>;
}

export interface SimulatedNode {
  readonly agent: Agent;
  readonly admission: VmAdmission & NodeAdmission;
  readonly migrations: Migrations;
  readonly olderDisks: OlderDisksRequests;
  readonly requestScrub: RequestScrub;
  readonly orphans: Orphans;
  readonly objects: ObjectAdmission;
  readonly trash: Trash;
  readonly backups: ReturnType<typeof createBackupParts> | undefined;
  readonly cache: WatchCache;
  start(): Promise<void>;
  stop(): Promise<void>;
}

const simulatedCapabilities: RuntimeCapabilities = {
  driver: "simulated",
  accelerator: "none",
  acceleratorReason: "simulated",
  kvmUsable: undefined,
  hypervisorVersion: "simulated",
  machineType: "none",
};

export function createSimulatedNode(options: SimulatedNodeOptions): SimulatedNode {
  const { nodeId, instanceId, store, runtime, clock, random, telemetry } = options;
  const { logger, tasks } = telemetry;
  const nodes = createNodeRepository(store);
  const images = createImageRepository(store);
  const migrations = createMigrationRepository(store);
  const cache = createWatchCache({ store, clock, tasks, random, logger });
  const withinQuota = withoutQuotas(store);
  const writeVm = options.hasVolumes ? createVmWriter({ store, cache, clock, withinQuota }) : plainVmWriter(store);
  const vms = createVmRepository(store, writeVm);
  const maximumVmsPerNode = 1000;
  let counter = 0;
  const fresh = (kind: string) => (): string => `${kind}-${instanceId}-${counter++}`;
  const delivery = createObjectDelivery({ store, cache, clock });
  const controlPlane = createNodeGateway({
    turns: createTurns(clock),
    nodeId,
    instanceId,
    nodes,
    assignments: createAssignmentRepository(store),
    statuses: createStatusRepository(store, (holder, vmId) => cache.snapshot().status(holder, vmId)),
    images,
    migrations,
    diskCopies: createDiskCopyRepository(store),
    volumes: createVolumeRepository(store),
    objects: delivery,
    portRoutes: createPortRoutes({ cache, clock }),
    clock,
    cache,
  });
  const peerNodes = options.peerNodes ?? noPeerNodes;
  const imageSource = {
    materialize: options.materialize ?? (async (manifest: ImageManifest) => materialized(manifest)),
  };
  const agent = createAgent({
    registration: aRegistration({
      id: nodeId,
      hostAddresses: [nodeId.replace("node-", "10.0.0.")],
      addresses: [nodeId.replace("node-", "10.0.0.")],
      ownPorts: [],
      apiAddress: `${nodeId}:7001`,
      driver: "simulated",
      accelerator: "none",
      hypervisorVersion: "simulated",
      ...options.hypervisor,
    }),
    instanceId,
    capabilities: options.capabilities ?? simulatedCapabilities,
    runtime,
    images: imageSource,
    controlPlane,
    peerNodes,
    clock,
    readUptimeMs: () => clock.monotonicMs(),
    readHostTotals,
    random,
    newInstanceId: fresh("run"),
    telemetry,
  });
  const silence = watchSilentServers({ nodeId, nodes, view: () => cache.snapshot(), clock, tasks, logger });
  const writing = { cache, clock, newOperationId: fresh("operation"), telemetry };
  const admission = {
    ...createVmAdmission({ ...writing, vms, images }),
    ...createNodeAdmission({ ...writing, nodes }),
  };
  const objectAdmission = createObjectAdmission({
    ...writing,
    repository: createObjectRepository(store, cache, clock),
    newObjectId: () => vmIdOf(fresh("object")()),
  });
  const trash = createTrash({
    ...writing,
    repository: createTrashRepository({ store, cache, clock, writeVm, withinQuota }),
  });
  const parts = { ...writing, nodeId, store, agent, runtime, trash, vms: admission, objects: objectAdmission };
  const backups =
    options.backups &&
    createBackupParts({ ...parts, images: imageSource, resolveImage: controlPlane.resolveImage }, options.backups);
  const controlLoop = createControlLoop({
    cache,
    clock,
    telemetry,
    reconcilers: [
      ...createReconcilers({ store, clock, telemetry, maximumVmsPerNode }),
      ...(backups ? [backups.reconciler] : []),
    ],
  });
  const leadership = createLeadership({ store, clock, tasks, random, logger, nodeId, instanceId });
  return {
    agent,
    cache,
    admission,
    migrations: createMigrations({
      repository: migrations,
      cache,
      clock,
      newOperationId: fresh("operation"),
      maximumVmsPerNode: 1000,
      telemetry,
    }),
    olderDisks: createOlderDisksRequests({
      repository: createPlacementRepository(store),
      cache,
      clock,
      newOperationId: fresh("operation"),
      telemetry,
    }),
    requestScrub: createScrubRequests({
      repository: createDiskCopyRepository(store),
      cache,
      clock,
      newOperationId: fresh("operation"),
      telemetry,
    }),
    orphans: createOrphans({
      repository: createOrphanRepository(store),
      cache,
      clock,
      newOperationId: fresh("operation"),
      telemetry,
    }),
    objects: objectAdmission,
    trash,
    backups,
    async start() {
      await cache.start();
      leadership.start((term) => controlLoop.act(term));
      silence.start();
      await agent.start();
      if (options.hasVolumes !== true) return;
      // They end with the daemon's life.
      const { signal } = new AbortController();
      const objects = followObjects({ controlPlane, clock, random, tasks });
      void delivery.follow(signal);
      objects.start();
      void followVolumeFiles(
        { nodeId, objects, files: runtime.volumes, controlPlane, peerNodes, clock, tasks },
        signal,
      );
    },
    async stop() {
      await silence.stop();
      await agent.stop({ timeoutMs: 1000 });
      await leadership.stop();
      await cache.stop();
    },
  };
}

function materialized({ digest, commandLine, guestAgent }: ImageManifest): MaterializedImage {
  return { digest, kernelPath: "/kernel", initrdPath: undefined, disk: undefined, commandLine, guestAgent };
}
