/**
 * Implements the agents' control plane port with the store: in process for this node's agent, and through the API for
 * agents on other nodes. It has no state between calls, so an agent can switch servers at any time.
 *
 * It stores the agent's reports and returns the leader's assignments unchanged. Reports about VMs that the store no
 * longer knows are dropped without an error.
 *
 * While the cluster cannot lose another server, its servers hold leases of a minute. If one of them were lost, there
 * would be no majority, so nobody could start its VMs elsewhere before it is back. Its guests therefore need not be
 * frozen 12 s after a heartbeat, and survive the restart of another server. Other nodes keep their short leases,
 * because the cluster can still replace them.
 *
 * Agents get the list of their assignments from etcd, and the changes from the server's cache. With a watch in etcd for
 * each of a thousand agents, a server would need much more memory, and decode every assignment twice. But the cache may
 * lack the last decisions, and an agent must not start a VM that has moved since.
 */
import { endMigration } from "#model/vm/vm-migration.ts";
import type { AssignmentEvent, ControlPlane } from "#agent/control-plane.ts";
import type { Clock } from "#base/clock.ts";
import { toleratedLosses } from "#model/cluster/consensus.ts";
import { acceptsDiskCopyChange, changeDiskCopy, currentDiskCopy, nextDiskCopyOf } from "#disks/rules/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import { witnessKeysOf } from "#model/cluster/guest-lease.ts";
import { isCloselyWatched } from "#model/cluster/judge-silence.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { heartbeatTiming, LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import type { Node } from "#model/cluster/node.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { versionNotFound } from "#model/image/file-archives.ts";
import { checkRelease } from "#model/cluster/release.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { nodeIdsWithMember, nodePairOf } from "#store/cache/node-members.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import type { JobRepository } from "#store/repositories/job-repository.ts";
import type { NodeLease, NodeRepository } from "#store/repositories/node-repository.ts";
import type { PlacementRepository } from "#store/repositories/placement-repository.ts";
import type { StatusRepository } from "#store/repositories/status-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { wantedTrust } from "#trust/authority-replacement.ts";
import { awaitsTrustReport } from "../access/replacement-progress.ts";
import { hasHadVm, imagesOfAssignment, imagesOfNode, isServer, spareImagesOf } from "../access/node-rights.ts";
import { planRestartTurn } from "../liveness/plan-restart-turn.ts";
import { planLogDestination } from "./plan-log-destination.ts";
import type { ObjectDelivery } from "../objects/object-delivery.ts";
import { nameOf } from "#kinds/kind.ts";
import { userOf, volumeKind } from "#kinds/declared/volume.ts";
import type { VolumeRepository } from "#store/repositories/volume-repository.ts";
import { secretsForNode } from "../secret/secrets-for-node.ts";
import { requireKernelOfNode } from "#model/image/guest-runtime.ts";
import { allImageVersions } from "#model/image/image-versions.ts";

export interface NodeGatewayOptions {
  readonly nodeId: string;
  /** The ID is new for every start of the node's daemon. */
  readonly instanceId: string;
  readonly nodes: Pick<NodeRepository, "register" | "renew" | "confirmHeartbeat">;
  readonly statuses: StatusRepository;
  readonly images: Pick<ImageRepository, "get" | "list" | "deletions">;
  readonly placements: Pick<PlacementRepository, "change" | "assignmentsOf">;
  readonly jobs: JobRepository;
  readonly volumes: Pick<VolumeRepository, "change">;
  readonly objects: Pick<ObjectDelivery, "watch">;
  readonly clock: Pick<Clock, "now">;
  /** All nodes share these turns: after a restart of this server, they ask for their VMs at the same time. */
  readonly turns: Turns;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  /** It is called when a heartbeat arrives, even if the store cannot confirm it. */
  readonly onHeartbeat?: (nodeId: string) => void;
}

const MAXIMUM_ID_LENGTH = 64;
const MAXIMUM_ABSENCE_MS = 300_000;

export function liveNodes(view: Pick<StoreView, "nodes">): readonly Node[] {
  return view.nodes().filter(({ alive }) => alive);
}

/**
 * If the cluster cannot lose another server, nobody could start the VMs of one elsewhere. So its guests need not end
 * soon after a heartbeat, and survive the restart of another server.
 */
function isIndispensable(view: StoreView, nodeId: string): boolean {
  const servers = nodeIdsWithMember(view);
  const alive = servers.filter((id) => view.node(id)?.alive === true).length;
  // With two, the cluster is still growing or shrinking.
  return servers.length > 2 && servers.includes(nodeId) && toleratedLosses(servers.length, alive) <= 0;
}

function witnessesOf(view: StoreView, members: readonly string[]): Pick<LeaseGrant, "witnesses" | "witnessKeys"> {
  if (view.registrations.size <= 1) return {};
  // An external store has no members on the nodes.
  const servers =
    members.length > 0
      ? members.flatMap((id) => view.node(id) ?? [])
      : view.nodes().filter(({ server, removed }) => server && !removed);
  const witnesses = servers.flatMap(({ apiAddress }) => apiAddress ?? []).toSorted();
  return { witnesses, witnessKeys: witnessKeysOf(servers) };
}

/** Its VMs may have moved, so it must register again, as after the end of its lease. That also ends the verdict. */
function requireNotDeclaredDead(view: StoreView, nodeId: string, leaseId: string): void {
  const { verdict, wasDead = false } = view.node(nodeId) ?? {};
  if ((verdict === "dead" || wasDead) && view.heartbeats.get(nodeId)?.leaseId === leaseId)
    throw new BlixardError("LEASE_LOST", `${nodeId} was declared dead, because its machine did not answer`);
}

/** If the second node lost its disks before it has reported them, it would create empty ones. */
function requireReportedDisks(view: StoreView, vmId: string, epoch: number): void {
  const placement = view.placements.get(vmId)?.value;
  const copy = [currentDiskCopy(placement), nextDiskCopyOf(placement)].find((each) => each?.epoch === epoch);
  if (copy === undefined) return;
  const status = view.status(copy.toNodeId, vmId)?.value;
  if (status?.epoch === epoch && status.hasDisks) return;
  throw new BlixardError("VM_STATE_CONFLICT", `${copy.toNodeId} has not reported its copy of the disks yet`);
}

/**
 * The result is enough for an agent to know which of its images still exist. Templates contain the settings of their
 * VMs.
 */
function withoutContent({ project, name, digest, createTimeMs, operationId }: ImageManifest): ImageManifest {
  return { project, name, digest, createTimeMs, operationId, files: [], commandLine: "", guestAgent: false };
}

/** The cache may be behind, so the node asks again after this error. @throws BlixardError VM_NOT_ON_NODE */
function ownVm(view: StoreView, nodeId: string, vmId: string) {
  const vm = view.vm(vmId);
  if (vm?.placement?.nodeId === nodeId) return vm;
  throw new BlixardError("VM_NOT_ON_NODE", `the VM is not on ${nodeId}`);
}

export function createNodeGateway(options: NodeGatewayOptions): ControlPlane {
  const { nodeId, instanceId, nodes, placements, statuses, images, clock, cache } = options;

  function grant({ leaseId, ttlMs }: Pick<NodeLease, "leaseId" | "ttlMs">): LeaseGrant {
    const view = cache.snapshot();
    const { registrations, serverParts } = view;
    // Without the only server, nobody could start its VMs elsewhere. With it, a store that stalls must not end them.
    // An external store has no such node.
    const members = nodeIdsWithMember(view);
    const isOnlyServer = members.length === 1 && members[0] === nodeId;
    return {
      leaseId,
      ttlMs,
      // The agent of two nodes cannot tell a server that is off from a cut link, so a lease would tie it to both machines.
      mustFence: registrations.size > 1 && !isOnlyServer && nodePairOf(view) === undefined,
      ...witnessesOf(view, members),
      servers: view.serverAddresses(),
      publicServers: view.publicServerAddresses(),
      serverPart: serverParts.get(nodeId)?.value,
      registerAgain: false,
      heartbeatIntervalMs: isCloselyWatched(registrations.size) ? heartbeatTiming.watchedIntervalMs : undefined,
      accessRevision: view.accessRevision,
      trust: view.authorities.nodes.length === 0 ? undefined : wantedTrust(view.authorities, "nodes"),
      awaitsTrustReport: awaitsTrustReport(view.authorities, view, nodeId),
    };
  }

  /** The cache may not have the assignment yet that the node has got from the store. */
  async function needsImage(name: string): Promise<boolean> {
    if (imagesOfNode(cache.snapshot(), nodeId).has(name)) return true;
    const { assignments } = await placements.assignmentsOf(nodeId);
    return assignments.some((assignment) => imagesOfAssignment(assignment).includes(name));
  }

  return {
    async register(registration, absenceMs = 0) {
      const view = cache.snapshot();
      checkRelease({ id: nodeId, version: registration.version }, liveNodes(view));
      requireKernelOfNode({ ...registration, id: nodeId }, () => allImageVersions(view));
      const leaseTtlMs = isIndispensable(view, nodeId) ? PLANNED_ABSENCE_MS : LEASE_TTL_MS;
      const lease = await nodes.register({
        registration: { ...registration, id: nodeId },
        instanceId,
        leaseTtlMs: Math.max(leaseTtlMs, Math.min(absenceMs, MAXIMUM_ABSENCE_MS)),
      });
      return grant(lease);
    },
    async heartbeat(leaseId) {
      options.onHeartbeat?.(nodeId);
      requireNotDeclaredDead(cache.snapshot(), nodeId, leaseId);
      // A leader that was cut off or frozen renews leases by itself. After a call that needs a majority, the renewal
      // reaches the true leader, or a later one has started the lease again.
      await nodes.confirmHeartbeat(nodeId, leaseId);
      const { ttlMs } = await nodes.renew(leaseId);
      const isLong = ttlMs >= PLANNED_ABSENCE_MS;
      const mustBeLong = isIndispensable(cache.snapshot(), nodeId);
      const granted = grant({ leaseId, ttlMs: isLong && !mustBeLong ? LEASE_TTL_MS : ttlMs });
      return { ...granted, registerAgain: isLong !== mustBeLong };
    },
    watchAssignments: (signal) => watchAssignments(options, signal),
    async reportStatus({ status, sequence }, signal) {
      await statuses.report({ ...status, nodeId }, { instanceId, sequence }, { signal });
    },
    async endMigration(vmId, epoch, end) {
      const status = cache.snapshot().status(nodeId, vmId)?.value;
      const owner = await options.placements.change(vmId, (before, { assignments: stored }) => {
        const timeMs = clock.now();
        const placement = before.nodeId === nodeId ? endMigration(before, epoch, end, { timeMs, status }) : before;
        const { migration } = before;
        const sent = stored.get(nodeId)?.value;
        if (placement.nodeId === before.nodeId || end.kind !== "arrived") return { placement, timeMs };
        // The new node gets the request that the guest follows, even if the user has made another one since.
        return {
          placement,
          timeMs,
          request: sent && migration && { ...sent, arrival: { migration, haltTimeMs: end.haltTimeMs } },
        };
      });
      return owner?.nodeId === nodeId && owner.epoch < epoch;
    },
    async changeDiskCopy(vmId, change) {
      if (change.kind === "complete") requireReportedDisks(cache.snapshot(), vmId, change.epoch);
      const timeMs = clock.now();
      const placement = await options.placements.change(vmId, (before) =>
        before.nodeId === nodeId ? { placement: changeDiskCopy(before, change, timeMs), timeMs } : undefined,
      );
      return acceptsDiskCopyChange(placement, nodeId, change);
    },
    async changeVolume(change) {
      const volume = cache.snapshot().objectById(volumeKind, change.volumeId);
      // After an attach, the file outlives its record until the VM's disk has replaced it.
      const user = volume && userOf(cache.snapshot(), volume);
      const isReplaced = user?.vm.placement?.nodeId === nodeId && user.disk.volume.sourceSetId === change.diskSetId;
      if (change.kind === "found" && isReplaced) return false;
      return options.volumes.change(volume && nameOf(volumeKind, volume), change, { nodeId, timeMs: clock.now() });
    },
    async permitJobStart(vmId, guestId) {
      const { intent: vm } = ownVm(cache.snapshot(), nodeId, vmId);
      return options.jobs.permitStart({ vm, instanceId: guestId.slice(0, MAXIMUM_ID_LENGTH), timeMs: clock.now() });
    },
    async askRestartTurn(vmId, failedMs) {
      const view = cache.snapshot();
      const vm = ownVm(view, nodeId, vmId);
      const { owner } = vm.intent;
      return { hold: owner && planRestartTurn(vm, view.vmsOwnedBy(owner.id), failedMs) };
    },
    async findLogDestination(vmId, senderId) {
      const view = cache.snapshot();
      if (senderId !== undefined && !hasHadVm(view, senderId, vmId)) return { kind: "discard" };
      return planLogDestination(view, vmId, nodeId);
    },
    readVmSecrets: async (vmId, generation) => secretsForNode(cache.snapshot(), nodeId, vmId, generation),
    async resolveImage(name, digest) {
      const image = (await needsImage(name)) ? await images.get(name, { digest }) : undefined;
      if (image === undefined) throw versionNotFound(name);
      return image.value;
    },
    listSpareImages: async () => spareImagesOf(cache.snapshot(), nodeId),
    listImageDeletions: () => images.deletions(),
    async listImages() {
      const all = (await images.list()).map(({ value }) => value);
      return isServer(cache.snapshot(), nodeId, clock.now()) ? all : all.map(withoutContent);
    },
    watchObjects: (signal) => options.objects.watch(nodeId, signal),
  };
}

/**
 * The list is read from the store, because the cache may lack the last decisions, and a node must not start a VM that
 * has moved. Changes since then come from the cache.
 */
async function* watchAssignments(options: NodeGatewayOptions, signal: AbortSignal): AsyncGenerator<AssignmentEvent> {
  const { nodeId, placements, statuses, cache, turns } = options;
  let listed = 0n;
  // This is a function, because a waiting generator keeps its variables, and a thousand nodes wait.
  const readSnapshot = async (): Promise<AssignmentEvent> => {
    const list = await placements.assignmentsOf(nodeId, { signal });
    listed = list.revision;
    const reports = await statuses.list(nodeId, { signal });
    return {
      kind: "snapshot",
      assignments: await flatMapInTurns(list.assignments, turns, (assignment) => assignment),
      statuses: await flatMapInTurns(reports, turns, (status) => status),
    };
  };
  for await (const change of cache.subscribe(signal, nodeId)) {
    if (change.everything) {
      yield await readSnapshot();
    } else if (change.revision > listed) {
      for (const vmId of change.vmIds) yield currentAssignment(cache.snapshot(), nodeId, vmId);
    }
  }
}

function currentAssignment(view: StoreView, nodeId: string, vmId: string): AssignmentEvent {
  const assignment = view.assignment(nodeId, vmId)?.value;
  return assignment === undefined ? { kind: "withdrawn", vmId } : { kind: "assigned", assignment };
}
