/** Stored history of a node. Pure. */
import type { TraceContext } from "#base/trace-context.ts";

export const nodePolicyChanges = ["cordon", "uncordon", "drain", "remove"] as const;
export type NodePolicyChange = (typeof nodePolicyChanges)[number];

/** An action of an operator. */
export interface NodePolicyEvent {
  readonly change: NodePolicyChange;
  readonly timeMs: number;
  readonly caller: string;
  readonly trace: TraceContext | undefined;
}

export const nodeLifeEventKinds = ["joined", "restarted", "lost", "returned", "became_server", "became_agent"] as const;
export type NodeLifeEventKind = (typeof nodeLifeEventKinds)[number];

export interface NodeLifeEvent {
  readonly kind: NodeLifeEventKind;
  readonly timeMs: number;
}

/** node-history/<node>: events that the leader has seen. */
export interface NodeHistory {
  readonly nodeId: string;
  /** Newest first. */
  readonly events: readonly NodeLifeEvent[];
  /** State after the newest events. */
  readonly alive: boolean;
  readonly server: boolean;
  readonly startTimeMs: number;
}

export const nodeHistoryLimits = { lifeEvents: 32, policyEvents: 16 } as const;

interface ObservedNode {
  readonly id: string;
  readonly alive: boolean;
  readonly server: boolean;
  readonly startTimeMs: number;
}

/** Adds the changes since the last event. Returns the same history if there are none. */
export function observeNode(known: NodeHistory | undefined, node: ObservedNode, nowMs: number): NodeHistory {
  const { id: nodeId, alive, server, startTimeMs } = node;
  const kinds = known === undefined ? (["joined"] as const) : changesOf(known, node);
  if (known !== undefined && kinds.length === 0) return known;
  const events = [...kinds.map((kind) => ({ kind, timeMs: nowMs })), ...(known?.events ?? [])];
  return { ...known, nodeId, alive, server, startTimeMs, events: events.slice(0, nodeHistoryLimits.lifeEvents) };
}

/** Newest first. */
function changesOf(known: NodeHistory, node: ObservedNode): readonly NodeLifeEventKind[] {
  const kinds: NodeLifeEventKind[] = [];
  if (known.server !== node.server) kinds.push(node.server ? "became_server" : "became_agent");
  if (known.alive !== node.alive) kinds.push(node.alive ? "returned" : "lost");
  if (known.startTimeMs !== node.startTimeMs) kinds.push("restarted");
  return kinds;
}

export function addPolicyEvent(events: readonly NodePolicyEvent[], event: NodePolicyEvent): readonly NodePolicyEvent[] {
  return [event, ...events].slice(0, nodeHistoryLimits.policyEvents);
}
