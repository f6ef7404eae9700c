/**
 * Gives each server a copy of the traces that explain a release, a move or a problem, because the node that has recorded them is
 * often the one that is lost next. The store names these traces. Each server collects them for itself, so nothing waits
 * for a leader, and no agent gets the spans of other nodes.
 */
import { isWithinLast } from "#base/clock.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import { PROBLEMS, type StoreChange, type StoreView } from "#store/cache/store-view.ts";
import { traceIdOfRelease } from "#view/group/release-texts.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { spanFromAnswer } from "#wire/span-message.ts";
import type { ServerPorts } from "../../ports.ts";
import { gatherTrace } from "./gather-traces.ts";

interface Evidence {
  readonly traceId: string;
  readonly project: string;
  /** When it changes, the trace probably has new spans. */
  readonly stage: string;
  /** Only the servers and these nodes have spans of a move. Undefined: any node may have some. */
  readonly nodeIds?: readonly string[];
}

/**
 * A program exports its spans up to 5 s after their end, and a boot may take a minute. A lost node moves many VMs, so
 * those wait for each other.
 */
const DELAYS_MS = { other: [0, 2_000, 12_000, 90_000], move: [1_000, 12_000] } as const;
/** A server that starts also copies what has happened in this time. */
const RECENT_MS = 3_600_000;
const PAUSE_MS = 20;
const MAXIMUM_TRACES = 10_000;

/** The server's ports exist only when its API does. Until `connect`, the traces wait. */
export function createEvidenceKeeper({ cache, clock, tasks }: Pick<ServerPorts, "cache" | "clock" | "tasks">) {
  const stages = new Map<string, string>();
  /** The monotonic times at which a trace is collected again. */
  const waiting = new Map<string, { readonly evidence: Evidence; readonly dueMs: number[] }>();
  const wake = createWakeSignal(clock);
  let ports: ServerPorts | undefined;

  function notice(evidence: Evidence): void {
    const { traceId, stage, nodeIds } = evidence;
    if (traceId === "" || stages.get(traceId) === stage) return;
    stages.set(traceId, stage);
    const dueMs = DELAYS_MS[nodeIds === undefined ? "other" : "move"].map((delayMs) => clock.monotonicMs() + delayMs);
    waiting.set(traceId, { evidence, dueMs });
    for (const table of [stages, waiting]) {
      const [oldest = ""] = table.keys();
      if (table.size > MAXIMUM_TRACES) table.delete(oldest);
    }
    wake.wake();
  }

  async function copyNext(signal: AbortSignal): Promise<number> {
    if (ports === undefined) return Infinity;
    const nowMs = clock.monotonicMs();
    const due = [...waiting.values().filter(({ dueMs: [firstMs = 0] }) => firstMs <= nowMs)];
    const next = due.find(({ evidence }) => evidence.nodeIds === undefined) ?? due[0];
    if (next === undefined) return Math.min(...waiting.values().map(({ dueMs: [firstMs = 0] }) => firstMs - nowMs));
    next.dueMs.splice(0, next.dueMs.filter((timeMs) => timeMs <= nowMs).length);
    if (next.dueMs.length === 0) waiting.delete(next.evidence.traceId);
    await copy(ports, next.evidence, signal);
    return PAUSE_MS;
  }

  return {
    copying: tasks.repeat({ name: "evidence", clock, wake }, copyNext),
    connect(connected: ServerPorts): void {
      ports = connected;
      wake.wake();
    },
    /** Ends when the signal is aborted or the cache stops. */
    async follow(signal: AbortSignal): Promise<void> {
      for await (const change of cache.subscribe(signal)) {
        const view = cache.snapshot();
        // A single node has nobody whom it could outlive.
        if (view.registrations.size > 1)
          for (const evidence of evidenceIn(view, change, clock.now(), (id) => stages.has(id))) notice(evidence);
      }
    },
  };
}

async function copy(ports: ServerPorts, { traceId, project, nodeIds }: Evidence, signal: AbortSignal): Promise<void> {
  const servers = ports.cache
    .snapshot()
    .registrations.values()
    .filter(({ value }) => value.server)
    .map(({ value }) => value.id);
  const choice = { guests: [project], withCopies: true, nodeIds: nodeIds && [...servers, ...nodeIds] };
  const { ofNodes, ofApplications, exported } = await gatherTrace(ports, traceId, choice, signal);
  const spans = [
    ...ofNodes.map((span) => ({ span: spanFromAnswer(span), isOfApplication: false, copiedFrom: span.nodeId })),
    ...ofApplications.map((span) => ({ span: spanFromAnswer(span), isOfApplication: true, copiedFrom: "" })),
  ];
  if (spans.length > 0) await ports.traces.keepCopies(project, spans, exported);
}

function* evidenceIn(
  view: StoreView,
  change: StoreChange,
  nowMs: number,
  isKnown: (traceId: string) => boolean,
): Generator<Evidence> {
  const groupIds = change.objectIds.get(groupKind.name) ?? [];
  const groups = change.everything
    ? view.objects(groupKind)
    : [...groupIds].flatMap((id) => view.objectById(groupKind, id) ?? []);
  for (const group of groups) yield* evidenceOfGroup(group, nowMs);
  const problemKeys = change.everything ? view.problems.keys() : (change.objectIds.get(PROBLEMS) ?? []);
  for (const key of problemKeys) {
    const problem = view.problems.get(key)?.value;
    if (problem === undefined || !isWithinLast(RECENT_MS, timeFromMessage(problem.startTime), nowMs)) continue;
    // A release or a move may name the same trace, and knows more about its progress.
    if (!isKnown(problem.traceId)) yield { traceId: problem.traceId, project: problem.project, stage: "problem" };
  }
  for (const vmId of change.everything ? view.placements.keys() : change.vmIds) {
    const { move, nodeId } = view.placements.get(vmId)?.value ?? {};
    const project = view.intents.get(vmId)?.value.project;
    if (move?.trace === undefined || project === undefined || !isWithinLast(RECENT_MS, move.timeMs, nowMs)) continue;
    const stage = nodeId === undefined ? "" : `${nodeId} ${view.status(nodeId, vmId)?.value.state}`;
    yield { traceId: move.trace.traceId, project, stage, nodeIds: [move.fromNodeId, nodeId ?? ""] };
  }
}

function* evidenceOfGroup(group: Group, nowMs: number): Generator<Evidence> {
  const project = group.metadata?.project ?? "";
  for (const version of assignedOf(group).versions) {
    const { state, stateTime, evidence } = version.release ?? {};
    if (!isInProgress(version) && !isWithinLast(RECENT_MS, timeFromMessage(stateTime), nowMs)) continue;
    const stage = String(state);
    yield { traceId: evidence?.failedTraceId ?? "", project, stage };
    yield { traceId: traceIdOfRelease(version), project, stage };
  }
}
