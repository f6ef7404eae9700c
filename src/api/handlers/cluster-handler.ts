/** ClusterService: leader and members of the store, and changes to them. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { ClusterService, ControlLoop } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { ServerAdmission } from "#control/cluster/server-admission.ts";
import { toleratedLosses } from "#model/cluster/consensus.ts";
import { toBlixardError } from "#base/errors.ts";
import { parseNodeId } from "#model/names.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { ConsensusMember, ConsensusReader } from "../ports.ts";

export interface ClusterHandlerOptions {
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly consensus: ConsensusReader;
  readonly servers: ServerAdmission;
  /** Those of the leader, whichever node it is. None when it does not answer. */
  readonly leaderLoops: (signal: AbortSignal) => Promise<readonly ControlLoop[]>;
  /** Snapshot file with everything in the store, in chunks. */
  readonly saveSnapshot: (signal: AbortSignal) => AsyncIterable<Uint8Array<ArrayBuffer>>;
}

export function createClusterHandler(options: ClusterHandlerOptions): ServiceImpl<typeof ClusterService> {
  const { cache, consensus, servers } = options;
  return {
    async getClusterStatus(_request, context) {
      const [{ members, storeError }, controlLoops] = await Promise.all([
        readMembers(consensus, context.signal),
        options.leaderLoops(context.signal),
      ]);
      const view = cache.snapshot();
      const voters = members.filter(({ learner }) => !learner);
      return {
        clusterId: view.cluster?.id ?? "",
        name: view.cluster?.name ?? "",
        leaderNodeId: view.leader(CONTROL_ROLE)?.nodeId ?? "",
        storeKind: consensus.kind,
        storeVersion: members.find((member) => member.leader)?.version ?? members.at(0)?.version ?? "",
        members: members.map(toMessage),
        toleratedLosses: toleratedLosses(voters.length, voters.filter(({ healthy }) => healthy).length),
        nodeCount: view.registrations.size,
        controlLoops: [...controlLoops],
        storeError,
      };
    },
    async removeServer({ node, operationId }, { signal }) {
      await servers.removeServer(parseNodeId(node), { operationId, signal });
      return {};
    },
    async readmitServer({ node, operationId }, { signal }) {
      await servers.readmitServer(parseNodeId(node), { operationId, signal });
      return {};
    },
    async *saveSnapshot(_request, context) {
      for await (const data of options.saveSnapshot(context.signal)) yield { data };
    },
  };
}

/** People ask for the status when something is wrong, so a store that does not answer is part of the answer. */
async function readMembers(
  consensus: ConsensusReader,
  signal: AbortSignal,
): Promise<{ readonly members: readonly ConsensusMember[]; readonly storeError: string }> {
  try {
    return { members: await consensus.members(signal), storeError: "" };
  } catch (error) {
    signal.throwIfAborted();
    return { members: [], storeError: toBlixardError(error).message };
  }
}

function toMessage({ alarms, nodeId, reportTimeMs, ...member }: ConsensusMember) {
  return {
    ...member,
    nodeId: nodeId ?? "",
    alarms: [...alarms],
    ...(reportTimeMs === undefined ? {} : { reportTime: timeToMessage(reportTimeMs) }),
  };
}
