/**
 * Keeps one, three or five voters in the consensus. Each pass reads the members, records the role of each node
 * (`servers/<node>`, where nodes read it), and makes at most one change. After a crash, the list of members shows what
 * was interrupted.
 */
import type { PeerMember, ServerPart } from "#model/cluster/consensus.ts";
import { type Clock, isInFuture } from "#base/clock.ts";
import { BlixardError, causeChain } from "#base/errors.ts";
import type { Consensus, ConsensusMember } from "#store/kv/consensus.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { ServerRepository } from "#store/repositories/server-repository.ts";
import { assignNodes, type NodeMember } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { planVoters, type VoterChange, type VoterLimits, type VotersPlan, type VotersSnapshot } from "./plan-voters.ts";
import { voterNodesOf } from "./voter-nodes.ts";
import { joinOutcomes, nothingDone, outcomeOf, type PassOutcome, type Reconciler } from "../loop/reconciler.ts";

export interface VotersReconcilerOptions {
  readonly consensus: Consensus;
  readonly servers: Pick<ServerRepository, "decide" | "forget">;
  /** Makes this node's member lead the consensus instead of that of another server. */
  readonly takeLeadership: (fromNodeId: string, signal: AbortSignal) => Promise<void>;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly limits?: VoterLimits;
}

const DEFAULT_LIMITS: VoterLimits = { graceMs: 5 * 60_000, learnerTimeoutMs: 5 * 60_000 };
/** The store does not show when a new member has started or caught up. */
const BUSY_PERIOD_MS = 500;

export function createVotersReconciler(options: VotersReconcilerOptions): Reconciler {
  const { consensus, servers, clock, telemetry } = options;
  const limits = options.limits ?? DEFAULT_LIMITS;
  /** The monotonic time since which each member is unreachable. A new leader starts these times again. */
  const unreachableSinceMs = new Map<string, number>();
  let busy = false;

  function watchReachability(members: readonly ConsensusMember[]): void {
    const known = new Set(members.map(({ id }) => id));
    for (const id of unreachableSinceMs.keys()) if (!known.has(id)) unreachableSinceMs.delete(id);
    for (const { id, connected } of members) {
      if (connected) unreachableSinceMs.delete(id);
      else if (!unreachableSinceMs.has(id)) unreachableSinceMs.set(id, clock.monotonicMs());
    }
  }

  async function recordParts(term: LeaderTerm, view: StoreView, members: readonly NodeMember[]): Promise<PassOutcome> {
    const { changed, forgotten } = planServerParts(view, members, clock.now());
    let revision: bigint | undefined;
    if (changed.length > 0) revision = await servers.decide(term, changed);
    if (forgotten.length > 0) revision = await servers.forget(term, forgotten);
    return outcomeOf(revision, { recorded: changed.length + forgotten.length });
  }

  /** A leading member that is removed keeps the others from writing until they notice and elect another one. */
  async function relieve({ nodeId, leader, own }: NodeMember, signal: AbortSignal): Promise<void> {
    if (!leader || own || nodeId === undefined) return;
    try {
      await options.takeLeadership(nodeId, signal);
    } catch (error) {
      telemetry.logger.warn(`${nodeId} did not hand over the leadership of the consensus`, {}, error);
    }
  }

  async function carryOut(term: LeaderTerm, change: VoterChange, members: readonly NodeMember[]): Promise<PassOutcome> {
    const { signal } = term;
    const changeTimeMs = clock.now();
    if (change.kind === "add") {
      const { nodeId, peerUrl } = change;
      const added = await consensus.add(peerUrl, signal);
      const part = { nodeId, invitation: { ...added, peerUrl }, changeTimeMs };
      return outcomeOf(await servers.decide(term, [part]), { added: 1 });
    }
    const member = members.find(({ id }) => id === change.memberId);
    if (change.kind === "remove" && member !== undefined) await relieve(member, signal);
    await consensus[change.kind](change.memberId, signal);
    return outcomeOf(undefined, change.kind === "promote" ? { promoted: 1 } : { removed: 1 });
  }

  return {
    name: "voters",
    lookAgainAfterMs: () => (busy ? BUSY_PERIOD_MS : undefined),
    termEnded() {
      unreachableSinceMs.clear();
      busy = false;
    },
    async reconcile({ term, view, nodesChanged }) {
      if (!nodesChanged) return nothingDone;
      const known = await consensus.members(term.signal);
      watchReachability(known);
      const members = assignNodes(view(), known, term.nodeId);
      const recorded = await recordParts(term, view(), members);
      const ages = { nowMs: clock.now(), monotonicMs: clock.monotonicMs(), unreachableSinceMs };
      const plan = planVoters(snapshotOf(view(), members, ages), limits);
      busy = plan.change !== undefined || members.some(({ learner }) => learner);
      if (plan.change === undefined) return recorded;
      try {
        const changed = await carryOut(term, plan.change, members);
        telemetry.logger.info(describe(plan, plan.change));
        return joinOutcomes([recorded, changed]);
      } catch (error) {
        // The consensus refuses changes for a while after another one, and a vote until the member has caught up.
        if (!(error instanceof BlixardError) || error.code !== "STORE_CONFLICT") throw error;
        telemetry.logger.debug(`the consensus is not ready: ${causeChain(error).join(": ")}`);
        return recorded;
      }
    },
  };
}

/** Returns the changed records of `servers/`, and the IDs of the nodes whose records end. Pure. */
export function planServerParts(view: StoreView, members: readonly NodeMember[], nowMs: number) {
  const peers: readonly PeerMember[] = members.map(({ name, peerUrl }) => ({ name, peerUrl }));
  const memberIds = new Set(members.map(({ id }) => id));
  const changed: ServerPart[] = [];
  for (const { nodeId, id, peerUrl } of members) {
    if (nodeId === undefined || view.serverParts.get(nodeId)?.value.invitation?.memberId === id) continue;
    changed.push({ nodeId, invitation: { memberId: id, peerUrl, members: peers }, changeTimeMs: nowMs });
  }
  const withMember = new Set(members.map(({ nodeId }) => nodeId));
  const forgotten: string[] = [];
  for (const { value } of view.serverParts.values()) {
    const { nodeId, invitation } = value;
    if (withMember.has(nodeId)) continue;
    if (!view.registrations.has(nodeId)) forgotten.push(nodeId);
    else if (invitation !== undefined && !memberIds.has(invitation.memberId)) {
      changed.push({ ...value, invitation: undefined, changeTimeMs: nowMs });
    }
  }
  // Until such a time, a former server would keep its rights, and the voters would never count as settled.
  const planned = new Set([...changed.map(({ nodeId }) => nodeId), ...forgotten]);
  for (const { value } of view.serverParts.values()) {
    if (isInFuture(value.changeTimeMs, nowMs) && !planned.has(value.nodeId))
      changed.push({ ...value, changeTimeMs: nowMs });
  }
  return { changed, forgotten };
}

interface Ages {
  readonly nowMs: number;
  readonly monotonicMs: number;
  readonly unreachableSinceMs: ReadonlyMap<string, number>;
}

function snapshotOf(view: StoreView, members: readonly NodeMember[], ages: Ages): VotersSnapshot {
  return {
    nodes: voterNodesOf(view),
    members: members.map(({ id, nodeId, name, learner, own }) => {
      const sinceMs = ages.unreachableSinceMs.get(id);
      const unreachableForMs = sinceMs === undefined ? undefined : ages.monotonicMs - sinceMs;
      const sinceChangeMs = ages.nowMs - (view.serverParts.get(nodeId ?? "")?.value.changeTimeMs ?? ages.nowMs);
      // Nobody has stored when the member of an unknown node was added, and the clock may have been set back.
      const ageMs = Math.max(0, sinceChangeMs, unreachableForMs ?? 0);
      return { id, nodeId, learner, own, started: name !== "", unreachableForMs, ageMs };
    }),
  };
}

function describe({ reason }: VotersPlan, change: VoterChange): string {
  const who = change.nodeId === undefined ? "a member" : `node ${change.nodeId}`;
  const what = {
    add: `${who} joins the consensus`,
    promote: `${who} votes in the consensus`,
    remove: `${who} leaves the consensus`,
  };
  return `${what[change.kind]}: ${reason}`;
}
