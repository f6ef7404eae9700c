/**
 * Decides which nodes vote in the consensus (one, three or five), and returns the next single change towards this.
 * Pure. It is called again after every change, so there is never more than one at a time. After each change, the
 * cluster tolerates as many failures as before, unless it has to shrink, or an operator has removed a running voter's node.
 *
 *   learner there?  promote it, or give it up ──┐
 *   voter gone or failed?  remove it            ├─► one change, or the reason why there is none
 *   too few voters?  add a willing node         │
 *   a voter should not vote?  replace it        │
 *   too many, or an even number?  remove one  ──┘
 *
 * A new member joins without a vote, so one that never starts does not endanger the quorum. No change raises the quorum
 * while a voter is down.
 */
import { quorumOf } from "#model/cluster/consensus.ts";
import { canJoin, clusterVersionOf, type EtcdVersion } from "#model/cluster/etcd-version.ts";

export interface VoterNode {
  readonly id: string;
  readonly alive: boolean;
  readonly cordoned: boolean;
  /** Others can reach the cluster through it. With a new vote, a node first starts its server parts. */
  readonly server: boolean;
  /** Peer address of its member. Undefined: the node must not have one. */
  readonly peerUrl: string | undefined;
  /** The version that its member has, or would have. Default: unknown. */
  readonly etcdVersion?: EtcdVersion | undefined;
  /** Its member was last given up at this time. Other nodes are tried first. */
  readonly givenUpTimeMs: number | undefined;
  /** Earlier nodes come first. A machine chooses its own ID, and must not get ahead of others with it. Default: 0. */
  readonly joinTimeMs?: number | undefined;
}

export interface VoterMember {
  readonly id: string;
  /** Undefined if the node is unknown. */
  readonly nodeId: string | undefined;
  readonly learner: boolean;
  /** It has started at least once. */
  readonly started: boolean;
  /** Undefined while it is connected. */
  readonly unreachableForMs: number | undefined;
  /** Time since it was added. */
  readonly ageMs: number;
  /** The member that makes the changes. */
  readonly own: boolean;
}

export interface VotersSnapshot {
  /** All registered nodes, except removed ones. */
  readonly nodes: readonly VoterNode[];
  readonly members: readonly VoterMember[];
}

export interface VoterLimits {
  /** Another node replaces a voter that has been unreachable for this long. */
  readonly graceMs: number;
  /** A new member has this long to start and catch up. */
  readonly learnerTimeoutMs: number;
}

export type VoterChange =
  | { readonly kind: "add"; readonly nodeId: string; readonly peerUrl: string }
  | { readonly kind: "promote" | "remove"; readonly memberId: string; readonly nodeId: string | undefined };

export interface VotersPlan {
  /** Undefined: make no change now. */
  readonly change: VoterChange | undefined;
  /** Reason for the change, for humans. */
  readonly reason: string;
}

/** Like one voter, two voters tolerate no loss, and the loss of either one stops the cluster. */
export function voterCountFor(willingNodes: number): 1 | 3 | 5 {
  if (willingNodes < 3) return 1;
  return willingNodes < 7 ? 3 : 5;
}

export function planVoters(snapshot: VotersSnapshot, limits: VoterLimits): VotersPlan {
  const situation = understand(snapshot, limits);
  const { voters, connected } = situation;
  if (connected < quorumOf(voters.length)) {
    return wait(`the quorum is lost: ${connected} of ${voters.length} voters are connected`);
  }
  return (
    settleLearner(situation) ??
    removeLost(situation) ??
    addMissing(situation) ??
    replaceUnwanted(situation) ??
    removeSurplus(situation) ??
    wait(`${voters.length} of ${situation.wantedCount} voters`)
  );
}

/** This is enough to replace each of five voters. */
const MAXIMUM_FORECAST_CHANGES = 20;

/** The members after the changes that follow at once, if no machine fails or returns, and every new member starts. */
export function forecastMembers(snapshot: VotersSnapshot): readonly VoterMember[] {
  const limits = { graceMs: Infinity, learnerTimeoutMs: Infinity };
  const nodes = snapshot.nodes.map((node) => ({ ...node, server: true }));
  const started = { started: true, unreachableForMs: undefined };
  const isAlive = (nodeId: string | undefined): boolean => nodes.some(({ id, alive }) => id === nodeId && alive);
  let members = snapshot.members.map((one) => (one.learner && isAlive(one.nodeId) ? { ...one, ...started } : one));
  for (let count = 0; count < MAXIMUM_FORECAST_CHANGES; count++) {
    const { change } = planVoters({ nodes, members }, limits);
    if (change === undefined) break;
    if (change.kind === "add") {
      const { nodeId } = change;
      members.push({ ...started, id: `new-${nodeId}`, nodeId, learner: true, ageMs: 0, own: false });
    } else if (change.kind === "remove") members = members.filter(({ id }) => id !== change.memberId);
    else members = members.map((one) => (one.id === change.memberId ? { ...one, learner: false } : one));
  }
  return members;
}

interface Situation {
  readonly limits: VoterLimits;
  readonly nodeOf: (member: VoterMember) => VoterNode | undefined;
  readonly learner: VoterMember | undefined;
  readonly voters: readonly VoterMember[];
  readonly connected: number;
  readonly wantedCount: number;
  /** Nodes that could get a member now, best first. */
  readonly candidates: readonly (VoterNode & { readonly peerUrl: string })[];
}

function understand({ nodes, members }: VotersSnapshot, limits: VoterLimits): Situation {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const withMember = new Set(members.map(({ nodeId }) => nodeId));
  const voters = members.filter(({ learner }) => !learner);
  const willing = nodes.flatMap((node) => (node.peerUrl === undefined ? [] : [{ ...node, peerUrl: node.peerUrl }]));
  return {
    limits,
    nodeOf: ({ nodeId }) => (nodeId === undefined ? undefined : byId.get(nodeId)),
    learner: members.find(({ learner }) => learner),
    voters,
    connected: voters.filter(isConnected).length,
    wantedCount: voterCountFor(willing.length),
    candidates: willing
      .filter((node) => isEligible(node) && !withMember.has(node.id))
      .toSorted(
        (left, right) =>
          (left.givenUpTimeMs ?? 0) - (right.givenUpTimeMs ?? 0) ||
          (left.joinTimeMs ?? 0) - (right.joinTimeMs ?? 0) ||
          (left.id < right.id ? -1 : 1),
      ),
  };
}

/** etcd allows one learner at a time. Other changes wait. */
function settleLearner(situation: Situation): VotersPlan | undefined {
  const { learner, limits, nodeOf, voters } = situation;
  if (learner === undefined) return undefined;
  const who = nameOf(learner);
  if (learner.nodeId !== undefined && nodeOf(learner)?.peerUrl === undefined) {
    return remove(learner, `${who} is no longer to take part`);
  }
  // A vote that makes the number odd costs nothing. One that makes it even raises the quorum.
  const raisesQuorum = voters.length % 2 === 1;
  if (raisesQuorum && isUnwanted(learner, situation)) return remove(learner, `${who} was cordoned`);
  if (!learner.started || !isConnected(learner)) {
    if (learner.ageMs < limits.learnerTimeoutMs) return wait(`${who} is starting`);
    return remove(learner, `${who} did not catch up within ${seconds(limits.learnerTimeoutMs)}`);
  }
  const absent = voters.filter((voter) => !isConnected(voter));
  if (!raisesQuorum || absent.length === 0) return promote(learner, `${who} has started`);
  // Three of four would depend on one more machine than two of two, and on the one that has only just started.
  const lost = absent.find(
    (voter) => hasFailed(voter, situation) || isUnwanted(voter, situation) || nodeOf(voter)?.alive !== true,
  );
  if (lost === undefined) return wait(`${who} gets its vote when all voters are reachable`);
  return remove(lost, `${nameOf(lost)} is unreachable; ${who} takes its place`);
}

function removeLost(situation: Situation): VotersPlan | undefined {
  const { voters, nodeOf } = situation;
  const gone = voters.find(
    (voter) => voter.nodeId !== undefined && nodeOf(voter) === undefined && isSafeToRemove(voter, situation),
  );
  if (gone !== undefined) return remove(gone, `${nameOf(gone)} has left the cluster`);
  const failed = voters.filter((voter) => hasFailed(voter, situation));
  const [first] = failed.filter((voter) => isSafeToRemove(voter, situation));
  if (first === undefined) return undefined;
  const why = `${nameOf(first)} has been unreachable for ${seconds(first.unreachableForMs ?? 0)}`;
  const successor = successorOf(first, situation);
  if (successor !== undefined) return remove(first, `${why}; node ${successor.id} takes its place`);
  // If two of five voters are lost, the remaining three tolerate another loss only as a cluster of three.
  return failed.length >= 2 ? remove(first, `${why}, and so has another voter`) : undefined;
}

function addMissing({ voters, wantedCount, candidates, connected }: Situation): VotersPlan | undefined {
  // An even number is only temporary: going from one to three takes two changes.
  const missing = voters.length % 2 === 0 ? 1 : 2;
  const [candidate] = candidates;
  if (voters.length >= wantedCount || candidate === undefined || candidates.length < missing) return undefined;
  if (connected < voters.length) return wait("a voter is unreachable; no member is added meanwhile");
  return add(candidate, `${voters.length} of ${wantedCount} voters`);
}

function replaceUnwanted(situation: Situation): VotersPlan | undefined {
  const { voters, wantedCount, candidates, connected } = situation;
  const unwanted = voters.find((voter) => isUnwanted(voter, situation));
  const [candidate] = candidates;
  if (unwanted === undefined || candidate === undefined) return undefined;
  // It was switched off before another node could replace it, and etcd adds no member while a voter is unreachable.
  if (!isConnected(unwanted) && situation.nodeOf(unwanted)?.alive === false && connected === voters.length - 1) {
    const successor = successorOf(unwanted, situation);
    return (
      successor && remove(unwanted, `${nameOf(unwanted)} is cordoned and off; node ${successor.id} takes its place`)
    );
  }
  if (voters.length !== wantedCount || connected < voters.length) return undefined;
  return add(candidate, `${nameOf(unwanted)} is to be replaced`);
}

function removeSurplus(situation: Situation): VotersPlan | undefined {
  const { voters, wantedCount, limits } = situation;
  const surplus = voters.length > wantedCount;
  // Another node may return soon and make the number odd again.
  const settled = voters.every(({ ageMs }) => ageMs >= limits.graceMs);
  if (!surplus && (voters.length % 2 === 1 || !settled)) return undefined;
  const [member] = voters
    .filter((voter) => isSafeToRemove(voter, situation))
    .toSorted((left, right) => worthOf(left, situation) - worthOf(right, situation));
  if (member === undefined) return undefined;
  if (!isReplaced(member, situation)) return wait(`${nameOf(member)} stays until another server runs`);
  return remove(
    member,
    surplus ? `${wantedCount} voters are enough` : "an even number of voters tolerates no more losses",
  );
}

/** Finds a node that can join after the voter has left. Without its oldest member, the cluster needs a newer etcd. */
function successorOf(voter: VoterMember, { voters, nodeOf, candidates }: Situation): VoterNode | undefined {
  const others = voters.filter((other) => other !== voter);
  const version = clusterVersionOf(others.map((other) => nodeOf(other)?.etcdVersion));
  // If a live node has only lost its member's data, it starts again with an empty member.
  return [...candidates, nodeOf(voter)].find((node) => node && isEligible(node) && canJoin(node.etcdVersion, version));
}

export function isEligible(node: VoterNode): boolean {
  return node.alive && !node.cordoned && node.peerUrl !== undefined;
}

function isConnected(member: VoterMember): boolean {
  return member.unreachableForMs === undefined;
}

function hasFailed({ unreachableForMs }: VoterMember, { limits }: Situation): boolean {
  return unreachableForMs !== undefined && unreachableForMs >= limits.graceMs;
}

/** The others must have a quorum without it. */
function isSafeToRemove(voter: VoterMember, { voters, connected }: Situation): boolean {
  const others = connected - (isConnected(voter) ? 1 : 0);
  return voters.length > 1 && others >= quorumOf(voters.length - 1);
}

/** Otherwise, the node of the removed voter would know no server, and nobody could reach the cluster for a while. */
function isReplaced(voter: VoterMember, { voters, nodeOf }: Situation): boolean {
  return voters.some((other) => other !== voter && nodeOf(other)?.server !== false);
}

function isUnwanted(voter: VoterMember, { nodeOf }: Situation): boolean {
  const node = nodeOf(voter);
  return node !== undefined && (node.cordoned || node.peerUrl === undefined);
}

/** Order of removal: unreachable voters, then unwanted ones, and the acting one last. */
function worthOf(voter: VoterMember, situation: Situation): number {
  if (!isConnected(voter)) return 0;
  if (isUnwanted(voter, situation)) return 1;
  return voter.own ? 3 : 2;
}

function nameOf({ nodeId, id }: VoterMember): string {
  return nodeId === undefined ? `member ${id}` : `node ${nodeId}`;
}

function seconds(durationMs: number): string {
  return `${Math.round(durationMs / 1000)} s`;
}

function wait(reason: string): VotersPlan {
  return { change: undefined, reason };
}

function add({ id, peerUrl }: Situation["candidates"][number], reason: string): VotersPlan {
  return { change: { kind: "add", nodeId: id, peerUrl }, reason };
}

function promote({ id, nodeId }: VoterMember, reason: string): VotersPlan {
  return { change: { kind: "promote", memberId: id, nodeId }, reason };
}

function remove({ id, nodeId }: VoterMember, reason: string): VotersPlan {
  return { change: { kind: "remove", memberId: id, nodeId }, reason };
}
