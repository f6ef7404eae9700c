/**
 * Places pending VMs on nodes, or records why no node is suitable. Also moves VMs of lost or drained nodes, if they may
 * start elsewhere; these come first. A pass considers all waiting VMs in short turns, however many there are, and writes
 * its decisions in few transactions. VMs that changed meanwhile are handled in the next pass. The decision is a span in
 * the operation's trace, and the assignment passes its context to the node.
 */
import { addCount } from "#base/maps.ts";
import {
  schedulerQueueAge,
  schedulerQueueSize,
  vmCount,
  vmPhaseDuration,
  vmPlacementAttempts,
  vmPlacementDuration,
} from "#gen/telemetry/metrics.ts";
import { nodeLost, vmPlace, vmWait } from "#gen/telemetry/spans.ts";
import { type Clock, isWithinLast } from "#base/clock.ts";
import { reportTakeover, showTakeovers } from "#disks/leader/report-takeover.ts";
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import type { LoopChanges } from "#model/cluster/loop-pass.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { liveDisksOn, moveVm, newPlacement } from "#model/vm/move-vm.ts";
import { newestOperation } from "#model/vm/vm-assignments.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import { isFailover, type VmDiskCopy, type VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmIntent, VmRequest, VmStatus } from "#model/vm/vm.ts";
import { addPlacement } from "#model/vm/vm-history.ts";
import type { StoredIntent, StoreView } from "#store/cache/store-view.ts";
import { compareAges } from "#store/cache/vm-index.ts";
import { type PlacementWrite, recordsOf, toPlacementWrite, type VmRecords } from "#store/writes/placement-write.ts";
import type { ManualSpan, SpanLink, Telemetry } from "#telemetry/port.ts";
import { freshRequest } from "./fresh-request.ts";
import { createKeptPlanner } from "./kept-planner.ts";
import { findAnsweringAgain, type LastProbeOptions } from "./last-probe.ts";
import { nodesWithMoves, type PlannedMove, planMoves } from "./plan-moves.ts";
import {
  joinOutcomes,
  outcomeOf,
  type PassOutcome,
  planEach,
  planOne,
  type ReconcilePass,
  type Reconciler,
  type ReconcilerOptions,
} from "../loop/reconciler.ts";
import type { PlacementDecision } from "./plan-placements.ts";
import { planWaitSpan } from "#model/telemetry/vm-wait.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import { firstRequestedSnapshots } from "#disks/leader/requested-snapshots.ts";

/** The rest are handled in the next pass, which starts immediately and sees VMs that were lost meanwhile. */
const MAXIMUM_DECISIONS_PER_PASS = 2000;
/** Written together. Preparing more of them would block the event loop. */
const DECISIONS_PER_WRITE = 100;
/** A refusal whose figures have changed, but not its reasons, is written again after this time. */
const REFUSAL_UPDATE_MS = 30_000;
/** After a power failure, some nodes start later than the leader. */
const START_GRACE_MS = PLANNED_ABSENCE_MS;
/** A node that has answered only once stays dead, so a takeover that was called off is planned again after this time. */
const TAKEOVER_RETRY_MS = 1000;

interface Candidate {
  readonly records: VmRecords;
  /** Says why the VM leaves its node. */
  readonly move: PlannedMove | undefined;
  /** The node that the VM leaves has reported this. */
  readonly status: VmStatus | undefined;
}

/** State of the cluster when all waiting VMs were last considered. While it is the same, the refused ones still do not fit. */
interface Examined {
  readonly roomRevision: number;
  readonly mayBeStarting: boolean;
}

export function createPlacementReconciler(options: ReconcilerOptions & LastProbeOptions): Reconciler {
  const { placements, clock, telemetry } = options;
  const planner = createKeptPlanner(options.maximumVmsPerNode);
  const queue = createQueueMetrics(telemetry, clock);
  showTakeovers(telemetry);
  let termStartMs: number | undefined;
  let examined: Examined | undefined;
  /** These dead nodes have answered in the last pass. */
  const answeringIds = new Set<string>();

  /** Writes some decisions. */
  async function write(pass: ReconcilePass, planned: readonly Decided[]): Promise<PassOutcome> {
    const moves = planned.flatMap(({ move, decision }) => (move && decision.nodeId !== undefined ? move : []));
    if (moves.length > 0) for (const id of await findAnsweringAgain(options, pass.view(), moves)) answeringIds.add(id);
    const news = planned.filter(({ move }) => !answeringIds.has(move?.fromNodeId ?? ""));
    const startTimeMs = clock.now();
    const losses = reportLosses(telemetry, pass.view(), news);
    const attempts = news.map((decided) => beginAttempt(telemetry, decided, losses, startTimeMs));
    try {
      const writes = attempts.flatMap((attempt) => planOne(pass, () => toPlacementWrite(attempt.write)) ?? []);
      // If the transaction contains a single decision, it belongs to that decision's span.
      const only = attempts.length === 1 ? attempts[0]?.span.context : undefined;
      const outcome = await telemetry.tracing.run(only, () => placements.apply(pass.term, writes));
      const applied = new Set(outcome.applied);
      for (const attempt of attempts) {
        endAttempt(telemetry, attempt, !applied.has(attempt.decided.decision.vmId), clock.now());
      }
      return outcomeOf(outcome.revision, countDecisions(news.filter(({ decision }) => applied.has(decision.vmId))));
    } catch (error) {
      for (const { span } of attempts) {
        span.setError(error);
        span.end();
      }
      throw error;
    }
  }

  return {
    name: "placement",
    // A VM may wait for the space of a volume.
    kinds: ["volume"],
    lookAgainAfterMs: () => (answeringIds.size > 0 ? TAKEOVER_RETRY_MS : undefined),
    termEnded() {
      termStartMs = undefined;
      examined = undefined;
      planner.forget();
      queue.clear();
    },
    async reconcile(pass) {
      const { view, vmIds, turns } = pass;
      termStartMs ??= clock.monotonicMs();
      const mayBeStarting = clock.monotonicMs() - termStartMs < START_GRACE_MS;
      const { roomRevision } = view();
      const isSame = examined?.roomRevision === roomRevision && examined.mayBeStarting === mayBeStarting;
      const scope = isSame ? vmIds : undefined;
      const moves = new Map(
        await planEach(pass, nodesWithMoves(view()), (node) => planMoves(view(), node, mayBeStarting, scope)),
      );
      queue.show(view(), moves.size);
      const steps: PassOutcome[] = [];
      let news: Decided[] = [];
      let decisions = 0;
      examined = undefined;
      answeringIds.clear();
      const leaving = [...moves.keys()].flatMap((vmId) => view().intents.get(vmId)?.value ?? []);
      planner.begin(view(), leaving);
      for (const vmId of vmIdsToPlace(view, moves, scope)) {
        await turns.end();
        const candidate = candidateOf(view(), vmId, moves.get(vmId));
        if (candidate === undefined) continue;
        const { move } = candidate;
        const { vm, placement } = candidate.records;
        const decision =
          move?.diskCopy === undefined ? planner.place(view(), vm.value) : startAtCopy(move.diskCopy, vmId);
        if (isKnown(decision, candidate, clock.now())) continue;
        const next = { ...(placement?.value ?? newPlacement(vmId, 0)), nodeId: decision.nodeId };
        const mayHaveRun = view().backups.jobs.get(vm.value.restoreJobId ?? "")?.restore?.mayBeComplete === true;
        const first = { mayHaveRun, requestedSnapshots: firstRequestedSnapshots(view()) };
        news.push({ ...candidate, ...first, decision, request: freshRequest(view(), vm.value, next, undefined) });
        if (news.length < DECISIONS_PER_WRITE) continue;
        steps.push(await write(pass, news));
        decisions += news.length;
        news = [];
        if (decisions >= MAXIMUM_DECISIONS_PER_PASS) return joinOutcomes(steps);
      }
      if (news.length > 0) steps.push(await write(pass, news));
      if (answeringIds.size === 0) examined = { roomRevision, mayBeStarting };
      queue.show(view(), 0);
      return joinOutcomes(steps);
    },
  };
}

// --- From the view ---------------------------------------------------------------

const PORTION = 1000;

/** First the VMs that must leave their nodes, then those without one, oldest first. */
function* vmIdsToPlace(
  view: () => StoreView,
  moves: ReadonlyMap<string, PlannedMove>,
  scope: ReadonlySet<string> | undefined,
): Generator<string> {
  yield* moves.keys();
  if (scope !== undefined) {
    const isUnplaced = (vmId: string): boolean => view().placements.get(vmId)?.value.nodeId === undefined;
    const changed = [...scope].filter(isUnplaced).flatMap((vmId) => view().intents.get(vmId) ?? []);
    for (const { value } of changed.toSorted(compareAges)) yield value.id;
    return;
  }
  // In portions, because the view changes while the caller works.
  let last: StoredIntent | undefined;
  do {
    const portion: readonly StoredIntent[] = view().unplacedVms.from(last).take(PORTION).toArray();
    for (const { value } of portion) if (value.id !== last?.value.id) yield value.id;
    last = portion.length < PORTION ? undefined : portion.at(-1);
  } while (last !== undefined);
}

/** It decides on a move again, because the view has changed since the pass began. */
function candidateOf(view: StoreView, vmId: string, planned: PlannedMove | undefined): Candidate | undefined {
  const vm = view.vm(vmId);
  if (vm === undefined || isEnding(vm)) return undefined;
  const node = planned && view.node(planned.fromNodeId);
  const move = node && planMoves(view, node, false, new Set([vmId]))[0]?.[1];
  if (vm.placement?.nodeId !== move?.fromNodeId) return undefined;
  return { records: recordsOf(view, vmId), move, status: move && view.status(move.fromNodeId, vmId)?.value };
}

interface Decided extends Candidate, Pick<VmPlacement, "requestedSnapshots"> {
  readonly decision: PlacementDecision;
  /** A recovered store repeats the restore that creates the VM, so a node may have its disks already. */
  readonly mayHaveRun: boolean;
  readonly request: VmRequest;
}

/** The node has reserved what the VM needs. */
function startAtCopy({ toNodeId: nodeId }: VmDiskCopy, vmId: string): PlacementDecision {
  return { vmId, nodeId, refusals: [], candidateCount: 1, choiceCount: 1, passedOver: [] };
}

function countDecisions(news: readonly Decided[]): LoopChanges {
  const placed = news.filter(({ decision }) => decision.nodeId !== undefined);
  const moved = placed.filter(({ move }) => move !== undefined);
  return { placed: placed.length - moved.length, moved: moved.length, pending: news.length - placed.length };
}

/** Nothing to write if the reasons have not changed. */
function isKnown(decision: PlacementDecision, candidate: Candidate, nowMs: number): boolean {
  const previous = candidate.records.placement?.value;
  if (decision.nodeId !== undefined || previous === undefined) return false;
  const { refusals } = decision;
  const [newest] = candidate.records.vm.value.operations;
  const isUpdated = newest?.kind === "update" && newest.timeMs >= previous.timeMs;
  const isOld = isUpdated || !isWithinLast(REFUSAL_UPDATE_MS, previous.timeMs, nowMs);
  return (
    refusals.length === previous.refusals.length &&
    refusals.every(({ nodeId, reason, message }, index) => {
      const other = previous.refusals[index];
      return nodeId === other?.nodeId && reason === other.reason && (!isOld || message === other.message);
    })
  );
}

// --- One VM's attempt ---------------------------------------------------------------

interface Attempt {
  readonly decided: Decided;
  readonly span: ManualSpan;
  readonly write: PlacementWrite;
}

/** One span for each lost node whose VMs move. The traces of the moves link to it. */
function reportLosses(
  telemetry: Telemetry,
  view: StoreView,
  news: readonly Decided[],
): ReadonlyMap<string, TraceContext> {
  const counts = new Map<string, number>();
  for (const { move, decision } of news) {
    if (move?.reason === "node_lost" && decision.nodeId !== undefined) addCount(counts, move.fromNodeId, 1);
  }
  return new Map(
    [...counts].map(([nodeId, count]) => {
      const attributes = { "blixard.node.id": nodeId, "blixard.node.moved_vm_count": count };
      const { verdict, removed } = view.node(nodeId) ?? {};
      const cause =
        verdict === "dead" || removed ? "is lost" : "has a silent daemon, and guests that cannot be running";
      telemetry.logger.warn(`${nodeId} ${cause}; ${count} of its VMs start on other nodes`, {
        "blixard.node.id": nodeId,
      });
      const span = telemetry.tracing.startSpan(nodeLost, { attributes, parent: null });
      span.end();
      return [nodeId, span.context];
    }),
  );
}

function beginAttempt(
  telemetry: Telemetry,
  decided: Decided,
  losses: ReadonlyMap<string, TraceContext>,
  startTimeMs: number,
): Attempt {
  const { decision, move } = decided;
  const { vm, placement: previous } = decided.records;
  const intent = vm.value;
  const operation = newestOperation(intent);
  const attempt = (previous?.value.attempts ?? 0) + 1;
  const wait = planWaitSpan({
    vm: { vmId: intent.id, vmName: intent.name, project: intent.project },
    reason: previous === undefined ? "scheduler" : "suitable_node",
    parent: move === undefined ? operation.trace : undefined,
    startTimeMs: Math.max(operation.timeMs, previous?.value.timeMs ?? 0),
    endTimeMs: startTimeMs,
  });
  if (wait !== undefined) telemetry.tracing.recordSpan(vmWait, wait);
  const span = telemetry.tracing.startSpan(vmPlace, {
    attributes: {
      ...intentAttributes(intent),
      "blixard.operation.id": operation.operationId,
      "blixard.node.id": decision.nodeId,
      "blixard.scheduler.candidate_count": decision.candidateCount,
      "blixard.scheduler.attempt": attempt,
      "blixard.scheduler.refusal": decision.refusals[0]?.reason,
      "blixard.vm.vcpu_count": intent.spec.vcpus,
      "blixard.vm.memory_size": intent.spec.memoryBytes,
    },
    // Nobody requested a move, so it has its own trace, with links to the VM's creation and to the cause.
    ...(move === undefined
      ? { parent: operation.trace ?? null }
      : { parent: null, links: linksOfMove(intent, losses.get(move.fromNodeId)) }),
    startTimeMs,
  });
  return { decided, span, write: planWrite(decided, span.context, startTimeMs) };
}

function planWrite(
  { records, decision, move, status, request, mayHaveRun, requestedSnapshots }: Decided,
  trace: TraceContext,
  timeMs: number,
): PlacementWrite {
  const { vmId, nodeId, refusals, choiceCount, passedOver } = decision;
  const stored = records.placement?.value ?? {
    ...newPlacement(vmId, timeMs),
    requestedSnapshots,
    ...(mayHaveRun && { recoveryTimeMs: timeMs }),
  };
  const before = { ...stored, attempts: stored.attempts + 1 };
  // Until another node is found, the VM stays assigned to its old one.
  if (nodeId === undefined) {
    const history = addPlacement(before.history, { timeMs, nodeId, choiceCount, refusals, move: undefined });
    return { records, timeMs, placement: { ...before, refusals, timeMs, history } };
  }
  const destination = {
    nodeId,
    timeMs,
    epoch: move?.diskCopy?.epoch,
    awaitsFirstStart: move?.awaitsFirstStart,
    disks: move?.diskCopy && liveDisksOn(before, nodeId),
    move: move && { fromNodeId: move.fromNodeId, reason: move.reason, timeMs, trace, error: move.error },
    choice: { choiceCount, refusals: passedOver },
  };
  return {
    records,
    timeMs,
    placement: moveVm(before, destination, status),
    request: { ...request, cause: trace, placedTimeMs: timeMs },
    lostNode: move?.lostNode,
    judgement: move?.judgement,
  };
}

function linksOfMove({ origin }: VmIntent, loss: TraceContext | undefined): readonly SpanLink[] {
  return [
    ...(origin === undefined ? [] : [{ context: origin, relation: "origin" }]),
    ...(loss === undefined ? [] : [{ context: loss, relation: "cause" }]),
  ];
}

function endAttempt(telemetry: Telemetry, { decided, span }: Attempt, stale: boolean, nowMs: number): void {
  const { decision, records, move } = decided;
  const { metrics } = telemetry;
  const placed = decision.nodeId !== undefined;
  span.setAttributes({ "blixard.scheduler.outcome": stale ? "conflict" : placed ? "placed" : "pending" });
  span.end(nowMs);
  if (stale) return;
  const reason = decision.refusals[0]?.reason;
  metrics
    .bind(vmPlacementAttempts, placed || reason === undefined ? {} : { "error.type": reason })
    .add(1, span.context);
  if (isFailover(move) && move?.diskCopy !== undefined)
    reportTakeover(telemetry, records.vm.value, move.diskCopy, span.context);
  // For a move, the time since the VM's creation is irrelevant.
  if (!placed || move !== undefined) return;
  const seconds = Math.max(0, nowMs - records.vm.value.createTimeMs) / 1000;
  metrics.bind(vmPlacementDuration, {}).record(seconds, span.context);
  metrics.bind(vmPhaseDuration, { "blixard.vm.phase": "placement" }).record(seconds, span.context);
}

// --- The queue's metrics ---------------------------------------------------------------

/** Only the leader counts VMs without a node. */
function createQueueMetrics(telemetry: Telemetry, clock: Clock) {
  const size = telemetry.metrics.bind(schedulerQueueSize, {});
  const pending = telemetry.metrics.bind(vmCount, { "blixard.vm.state": "pending" });
  const age = telemetry.metrics.bind(schedulerQueueAge, {});
  let shownSize = 0;
  let shownPending = 0;
  /** The oldest VM has waited at least since this monotonic time, even if its creation is dated in the future. */
  let first = { vmId: "", sinceMs: 0 };

  function set(nextSize: number, nextPending: number, ageMs: number): void {
    size.add(nextSize - shownSize);
    pending.add(nextPending - shownPending);
    age.set(ageMs / 1000);
    shownSize = nextSize;
    shownPending = nextPending;
  }

  return {
    show({ unplacedVms }: StoreView, moving: number): void {
      const [oldest] = unplacedVms.from().map(({ value }) => value);
      if (oldest?.id !== first.vmId) first = { vmId: oldest?.id ?? "", sinceMs: clock.monotonicMs() };
      const ageMs = oldest && Math.max(clock.now() - oldest.createTimeMs, clock.monotonicMs() - first.sinceMs);
      set(moving + unplacedVms.size, unplacedVms.size, ageMs ?? 0);
    },
    clear(): void {
      set(0, 0, 0);
    },
  };
}
