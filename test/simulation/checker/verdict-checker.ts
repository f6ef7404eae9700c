/** No healthy node is declared dead: its machine must have been off, or cut off from a server, just before. */
import type { SimulatedCluster } from "../world/cluster.ts";

/** The judge's write can be slow, or wait for a short outage of the store. */
const LONGEST_DELAY_MS = 12_000;

export function checkVerdicts(cluster: SimulatedCluster): void {
  const { history, machines, network, scheduler } = cluster;
  const serverIds = machines.flatMap(({ id, isServer }) => (isServer ? [id] : []));
  const deadIds = new Set<string>();
  cluster.observers.add({
    onStoreChanged() {
      for (const { id, verdict } of cluster.view().nodes()) {
        if (verdict !== "dead") deadIds.delete(id);
        if (verdict !== "dead" || deadIds.has(id)) continue;
        deadIds.add(id);
        history.record("detail", `${id} is declared dead`);
        const sinceMs = scheduler.nowMs - LONGEST_DELAY_MS;
        if (!serverIds.some((serverId) => network.wasCutSince(id, serverId, sinceMs)))
          history.violate(`${id} is declared dead, although its machine was on and all servers could reach it`);
      }
    },
  });
}
