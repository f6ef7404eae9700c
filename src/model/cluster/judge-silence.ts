/**
 * Decides who judges a silent node, whom the judge asks, and what it concludes. Pure.
 *
 *   probe, pause, probe … ─► no answer for 0.75 s ─► the judge and its witnesses probe for 1 s ─► verdict
 *
 * A kernel answers a probe without any process, so a daemon that is dead, frozen or slow never looks like a dead
 * machine. A false verdict costs reboots and copies of disks. In any doubt, it therefore waits for the end of the lease.
 * The probes of a dead node go on, and the first answer ends that verdict.
 */
import { heartbeatTiming } from "./lease-timing.ts";
import type { Node } from "./node.ts";
import { isAnswering, type Judgement, type NodeVerdict } from "./node-verdict.ts";
import { allServersHave } from "./rolling-upgrade.ts";

export const probeTiming = {
  /** Pause after a probe that was answered. */
  pauseMs: 500,
  /** The same without a lease. Connections to a frozen daemon pile up in its queue. */
  pauseWithoutLeaseMs: 2_000,
  /** A probe sends a new packet this often, until one is answered. */
  packetIntervalMs: 125,
  firstProbeMs: 750,
  confirmationMs: 1_000,
  /** The leader probes a dead node for this long just before a takeover. */
  lastProbeMs: 125,
} as const;

/** The cluster waits this long for a daemon whose machine answers. */
export const DAEMON_PATIENCE_MS = 5 * 60_000;
/** In a larger cluster, frequent probes and heartbeats would keep the servers busy, so verdicts wait for leases. */
export const MAXIMUM_CLOSELY_WATCHED_NODES = 100;
const MAXIMUM_JUDGES = 3;
const WITNESSES = { minimum: 2, maximum: 4 };
const HEARTBEAT_LATENESS_MS = 500;
const MASS_SILENCE = { nodes: 2, share: 1 / 3 };

export type JudgedNode = Pick<Node, "id" | "alive" | "verdict" | "server" | "apiAddress" | "removed" | "featureLevel">;

/** What one node has noticed of another. */
export interface Testimony {
  readonly kernelAnswers: boolean;
  /** Time since its last heartbeat. Absent: none has arrived here. */
  readonly heartbeatAgeMs?: number | undefined;
}

export interface SilenceEvidence {
  readonly own: Testimony;
  /** One for each witness that was asked. Undefined: it has not answered. */
  readonly witnesses: readonly (Testimony | undefined)[];
  /** For this long, the judge has seen the node without a lease while the store worked. */
  readonly withoutLeaseMs: number;
  /** The judge has reached the node before, and nothing has happened since that also silences healthy nodes. */
  readonly isSilenceTelling: boolean;
}

/** Nodes send heartbeats more often, and are probed while they hold their leases. */
export function isCloselyWatched(nodeCount: number): boolean {
  return nodeCount > 1 && nodeCount <= MAXIMUM_CLOSELY_WATCHED_NODES;
}

/** Such a node shares its kernel with the judge. When its lease has ended, its guardian stands in for its machine. */
export function isOnLoopback(apiAddress: string | undefined): boolean {
  return /^(127\.|\[::1\]:|localhost:)/.test(apiAddress ?? "");
}

export function canBeProbed({ apiAddress }: JudgedNode): boolean {
  return apiAddress !== undefined && !isOnLoopback(apiAddress);
}

/** Several servers judge each node, because one of them may die with it. */
export function nodesJudgedBy<T extends JudgedNode>(judgeId: string, nodes: readonly T[]): readonly T[] {
  const judgeIds = nodes.flatMap((node) => (node.server && isAnswering(node) ? [node.id] : []));
  if (!judgeIds.toSorted().slice(0, MAXIMUM_JUDGES).includes(judgeId)) return [];
  const isWatched = (node: T): boolean => !isAnswering(node) || (isCloselyWatched(nodes.length) && canBeProbed(node));
  return nodes.filter((node) => node.id !== judgeId && !node.removed && isWatched(node));
}

/**
 * All servers are asked, because any of them may get the node's heartbeats.
 * @param others all nodes but the judge and the silent one
 * @param silentIds nodes whose kernels do not answer the judge
 */
export function chooseWitnesses<T extends JudgedNode>(others: readonly T[], silentIds: ReadonlySet<string>): T[] {
  const able = others.filter((node) => isAnswering(node) && node.apiAddress !== undefined);
  const servers = able.filter(({ server }) => server);
  const bySilence = (left: T, right: T): number => Number(silentIds.has(left.id)) - Number(silentIds.has(right.id));
  const count = Math.min(Math.max(servers.length, WITNESSES.minimum), WITNESSES.maximum);
  return [...servers.toSorted(bySilence), ...able.filter(({ server }) => !server).toSorted(bySilence)].slice(0, count);
}

/** A fault of the network is then more likely than one of the machines, and too few would be left for their VMs. */
export function isMassSilence(nodes: readonly JudgedNode[], silentIds: ReadonlySet<string>): boolean {
  const recent = nodes.filter(({ alive }) => alive);
  const silent = recent.filter(({ id, verdict }) => verdict === "dead" || silentIds.has(id)).length;
  return silent >= MASS_SILENCE.nodes && silent >= recent.length * MASS_SILENCE.share;
}

/**
 * Returns the verdict that should be stored for the node.
 * @param others all nodes but the judge and this one
 */
export function judgeSilence(
  node: JudgedNode,
  others: readonly JudgedNode[],
  evidence: SilenceEvidence,
): NodeVerdict | undefined {
  const heard = evidence.witnesses.filter((testimony) => testimony !== undefined);
  const testimonies = [evidence.own, ...heard];
  const kernelAnswers = testimonies.some((testimony) => testimony.kernelAnswers);
  // A judge that reaches no witness may be cut off itself.
  const isKernelSilent = !kernelAnswers && (heard.length > 0 || evidence.witnesses.length === 0);
  if (node.verdict === "dead") return kernelAnswers && mayEndVerdicts(others) ? "daemon_silent" : "dead";
  if (node.alive) {
    const isCertain = evidence.isSilenceTelling && allowsEarlyVerdict(others, heard.length);
    return isKernelSilent && isCertain && areHeartbeatsSilent(testimonies) ? "dead" : node.verdict;
  }
  if (isKernelSilent) return "dead";
  if (evidence.withoutLeaseMs >= DAEMON_PATIENCE_MS) return "abandoned";
  return node.verdict ?? (kernelAnswers ? "daemon_silent" : undefined);
}

/**
 * Returns what to store about the node, or undefined if that is known. The wait begins again when the machine falls
 * silent or answers, so that a link which flaps gets the whole delay each time.
 * @param wait says how long the present verdict has lasted, and which delays its VMs still wait for
 */
export function planJudgement(
  node: Pick<Node, "id" | "verdict" | "wasDead">,
  verdict: NodeVerdict | undefined,
  wait: { readonly waitedMs: number; readonly delaysMs: readonly number[] },
): Judgement | undefined {
  if (verdict === undefined) return undefined;
  const judgement = { nodeId: node.id, verdict };
  if (node.verdict === undefined || (verdict === "dead" && node.verdict !== "dead")) return judgement;
  if (node.verdict === "dead" && verdict !== "dead") return { ...judgement, wasDead: true };
  const isNews = verdict !== node.verdict || wait.delaysMs.some((delayMs) => delayMs <= wait.waitedMs);
  return isNews ? { ...judgement, wasDead: node.wasDead, waitedMs: wait.waitedMs } : undefined;
}

export function mayEndVerdicts(nodes: readonly JudgedNode[]): boolean {
  return allServersHave(nodes, "endingVerdicts");
}

function allowsEarlyVerdict(others: readonly JudgedNode[], testimonyCount: number): boolean {
  return testimonyCount > 0 || !others.some(isAnswering);
}

function areHeartbeatsSilent(testimonies: readonly Testimony[]): boolean {
  const limitMs = heartbeatTiming.watchedIntervalMs + HEARTBEAT_LATENESS_MS;
  return testimonies.every(({ heartbeatAgeMs = Infinity }) => heartbeatAgeMs > limitMs);
}
