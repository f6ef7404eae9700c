/**
 * Status of the store's members for the API. This node's own member is asked; others are shown as they last reported.
 */
import type { ConsensusMember, ConsensusReader } from "#api/ports.ts";
import type { Clock } from "#base/clock.ts";
import type { MemberReport } from "#model/cluster/consensus.ts";
import type { EtcdConnection } from "#store/etcd/client/connection.ts";
import { BlixardError } from "#base/errors.ts";
import { createEtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createEtcdMembers } from "#store/etcd/client/etcd-members.ts";
import { MEMBER_REPORT_INTERVAL_MS } from "#store/repositories/member-reporter.ts";
import { assignNodes } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { NodeStore } from "./start-store.ts";

export interface ConsensusReaderOptions extends Pick<
  NodeStore,
  "maintenance" | "members" | "consensus" | "choice" | "memberFailure"
> {
  readonly nodeId: string;
  readonly view: () => StoreView;
  readonly clock: Pick<Clock, "now" | "monotonicMs">;
}

export function createConsensusReader(options: ConsensusReaderOptions): ConsensusReader {
  const { maintenance, members, consensus, choice, nodeId, view, clock } = options;

  /** An external etcd: it lists its members, and one of them returns its status. */
  async function listForeign(signal: AbortSignal) {
    const [known, status] = await Promise.all([members.list({ signal }), maintenance.status(signal)]);
    return known.map(({ id, name, learner }) => {
      const own = id === status.memberId;
      return { id, name, learner, own, leader: id === status.leaderId, connected: own, nodeId: undefined };
    });
  }

  /** While this node's own member does not serve, that of another server answers. */
  async function listThroughOther(connection: EtcdConnection, signal: AbortSignal) {
    const [listed, status] = await Promise.all([
      createEtcdMembers(connection).list({ signal }),
      createEtcdMaintenance(connection).status(signal),
    ]);
    const known = listed.map(({ id, name, learner, peerUrls }) => {
      const connected = id === status.memberId || hasReported(id);
      const leader = id === status.leaderId;
      return { id, name, learner, leader, peerUrl: peerUrls[0] ?? "", own: false, connected };
    });
    const assigned = assignNodes(view(), known, nodeId);
    return [status, assigned.map((each) => (each.nodeId === nodeId ? { ...each, connected: false } : each))] as const;
  }

  function hasReported(memberId: string): boolean {
    const report = view()
      .memberReports.values()
      .find((each) => each.memberId === memberId);
    return report !== undefined && clock.monotonicMs() - report.seenMs < 3 * MEMBER_REPORT_INTERVAL_MS;
  }

  function listThroughOwn(signal: AbortSignal) {
    return Promise.all([
      maintenance.status(signal),
      consensus === undefined
        ? listForeign(signal)
        : consensus.members(signal, { agreed: false }).then((listed) => assignNodes(view(), listed, nodeId)),
    ]);
  }

  async function list(signal: AbortSignal) {
    if (choice === undefined || choice.connection.endpoint === choice.own) return listThroughOwn(signal);
    const listed = await listThroughOther(choice.connection, signal).catch(() => undefined);
    if (listed?.[0].leaderId !== undefined) return listed;
    // The quorum is lost. People now compare the figures of each server's own member to find the one with the latest data.
    return listThroughOwn(signal).catch((error: unknown) => {
      if (listed === undefined) throw error;
      return listed;
    });
  }

  return {
    kind: consensus === undefined ? "external" : "embedded",
    async members(signal) {
      const [status, known] = await list(signal).catch((error: unknown) => {
        const failure = options.memberFailure();
        if (failure === undefined) throw error;
        throw new BlixardError("STORE_UNAVAILABLE", `the store does not run: ${failure.message}`, { cause: failure });
      });
      const hasLeader = status.leaderId !== undefined;
      return known.map((member): ConsensusMember => {
        const report = member.own ? { ...status, timeMs: clock.now() } : reportOf(view(), member.nodeId, member.id);
        return {
          ...report,
          memberId: member.id,
          nodeId: member.nodeId,
          name: member.name,
          leader: member.leader,
          learner: member.learner,
          healthy: hasLeader && member.connected && report.alarms.length === 0,
          reportTimeMs: report.timeMs,
        };
      });
    },
  };
}

type Report = Omit<MemberReport, "nodeId" | "memberId" | "timeMs"> & { readonly timeMs: number | undefined };

const noReport: Report = {
  version: "",
  raftTerm: 0n,
  raftIndex: 0n,
  raftAppliedIndex: 0n,
  databaseSizeBytes: 0n,
  alarms: [],
  timeMs: undefined,
};

/** The report of a previous member of this node is irrelevant. */
function reportOf(view: StoreView, nodeId: string | undefined, memberId: string): Report {
  const report = nodeId === undefined ? undefined : view.memberReports.get(nodeId);
  return report?.memberId === memberId ? report : noReport;
}
