/** Dashboard of the consensus members, the node's calls to them, and the control loops. */
import {
  dbClientOperationDuration,
  raftApplyDuration,
  raftBackendCommitDuration,
  raftHasLeader,
  raftHeartbeatFailures,
  raftIsLeader,
  raftLeaderChanges,
  raftLogIndex,
  raftMemberCount,
  raftProposalActive,
  raftProposals,
  raftQuorumMargin,
  raftSnapshotDuration,
  raftStorageLimit,
  raftStorageUsage,
  raftTerm,
  raftWalFsyncDuration,
  schedulerReconcileDuration,
  storeLeaseRenewals,
  storeMemberRestarts,
  storeTransactionConflicts,
  storeWatchActive,
  storeWatchEvents,
  storeWatchResumes,
} from "../../src/gen/telemetry/metrics.ts";
import type { DashboardSpec, Row } from "./dashboard.ts";
import { nodeLink, uids } from "./links.ts";
import { heatmap, stat, states, stateTimeline, timeSeries } from "./panels.ts";
import {
  buckets,
  failureRatio,
  increase,
  legend,
  max,
  type Metric,
  named,
  quantile,
  rate,
  select,
  sum,
} from "./promql.ts";

const NODE = legend("blixard.node.id");

export function consensusDashboard(): DashboardSpec {
  return {
    uid: uids.consensus,
    title: "Blixard / Consensus",
    description:
      "Consensus members (Raft), the store and the control loops. Nodes that are not servers do not appear here.",
    rows: [agrees(), fast(), full(), client(), loops()],
  };
}

function agrees(): Row {
  return {
    question: "Do the members agree?",
    panels: [
      stat({
        title: "Leader known",
        description:
          "Whether every member has a leader. Without a leader, nothing can be changed. Guests keep running while the machines of all servers are up.",
        graph: false,
        mappings: [states([1, "yes", "green"], [0, "no", "red"])],
        queries: [{ expr: `min(${select(raftHasLeader)})` }],
      }),
      stat({
        title: "Leaders",
        description:
          "Number of members that are the leader. Should be 1. Two for longer than an election mean a network partition.",
        graph: false,
        steps: [
          [1, "green"],
          [2, "red"],
        ],
        base: "red",
        queries: [{ expr: sum([], select(raftIsLeader)) }],
      }),
      stat({
        title: "Tolerated failures",
        description: "Number of voters that can fail before the quorum is lost. On a single node, 0 is normal.",
        graph: false,
        queries: [{ expr: `min(${select(raftQuorumMargin)})` }],
      }),
      stat({
        title: "Term",
        description: "Increases with every election. It is constant in a stable cluster.",
        graph: false,
        queries: [{ expr: max([], select(raftTerm)) }],
      }),
      stat({
        title: "Members",
        description: "Members by role and health, as reported by the best connected member.",
        width: 8,
        graph: false,
        queries: [
          {
            expr: `${max(["blixard.raft.member_role", "blixard.raft.member_health"], select(raftMemberCount))} > 0`,
            legend: legend("blixard.raft.member_health", "blixard.raft.member_role"),
          },
        ],
      }),
      stateTimeline({
        title: "Who leads",
        description: "The leading node. If it changes often, check fsync and the network.",
        width: 12,
        mappings: [states([1, "leads", "green"], [0, "follows", "blue"])],
        queries: [{ expr: named(select(raftIsLeader)), legend: NODE }],
      }),
      timeSeries({
        title: "Unrest",
        description: "Leader changes, late heartbeats of the leader, and restarts of members. All should stay at 0.",
        width: 12,
        height: 6,
        queries: [
          { expr: max([], increase(raftLeaderChanges)), legend: "leader changes" },
          { expr: sum([], increase(raftHeartbeatFailures)), legend: "late heartbeats" },
          { expr: sum([], increase(storeMemberRestarts)), legend: "restarts of members" },
        ],
      }),
    ],
  };
}

function fast(): Row {
  const durations = (title: string, description: string, metric: Metric, limit?: number) =>
    timeSeries({
      title,
      description,
      unit: "s",
      ...(limit === undefined ? {} : { steps: [[limit, "red"]] as const }),
      queries: [
        { expr: named(`(${quantile(0.99, metric, ["job", "instance"])})`), legend: `${NODE} p99` },
        { expr: quantile(0.5, metric), legend: "median of all" },
      ],
      links: [nodeLink("series")],
    });
  return {
    question: "Is it fast enough?",
    panels: [
      timeSeries({
        title: "Proposals",
        description:
          "Committed, failed and pending proposals. If proposals stay pending, the disk or the network is too slow.",
        queries: [
          { expr: sum([], rate(raftProposals, { "error.type": "" })), legend: "committed /s" },
          { expr: sum([], rate(raftProposals, { "error.type": { not: "" } })), legend: "failed /s" },
          { expr: sum([], select(raftProposalActive)), legend: "waiting" },
        ],
      }),
      durations(
        "Log sync (fsync)",
        "Every write waits for this on a majority of members. Above 10 ms, the disk is too slow for a cluster. Above the heartbeat interval, the leader changes.",
        raftWalFsyncDuration,
        0.01,
      ),
      durations(
        "Database commit",
        "Time to commit a batch of writes to the member's database. Above 25 ms, reads and writes queue up.",
        raftBackendCommitDuration,
        0.025,
      ),
      heatmap({
        title: "Log sync (fsync)",
        description:
          "Distribution of single syncs. A second band far above the first means that something else uses the same disk, such as guests or a backup.",
        unit: "s",
        expr: buckets(raftWalFsyncDuration),
        exemplars: false,
      }),
      timeSeries({
        title: "Entries not yet applied",
        description:
          "Committed entries that are not applied yet, by member. If the number grows, the member cannot keep up.",
        queries: [
          {
            expr: named(
              `(${sum(["job", "instance"], select(raftLogIndex, { "blixard.raft.index_type": "committed" }))} - ${sum(["job", "instance"], select(raftLogIndex, { "blixard.raft.index_type": "applied" }))})`,
            ),
            legend: NODE,
          },
        ],
      }),
      timeSeries({
        title: "Applying and snapshots, 99th percentile",
        description: "Time to apply an entry, and to save a snapshot. Snapshots are rare.",
        unit: "s",
        queries: [
          { expr: quantile(0.99, raftApplyDuration), legend: "apply" },
          { expr: quantile(0.99, raftSnapshotDuration), legend: "snapshot" },
        ],
        emptyUntil: [
          "the member reports these times (etcd 3.5 and newer), or has saved a snapshot",
          "no such times yet",
        ],
      }),
    ],
  };
}

function full(): Row {
  return {
    question: "Is the store filling up?",
    panels: [
      timeSeries({
        title: "Database",
        description:
          "Used and reclaimable space, and the limit at which all writes are refused. Defragmentation frees reclaimable space; see the runbook of the alert.",
        unit: "bytes",
        width: 12,
        limits: ["limit"],
        queries: [
          {
            expr: max(["blixard.raft.storage_state"], select(raftStorageUsage)),
            legend: legend("blixard.raft.storage_state"),
          },
          { expr: `min(${select(raftStorageLimit)})`, legend: "limit" },
        ],
      }),
      stat({
        title: "Share of the limit",
        description: "Value of the fullest member. At 100 %, the cluster refuses all writes.",
        width: 12,
        height: 8,
        unit: "percentunit",
        steps: [
          [0.7, "orange"],
          [0.9, "red"],
        ],
        queries: [
          {
            expr: max(
              [],
              `${sum(["job", "instance"], select(raftStorageUsage))} / ${sum(["job", "instance"], select(raftStorageLimit))}`,
            ),
          },
        ],
      }),
    ],
  };
}

function client(): Row {
  const by = ["db.operation.name"] as const;
  return {
    question: "How does the store respond to the nodes?",
    panels: [
      timeSeries({
        title: "Operations",
        description: "Calls to the store, by kind.",
        unit: "ops",
        queries: [{ expr: sum(by, rate(dbClientOperationDuration)), legend: legend(...by) }],
      }),
      timeSeries({
        title: "Failed",
        description: "Share of failed calls. Without a leader, all calls fail.",
        unit: "percentunit",
        steps: [[0.01, "red"]],
        queries: [{ expr: failureRatio(dbClientOperationDuration, by), legend: legend(...by) }],
      }),
      timeSeries({
        title: "Time, 99th percentile",
        description:
          "Measured by the nodes, including the network. Points link to traces. If this is far above fsync, the member's CPU or the network is slow.",
        unit: "s",
        queries: [{ expr: quantile(0.99, dbClientOperationDuration, by), legend: legend(...by), exemplars: true }],
      }),
      timeSeries({
        title: "Watches",
        description: "Open watches, delivered changes, and watches that were resumed after a broken connection.",
        queries: [
          { expr: sum([], select(storeWatchActive)), legend: "open" },
          { expr: sum([], rate(storeWatchEvents)), legend: "changes /s" },
          { expr: sum([], increase(storeWatchResumes)), legend: "resumed" },
        ],
      }),
      timeSeries({
        title: "Lease renewals",
        description:
          "Lease renewals by nodes. A failed renewal is an unconfirmed heartbeat. When its lease expires, a node counts as lost.",
        unit: "ops",
        queries: [
          { expr: sum([], rate(storeLeaseRenewals, { "error.type": "" })), legend: "confirmed" },
          { expr: sum([], rate(storeLeaseRenewals, { "error.type": { not: "" } })), legend: "failed" },
        ],
      }),
      timeSeries({
        title: "Transaction conflicts",
        description:
          "Transactions whose conditions were not met. Some are normal and are retried. Many mean that several writers compete for the same record.",
        unit: "ops",
        queries: [
          { expr: sum(["db.collection.name"], rate(storeTransactionConflicts)), legend: legend("db.collection.name") },
        ],
        emptyUntil: ["there was a conflict", "none so far"],
      }),
    ],
  };
}

function loops(): Row {
  const by = ["blixard.scheduler.reconciler"] as const;
  return {
    question: "Do the control loops keep up?",
    panels: [
      timeSeries({
        title: "Passes",
        description: "Passes of each loop on the leader. No data means that there is no leader.",
        unit: "ops",
        queries: [{ expr: sum(by, rate(schedulerReconcileDuration)), legend: legend(...by) }],
      }),
      timeSeries({
        title: "Failed passes",
        description:
          "Share of failed passes. They are retried. If a loop keeps failing, its work stops; the log has the reason.",
        unit: "percentunit",
        steps: [[0.01, "red"]],
        queries: [{ expr: failureRatio(schedulerReconcileDuration, by), legend: legend(...by) }],
      }),
      timeSeries({
        title: "Time of a pass, 99th percentile",
        description: "Increases with the number of VMs and nodes. Near one second, VMs have to wait.",
        unit: "s",
        queries: [{ expr: quantile(0.99, schedulerReconcileDuration, by), legend: legend(...by) }],
      }),
    ],
  };
}
