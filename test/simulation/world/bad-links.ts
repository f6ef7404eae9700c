/** Links that fail in other ways than by a clean cut. Random faults and scenarios both use them. */
import type { SimulatedCluster } from "./cluster.ts";
import { STORE } from "./remote-store.ts";

/** Returns the names of everything on the network that a machine talks to. */
export function peersOf({ machines }: SimulatedCluster, id: string): readonly string[] {
  return [STORE, ...machines.map((machine) => machine.id)].filter((other) => other !== id);
}

/** The link of a machine goes down and up again and again, until the result is called. It begins with the outage. */
export function flap(cluster: SimulatedCluster, id: string, nextMs: (isDown: boolean) => number): () => void {
  const { network, scheduler } = cluster;
  let heal: (() => void) | undefined;
  let timer = scheduler.after(0, function toggle(): void {
    heal?.();
    heal = heal === undefined ? network.cut([id], peersOf(cluster, id)) : undefined;
    timer = scheduler.after(nextMs(heal !== undefined), toggle);
  });
  return () => {
    timer.cancel();
    heal?.();
  };
}
