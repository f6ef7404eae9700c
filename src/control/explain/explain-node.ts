/** Explains the state of a node, and what happened to the VMs that left it. Pure. */
import type { Node } from "#model/cluster/node.ts";
import { isAnswering, type NodeVerdict } from "#model/cluster/node-verdict.ts";
import type { VmMove } from "#model/vm/vm-placement.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { nodeEntries } from "./node-events.ts";
import { actorOf, type Explanation, inOrder, SAME_MOMENT_MS, type TimelineEntry } from "./timeline.ts";
import { whyMoved } from "#model/vm/move-vm.ts";

export type NodeHistoryView = Pick<StoreView, "nodeHistories" | "policy" | "placements" | "intents" | "vmIdsOnNode">;

/** VMs that leave within this time are combined into one entry. */
const SAME_DEPARTURE_MS = 60_000;
const MAXIMUM_DEPARTURES = 50;
const MAXIMUM_NAMES = 3;

const verdictTexts: Readonly<Record<NodeVerdict, string>> = {
  dead: "its machine is silent too, so it counts as dead",
  daemon_silent: "its machine answers, so guests that still run stay there",
  abandoned: "its machine answers, but the cluster no longer waits for its daemon",
};

export function explainNode(view: NodeHistoryView, node: Node): Explanation {
  const left = departures(view, node.id);
  /** Uses the time of the loss, so that it precedes the moves that it caused. */
  const beforeMoves = (entry: TimelineEntry): TimelineEntry => {
    const { kind, timeMs } = entry;
    const first = left.find((move) => move.timeMs <= timeMs && move.timeMs > timeMs - SAME_MOMENT_MS);
    return kind === "lost" && first !== undefined ? { ...entry, timeMs: first.timeMs } : entry;
  };
  return {
    summary: summarize(view, node),
    entries: inOrder([...nodeEntries(view, node.id).map(beforeMoves), ...left]),
  };
}

function summarize(view: NodeHistoryView, node: Node): string {
  const { id, verdict, cordoned, draining, removed } = node;
  const vmCount = view.vmIdsOnNode(id).size;
  const policy = removed ? "removed" : draining ? "drained" : cordoned ? "cordoned" : undefined;
  const caller = view.policy(id)?.events?.[0]?.caller;
  return [
    `${id} ${isAnswering(node) ? "answers" : "does not answer"} and has ${vmCount} ${vmCount === 1 ? "VM" : "VMs"}`,
    ...(verdict === undefined || removed ? [] : [verdictTexts[verdict]]),
    ...(policy === undefined ? [] : [`${actorOf(caller)} ${policy} it`]),
  ].join("; ");
}

interface Departure extends Pick<VmMove, "reason" | "error" | "timeMs" | "trace"> {
  lastMs: number;
  readonly names: string[];
}

function departures(view: NodeHistoryView, nodeId: string): readonly TimelineEntry[] {
  const found: Departure[] = [];
  for (const { move, name } of movesFrom(view, nodeId)) {
    const last = found.findLast(({ reason }) => reason === move.reason);
    if (last === undefined || move.timeMs - last.lastMs > SAME_DEPARTURE_MS) {
      found.push({ ...move, lastMs: move.timeMs, names: [name] });
      continue;
    }
    last.lastMs = move.timeMs;
    last.names.push(name);
  }
  const listed = (names: readonly string[]): string =>
    [...names.slice(0, MAXIMUM_NAMES), ...(names.length > MAXIMUM_NAMES ? ["…"] : [])].join(", ");
  return found.slice(-MAXIMUM_DEPARTURES).map(({ reason, error, timeMs, names, trace }) => ({
    timeMs,
    kind: "moved",
    actor: "scheduler",
    message: `moved ${names.length} ${names.length === 1 ? "VM" : "VMs"} to other nodes: ${listed(names)}`,
    reasons: [whyMoved({ reason, fromNodeId: nodeId, error })],
    trace: names.length === 1 ? trace : undefined,
  }));
}

function movesFrom(view: NodeHistoryView, nodeId: string): readonly { readonly move: VmMove; readonly name: string }[] {
  const moves: { move: VmMove; name: string }[] = [];
  for (const [vmId, { value }] of view.placements) {
    for (const { move } of value.history) {
      if (move?.fromNodeId === nodeId) moves.push({ move, name: view.intents.get(vmId)?.value.name ?? vmId });
    }
  }
  return moves.toSorted((left, right) => left.move.timeMs - right.move.timeMs);
}
