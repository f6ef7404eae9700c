/**
 * The `blixard.raft.*` metrics of this node's consensus member.
 *
 * Its Status call is cheap and the only source of term and index, so it is called every second. Its metrics page costs
 * a few milliseconds and is read every ten. Nodes without a member do not register this group, so their metrics are
 * absent instead of 0.
 */
import { storeLeaderChanged } from "#gen/telemetry/events.ts";
import {
  raftApplyDuration,
  raftBackendCommitDuration,
  raftHasLeader,
  raftHeartbeatFailures,
  raftIsLeader,
  raftLeaderChanges,
  raftLogIndex,
  raftMemberCount,
  raftPeerDisconnects,
  raftPeerRoundTripDuration,
  raftPeerUp,
  raftProposalActive,
  raftProposals,
  raftQuorumMargin,
  raftSnapshotDuration,
  raftStorageLimit,
  raftStorageUsage,
  raftTerm,
  raftWalFsyncDuration,
} from "#gen/telemetry/metrics.ts";
import { toleratedLosses } from "#model/cluster/consensus.ts";
import type { Observer, Telemetry } from "#telemetry/port.ts";
import type { MemberStatus } from "../../kv/key-value-store.ts";
import type { EtcdMember } from "../client/etcd-members.ts";
import { inspectMember, type MemberAccess } from "./connected-members.ts";
import type { Sample } from "./member-metrics-page.ts";

export interface RaftMetricsSource extends MemberAccess {
  readonly nodeId: string;
  /** Nodes of the other members. While undefined, their series are missing. */
  readonly nodeIdOf: (memberId: string) => string | undefined;
}

const STATUS_INTERVAL_MS = 1000;
const PAGE_INTERVAL_MS = 10_000;
/** A member is away for seconds when it restarts as planned, and when the node becomes an agent. */
const TOLERATED_ABSENCE_MS = 10_000;

const histograms = [
  { metric: raftWalFsyncDuration, source: "etcd_disk_wal_fsync_duration_seconds" },
  { metric: raftBackendCommitDuration, source: "etcd_disk_backend_commit_duration_seconds" },
  // 3.5 and newer.
  { metric: raftApplyDuration, source: "etcd_server_apply_duration_seconds" },
  { metric: raftSnapshotDuration, source: "etcd_debugging_snap_save_total_duration_seconds" },
] as const;

const numbers = [
  { metric: raftLeaderChanges, source: "etcd_server_leader_changes_seen_total" },
  { metric: raftProposals, source: "etcd_server_proposals_committed_total" },
  { metric: raftProposalActive, source: "etcd_server_proposals_pending" },
  { metric: raftHeartbeatFailures, source: "etcd_server_heartbeat_send_failures_total" },
  { metric: raftStorageLimit, source: "etcd_server_quota_backend_bytes" },
] as const;
const FAILED_PROPOSALS = "etcd_server_proposals_failed_total";

/** Key is the ID in `Remote` or `To`. */
const peers = {
  disconnects: "etcd_network_disconnected_peers_total",
  roundTrips: "etcd_network_peer_round_trip_time_seconds",
} as const;

const wantedNames: ReadonlySet<string> = new Set([
  ...numbers.map(({ source }) => source),
  FAILED_PROPOSALS,
  peers.disconnects,
  ...[peers.roundTrips, ...histograms.map(({ source }) => source)].flatMap((source) => [
    `${source}_bucket`,
    `${source}_sum`,
    `${source}_count`,
  ]),
]);

/** Dispose of the result to end the metrics. */
export function registerRaftMetrics(telemetry: Telemetry, source: RaftMetricsSource): Disposable {
  const group = new DisposableStack();
  const noteLeader = createLeaderNote(telemetry, source.nodeId);
  group.use(
    telemetry.metrics.observeGroup({
      name: "raft_status",
      metrics: [raftIsLeader, raftHasLeader, raftTerm, raftLogIndex, raftStorageUsage],
      intervalMs: STATUS_INTERVAL_MS,
      timeoutMs: STATUS_INTERVAL_MS,
      toleratedFailures: TOLERATED_ABSENCE_MS / STATUS_INTERVAL_MS,
      collect: async (observer, signal) => {
        const status = await source.maintenance.status(signal);
        observeStatus(observer, status);
        noteLeader(status);
      },
    }),
  );
  group.use(
    telemetry.metrics.observeGroup({
      name: "raft_member",
      metrics: [
        ...numbers.map(({ metric }) => metric),
        raftPeerUp,
        raftPeerRoundTripDuration,
        raftPeerDisconnects,
        raftMemberCount,
        raftQuorumMargin,
        ...histograms.map(({ metric }) => metric),
      ],
      intervalMs: PAGE_INTERVAL_MS,
      timeoutMs: PAGE_INTERVAL_MS / 2,
      toleratedFailures: TOLERATED_ABSENCE_MS / PAGE_INTERVAL_MS,
      collect: async (observer, signal) => {
        const { known, status, samples, connected } = await inspectMember(
          source,
          { signal, agreed: false },
          wantedNames,
        );
        observePage(observer, samples);
        for (const { id } of known.filter((member) => member.id !== status.memberId))
          observePeer(observer, samples, { id, isUp: connected.has(id) }, source.nodeIdOf(id));
        observeMembers(observer, known, status, connected);
      },
    }),
  );
  return group;
}

function observeStatus(observer: Observer, status: MemberStatus): void {
  observer.observe(raftIsLeader, status.leaderId === status.memberId ? 1 : 0, {});
  observer.observe(raftHasLeader, status.leaderId === undefined ? 0 : 1, {});
  observer.observe(raftTerm, Number(status.raftTerm), {});
  observer.observe(raftLogIndex, Number(status.raftIndex), { "blixard.raft.index_type": "committed" });
  observer.observe(raftLogIndex, Number(status.raftAppliedIndex), { "blixard.raft.index_type": "applied" });
  const inUse = Number(status.databaseInUseBytes);
  const free = Math.max(0, Number(status.databaseSizeBytes) - inUse);
  observer.observe(raftStorageUsage, inUse, { "blixard.raft.storage_state": "in_use" });
  observer.observe(raftStorageUsage, free, { "blixard.raft.storage_state": "free" });
}

function observePage(observer: Observer, samples: readonly Sample[]): void {
  for (const { name, value } of samples) {
    const metric = numbers.find(({ source }) => source === name)?.metric;
    if (metric !== undefined) observer.observe(metric, value, {});
    if (name === FAILED_PROPOSALS) observer.observe(raftProposals, value, { "error.type": "proposal_failed" });
  }
  for (const { metric, source } of histograms) {
    const histogram = sumHistograms(samples, source);
    if (histogram !== undefined) observer.observeHistogram(metric, histogram, {});
  }
}

/** Sums a histogram over all label sets (3.5 splits apply durations by operation). Undefined if there is none. Pure. */
export function sumHistograms(samples: readonly Sample[], name: string) {
  const partOf = (suffix: string) => samples.filter((sample) => sample.name === `${name}_${suffix}`);
  const total = (some: readonly Sample[] = []): number => some.reduce((sum, { value }) => sum + value, 0);
  if (partOf("count").length === 0) return undefined;
  const buckets = Map.groupBy(partOf("bucket"), ({ labels }) => Number(labels.get("le")));
  const bounds = [...buckets.keys()].filter(Number.isFinite).toSorted((left, right) => left - right);
  const cumulativeCounts = bounds.map((bound) => total(buckets.get(bound)));
  return { sum: total(partOf("sum")), count: total(partOf("count")), bounds, cumulativeCounts };
}

function observePeer(
  observer: Observer,
  samples: readonly Sample[],
  { id, isUp }: { readonly id: string; readonly isUp: boolean },
  nodeId: string | undefined,
): void {
  if (nodeId === undefined) return;
  const attributes = { "blixard.raft.peer.node_id": nodeId };
  observer.observe(raftPeerUp, isUp ? 1 : 0, attributes);
  const ofPeer = samples.filter(({ labels }) => labels.get("Remote") === id || labels.get("To") === id);
  const disconnects = ofPeer.find(({ name }) => name === peers.disconnects)?.value ?? 0;
  observer.observe(raftPeerDisconnects, disconnects, attributes);
  // Absent in the first seconds.
  const roundTrips = sumHistograms(ofPeer, peers.roundTrips);
  if (roundTrips !== undefined) observer.observeHistogram(raftPeerRoundTripDuration, roundTrips, attributes);
}

/** A member without a leader cannot judge the others, so none of them counts as healthy. */
function observeMembers(
  observer: Observer,
  members: readonly EtcdMember[],
  status: MemberStatus,
  connected: ReadonlySet<string>,
): void {
  const isHealthy = ({ id }: EtcdMember): boolean =>
    status.leaderId !== undefined && (id === status.memberId || connected.has(id));
  for (const role of ["voter", "learner"] as const) {
    const ofRole = members.filter(({ learner }) => learner === (role === "learner"));
    const healthy = ofRole.filter(isHealthy).length;
    const attributes = { "blixard.raft.member_role": role } as const;
    observer.observe(raftMemberCount, healthy, { ...attributes, "blixard.raft.member_health": "healthy" });
    observer.observe(raftMemberCount, ofRole.length - healthy, {
      ...attributes,
      "blixard.raft.member_health": "unhealthy",
    });
  }
  const voters = members.filter(({ learner }) => !learner);
  observer.observe(raftQuorumMargin, toleratedLosses(voters.length, voters.filter(isHealthy).length), {});
}

/** Reports each change of the leader once. The first leader does not count as a change. */
function createLeaderNote(telemetry: Telemetry, nodeId: string): (status: MemberStatus) => void {
  let known: { readonly leaderId: string | undefined } | undefined;
  return ({ leaderId, memberId }) => {
    const changed = known !== undefined && known.leaderId !== leaderId;
    known = { leaderId };
    if (!changed) return;
    telemetry.logger.event(
      storeLeaderChanged,
      leaderId === undefined ? "the consensus has no leader" : `the consensus is led by ${leaderId}`,
      { "blixard.node.id": nodeId, "blixard.store.member_id": memberId, "blixard.store.leader_id": leaderId },
    );
  };
}
