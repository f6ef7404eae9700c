/** The spans for times in which nothing is done for a VM. Without them, its trace has gaps that nobody can explain. Pure. */
import type { TraceContext } from "#base/trace-context.ts";
import { vmAttributes, type VmIdentity } from "./vm-attributes.ts";

/** Each text follows the word "waits" in a sentence. */
export const waitReasons = {
  scheduler: "for the scheduler",
  suitable_node: "for a suitable node",
  node: "for its node to begin",
  volume: "for a volume",
  launch_slot: "for its turn to launch",
  free_cpu: "for a free CPU",
  restart_delay: "before the next start",
} as const;

/** Every queue takes a moment. */
const SHORTEST_WAIT_MS = 10;
/** A handover through the store is measured from before its write, which has a span of its own. */
const SHORTEST_HANDOVER_MS = 100;

export interface VmWait {
  readonly vm: VmIdentity;
  readonly reason: keyof typeof waitReasons;
  readonly parent: TraceContext | undefined;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

/** Options for the span `vm.wait`. Undefined if the wait was short, or belongs to no trace. */
export function planWaitSpan({ vm, reason, parent, startTimeMs, endTimeMs }: VmWait) {
  const shortestMs = reason === "scheduler" || reason === "node" ? SHORTEST_HANDOVER_MS : SHORTEST_WAIT_MS;
  if (parent === undefined || endTimeMs - startTimeMs < shortestMs) return undefined;
  return { attributes: { ...vmAttributes(vm), "blixard.vm.wait_reason": reason }, parent, startTimeMs, endTimeMs };
}
