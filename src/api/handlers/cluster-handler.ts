/** ClusterService: leader and members of the store, the certificate authorities, and changes to them. */
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import type { ServiceImpl } from "@connectrpc/connect";
import type { ClusterService, ControlLoop } from "#gen/api/blixard/v1/cluster_pb.ts";
import { missedNodes, pendingNodes, pendingUsers, stepDescriptions } from "#control/access/replacement-progress.ts";
import { createEtcdCheck } from "#control/cluster/voter-nodes.ts";
import { type AuthorityState, replacementSteps } from "#model/access/authority.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { fingerprintOfAuthority } from "#trust/join-token.ts";
import { toleratedLosses } from "#model/cluster/consensus.ts";
import { toBlixardError } from "#base/errors.ts";
import { parseNodeId } from "#model/names.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { optionalTimeToMessage } from "#wire/common-codec.ts";
import type { ConsensusMember, ConsensusReader, ServerPorts } from "../ports.ts";
import { machineServiceOf, NODE_TIMEOUT_MS } from "./ask-nodes.ts";
import { createClusterKeyHandler } from "./secret/key-handler.ts";

export function createClusterHandler(ports: ServerPorts): ServiceImpl<typeof ClusterService> {
  const { cache, clock, consensus, servers } = ports;
  return {
    async getClusterStatus(_request, context) {
      const [{ members, storeError }, controlLoops] = await Promise.all([
        readMembers(consensus, context.signal),
        readLeaderLoops(ports, context.signal).catch(() => []),
      ]);
      const view = cache.snapshot();
      const delayMs = view.cluster?.failoverDelayMs;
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
        controlLoops,
        storeError,
        removedServers: removedServerIds(view.authorities),
        etcdProblems: listEtcdProblems(view),
        failoverDelay: delayMs === undefined ? undefined : durationFromMs(delayMs),
      };
    },
    async updateCluster({ failoverDelay, operationId }, { signal }) {
      const delayMs = failoverDelay && durationMs(failoverDelay);
      await readBack(cache, clock, await servers.setFailoverDelay(delayMs, { operationId, signal }), signal);
      return {};
    },
    async removeServer({ node, operationId }, { signal }) {
      await servers.removeServer(parseNodeId(node), { operationId, signal });
      return {};
    },
    async readmitServer({ node, operationId }, { signal }) {
      await servers.readmitServer(parseNodeId(node), { operationId, signal });
      return {};
    },
    async replaceAuthorities({ operationId }, { signal }) {
      const revision = await ports.replacer.begin({ operationId, signal });
      await readBack(cache, clock, revision, signal);
      return { revision };
    },
    getAuthorities() {
      const view = cache.snapshot();
      const { authorities } = view;
      const { replacement } = authorities;
      return {
        nodeAuthorities: authorities.nodes.map(fingerprintOfAuthority),
        storeAuthorities: authorities.peers.map(fingerprintOfAuthority),
        step: replacement === undefined ? 0 : replacementSteps.indexOf(replacement.step) + 1,
        stepCount: replacementSteps.length,
        stepDescription: replacement === undefined ? "" : stepDescriptions[replacement.step],
        startTime: optionalTimeToMessage(replacement?.startTimeMs),
        replaceTime: optionalTimeToMessage(authorities.replaceTimeMs),
        pendingNodes: [...pendingNodes(authorities, view)],
        missedNodes: [...missedNodes(authorities, view)],
        pendingUsers: [...pendingUsers(authorities, view, clock.now())],
        removedServers: removedServerIds(authorities),
        revision: view.revision,
      };
    },
    ...createClusterKeyHandler(ports),
    async *saveSnapshot(_request, context) {
      for await (const data of ports.saveSnapshot(context.signal)) yield { data };
    },
  };
}

async function readLeaderLoops(ports: ServerPorts, signal: AbortSignal): Promise<ControlLoop[]> {
  const leader = ports.cache.snapshot().leader(CONTROL_ROLE);
  if (leader === undefined) return [];
  const client = machineServiceOf(ports, leader.nodeId);
  return (await client.listControlLoops({}, { signal, timeoutMs: NODE_TIMEOUT_MS })).controlLoops;
}

function listEtcdProblems(view: StoreView): Record<string, string> {
  const problemOf = createEtcdCheck(view);
  const problems = view.nodes().map((node) => [node.id, problemOf(node) ?? ""] as const);
  return Object.fromEntries(problems.filter(([, problem]) => problem !== ""));
}

function removedServerIds({ removedServers }: AuthorityState): string[] {
  return [...new Set(removedServers.map(({ nodeId }) => nodeId))];
}

/** People ask for the status when something is wrong, so a store that does not answer is part of the answer. */
async function readMembers(consensus: ConsensusReader, signal: AbortSignal) {
  try {
    return { members: await consensus.members(signal), storeError: "" };
  } catch (error) {
    signal.throwIfAborted();
    return { members: [], storeError: toBlixardError(error).message };
  }
}

function toMessage({ alarms, nodeId = "", reportTimeMs, ...member }: ConsensusMember) {
  return { ...member, nodeId, alarms: [...alarms], reportTime: optionalTimeToMessage(reportTimeMs) };
}
