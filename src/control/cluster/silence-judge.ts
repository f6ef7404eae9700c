/**
 * Probes the kernels of other nodes, asks witnesses about those that do not answer, and stores the verdicts of
 * `model/cluster/judge-silence.ts`. It runs on servers, and not only on the leader, which may be the dead one.
 */
import type { Clock } from "#base/clock.ts";
import { setOrDelete } from "#base/maps.ts";
import type { Tasks } from "#base/tasks.ts";
import { toleratedLosses } from "#model/cluster/consensus.ts";
import { failoverDelayMsOf, isFailoverDelayed } from "#model/cluster/failover-delay.ts";
import {
  canBeProbed,
  chooseWitnesses,
  isMassSilence,
  isOnLoopback,
  judgeSilence,
  nodesJudgedBy,
  planJudgement,
  probeTiming,
  type SilenceEvidence,
  type Testimony,
} from "#model/cluster/judge-silence.ts";
import type { Node } from "#model/cluster/node.ts";
import { isAnswering, type Judgement, type NodeVerdict } from "#model/cluster/node-verdict.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { nodeIdsWithMember } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import type { Logger } from "#telemetry/port.ts";

export interface SilenceJudgeOptions {
  readonly nodeId: string;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  /** Time since the last confirmed heartbeat of this node. */
  readonly unconfirmedMs: () => number;
  readonly nodes: Pick<NodeRepository, "recordVerdict">;
  /** Probes the node's kernel for at most this long. */
  readonly examine: (node: Node, durationMs: number) => Promise<Testimony>;
  readonly askWitness: (witness: Node, about: Node) => Promise<Testimony>;
  /** Only for a node on this machine. */
  readonly hasGuardian: (node: Node) => Promise<boolean>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
}

/** A write that an election has swallowed is never answered. A slow one takes effect all the same. */
const WRITE_TIMEOUT_MS = 500;
/** After this time without a confirmed heartbeat, the judge was paused or had no store. An election takes less. */
const ABSENCE_MS = 6_000;

const announcements: Readonly<Record<NodeVerdict, string>> = {
  dead: "is declared dead: neither its daemon nor its machine answers",
  daemon_silent:
    "has a silent daemon, but its machine answers; its VMs move only if their guests have ended, are frozen or stand still",
  abandoned: "is given up: its daemon has been silent for minutes",
};
const RETURN_ANNOUNCEMENT = "is no longer dead: its machine answers again, and the cluster waits for its daemon";

/** Resolves when `signal` is aborted. */
export async function judgeSilentNodes(options: SilenceJudgeOptions, signal: AbortSignal): Promise<void> {
  const { nodeId, cache, logger } = options;
  const announced = new Map<string, NodeVerdict>();
  const watches = new Map<string, AbortController>();
  const silentIds = new Set<string>();

  function watchOnly(wanted: ReadonlySet<string>): void {
    for (const [id, watch] of watches) {
      if (wanted.has(id)) continue;
      watch.abort();
      watches.delete(id);
      silentIds.delete(id);
    }
    for (const id of wanted) watches.getOrInsertComputed(id, () => startWatch(options, id, silentIds));
  }

  try {
    for await (const { everything, nodeIds } of cache.subscribe(signal)) {
      const view = cache.snapshot();
      // The verdict is logged when it is seen, because its writer may have given up waiting for the store.
      for (const id of nodeIds) {
        const { verdict, wasDead = false } = view.node(id) ?? {};
        if (verdict !== undefined && verdict !== announced.get(id)) {
          if (verdict === "daemon_silent" && wasDead) logger.info(`${id} ${RETURN_ANNOUNCEMENT}`);
          else logger.warn(`${id} ${announcements[verdict]}`);
        }
        setOrDelete(announced, id, verdict);
      }
      if (everything || nodeIds.size > 0) watchOnly(new Set(nodesJudgedBy(nodeId, view.nodes()).map(({ id }) => id)));
    }
  } finally {
    watchOnly(new Set());
  }
}

/** @param silentIds all watches keep this set of the nodes whose last probe got no answer */
function startWatch(options: SilenceJudgeOptions, id: string, silentIds: Set<string>): AbortController {
  const { cache, examine, askWitness, hasGuardian, clock, tasks } = options;
  let isSilenceTelling = false;
  /** It is the sum of the pauses and probes, so that a pause of this process does not count. */
  let withoutLeaseMs = 0;
  /** While the judge had no store, the node could not register. So that time is no part of a failover delay. */
  let presentSinceMs = -Infinity;

  const othersIn = (view: StoreView): readonly Node[] =>
    view.nodes().filter((other) => other.id !== id && other.id !== options.nodeId);

  /** Undefined: one unanswered probe means nothing yet. */
  async function gather(node: Node): Promise<Pick<SilenceEvidence, "own" | "witnesses"> | undefined> {
    if (!canBeProbed(node))
      return { own: { kernelAnswers: isOnLoopback(node.apiAddress) && (await hasGuardian(node)) }, witnesses: [] };
    if (!silentIds.has(id)) {
      const own = await examine(node, probeTiming.firstProbeMs);
      return own.kernelAnswers ? { own, witnesses: [] } : undefined;
    }
    const view = cache.snapshot();
    const isSettled = node.verdict === "dead" && view.vmIdsOnNode(id).size === 0;
    const asked = isSettled ? [] : chooseWitnesses(othersIn(view), silentIds);
    const testimonies = asked.map((witness) => askWitness(witness, node).catch(() => undefined));
    const own = await examine(node, probeTiming.confirmationMs);
    // An answer may stop a takeover, so it must not wait for a witness.
    return { own, witnesses: own.kernelAnswers ? [] : await Promise.all(testimonies) };
  }

  async function pass(signal: AbortSignal): Promise<number> {
    const before = cache.snapshot().registrations.get(id);
    const judged = cache.snapshot().judgements.get(id);
    const probed = cache.snapshot().node(id);
    const gathered = probed && (await gather(probed));
    signal.throwIfAborted();
    const view = cache.snapshot();
    const node = view.node(id);
    if (node === undefined || view.registrations.get(id) !== before) return probeTiming.pauseMs;
    const isReached = gathered?.own.kernelAnswers === true;
    if (isReached) silentIds.delete(id);
    else silentIds.add(id);
    // What another judge has stored meanwhile may be newer than these probes.
    if (gathered === undefined || view.judgements.get(id) !== judged) return 0;

    const wasAbsent = options.unconfirmedMs() > ABSENCE_MS;
    const isInDoubt = (): boolean => isMassSilence(view.nodes(), silentIds) || isNeededForQuorum(view, id);
    isSilenceTelling = !wasAbsent && (isReached || (isSilenceTelling && !isInDoubt()));
    const pauseMs = node.alive ? probeTiming.pauseMs : probeTiming.pauseWithoutLeaseMs;
    withoutLeaseMs = node.alive || wasAbsent || node.verdict === "dead" ? 0 : withoutLeaseMs + pauseMs;
    if (wasAbsent) presentSinceMs = clock.monotonicMs();
    if (wasAbsent || (isAnswering(node) && isReached)) return pauseMs;

    const verdict = judgeSilence(node, othersIn(view), { ...gathered, withoutLeaseMs, isSilenceTelling });
    const sinceMs = Math.max(presentSinceMs, view.judgedMs.get(id) ?? clock.monotonicMs());
    const waitedMs = Math.floor((node.waitedMs ?? 0) + clock.monotonicMs() - sinceMs);
    const delaysMs = listOpenDelays(view, node);
    const judgement = planJudgement(node, verdict, { waitedMs, delaysMs });
    if (judgement !== undefined) await record(options, judgement, signal);
    // The next verdict is near only while the silence tells something, or while a failover waits for it.
    const isUrgent = verdict === "dead" ? delaysMs.length > 0 && canBeProbed(node) : isSilenceTelling && node.alive;
    return !isReached && isUrgent ? 0 : pauseMs;
  }

  // No warning: other parts report problems of the store.
  const task = { name: "node_watch", subject: id, clock, backoff: probeTiming.packetIntervalMs } as const;
  const watch = new AbortController();
  tasks.repeat({ ...task, signal: watch.signal }, pass).start();
  return watch;
}

/** Returns the failover delays of the node's VMs that its stored wait has not reached yet. */
function listOpenDelays(view: StoreView, node: Node): readonly number[] {
  return [...view.vmIdsOnNode(node.id)]
    .flatMap((vmId) => view.intents.get(vmId)?.value ?? [])
    .filter((intent) => isFailoverDelayed(node, intent))
    .map((intent) => failoverDelayMsOf(node, intent));
}

/** A verdict on such a server could only be stored after it has returned. */
function isNeededForQuorum(view: StoreView, nodeId: string): boolean {
  const members = nodeIdsWithMember(view);
  const answering = members.filter((id) => isAnswering(view.node(id))).length;
  return members.includes(nodeId) && toleratedLosses(members.length, answering) <= 0;
}

async function record({ cache, nodes }: SilenceJudgeOptions, judgement: Judgement, signal: AbortSignal): Promise<void> {
  const { nodeId, verdict } = judgement;
  const view = cache.snapshot();
  const inOffice = view.leader(CONTROL_ROLE);
  const leaseId = forOlderPeers("verdictsWithoutLease", view.heartbeats.get(nodeId)?.leaseId);
  await nodes.recordVerdict(
    {
      judgement: { ...judgement, leaseId },
      registration: view.registrations.get(nodeId),
      previous: view.judgements.get(nodeId),
      heartbeatRevision: view.heartbeats.get(nodeId)?.revision ?? 0n,
      term: verdict === "dead" && inOffice?.nodeId === nodeId ? inOffice : undefined,
    },
    { signal, timeoutMs: WRITE_TIMEOUT_MS },
  );
}
