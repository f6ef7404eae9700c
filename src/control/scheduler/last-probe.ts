/**
 * Probes dead nodes once more, just before their VMs are taken over. A verdict can be seconds old when the leader acts on
 * it, because its write may have waited for an election. The link may be back by then, and the guest may run again.
 */
import { canBeProbed, mayEndVerdicts } from "#model/cluster/judge-silence.ts";
import type { Node } from "#model/cluster/node.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { PlannedMove } from "./plan-moves.ts";

export interface LastProbeOptions {
  /** Resolves with whether the node's kernel has answered within `probeTiming.lastProbeMs`. */
  readonly probeOnceMore: (node: Node) => Promise<boolean>;
}

/** Returns the IDs of the dead nodes that answer. Their judges are about to end the verdict. */
export async function findAnsweringAgain(
  { probeOnceMore }: LastProbeOptions,
  view: StoreView,
  moves: readonly PlannedMove[],
): Promise<ReadonlySet<string>> {
  if (!mayEndVerdicts(view.nodes())) return new Set();
  const dead = [...new Set(moves.map(({ fromNodeId }) => fromNodeId))]
    .flatMap((nodeId) => view.node(nodeId) ?? [])
    .filter((node) => node.verdict === "dead" && !node.removed && canBeProbed(node));
  const answers = await Promise.all(dead.map(probeOnceMore));
  return new Set(dead.filter((_, index) => answers[index]).map(({ id }) => id));
}
