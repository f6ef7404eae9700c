/** Records when nodes are lost, return, restart, or change their role in the consensus. */
import type { Clock } from "#base/clock.ts";
import { observeNode } from "#model/cluster/node-history.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import { nothingDone, outcomeOfBatch, type Reconciler } from "../loop/reconciler.ts";

export function createNodeHistoryReconciler(nodes: NodeRepository, clock: Clock): Reconciler {
  return {
    name: "node_history",
    async reconcile({ term, view, nodesChanged }) {
      if (!nodesChanged) return nothingDone;
      const { nodeHistories, serverParts } = view();
      const writes = view()
        .nodes()
        .flatMap((node) => {
          const previous = nodeHistories.get(node.id);
          // After a restart, a server registers as an agent until its member serves.
          const hasMember = serverParts.get(node.id)?.value.invitation !== undefined;
          const server = node.server || (hasMember && previous?.value.server === true);
          const next = observeNode(previous?.value, { ...node, server, alive: isAnswering(node) }, clock.now());
          return next === previous?.value ? [] : [{ previous, next }];
        });
      return outcomeOfBatch("recorded", await nodes.recordHistories(term, writes));
    },
  };
}
