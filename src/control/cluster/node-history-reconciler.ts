/** Records when nodes are lost, return, restart, or change their role in the consensus. */
import type { Clock } from "#base/clock.ts";
import { observeNode } from "#model/cluster/node-history.ts";
import type { NodeHistoryRepository } from "#store/repositories/node-history-repository.ts";
import { nothingDone, outcomeOfBatch, type Reconciler } from "../loop/reconciler.ts";

export interface NodeHistoryReconcilerOptions {
  readonly histories: NodeHistoryRepository;
  readonly clock: Clock;
}

export function createNodeHistoryReconciler({ histories, clock }: NodeHistoryReconcilerOptions): Reconciler {
  return {
    name: "node_history",
    async reconcile({ term, view, nodesChanged }) {
      if (!nodesChanged) return nothingDone;
      const { nodeHistories } = view();
      const writes = view()
        .nodes()
        .flatMap((node) => {
          const previous = nodeHistories.get(node.id);
          const next = observeNode(previous?.value, node, clock.now());
          return next === previous?.value ? [] : [{ previous, next }];
        });
      return outcomeOfBatch("recorded", await histories.apply(term, writes));
    },
  };
}
