/** Converts events of a node to timeline entries. Pure. */
import type { NodeLifeEventKind } from "#model/cluster/node-history.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { actorOf, fromHistory, type TimelineEntry } from "./timeline.ts";

const lifeMessages: Readonly<Record<NodeLifeEventKind, string>> = {
  joined: "joined the cluster",
  restarted: "started its daemon again",
  lost: "stopped answering",
  returned: "answered again",
  became_server: "became a server of the cluster's store",
  became_agent: "is no longer a server of the cluster's store",
};

const policyVerbs = { cordon: "cordoned", uncordon: "uncordoned", drain: "drained", remove: "removed" };

/** Within each kind, the oldest entry comes first. */
export function nodeEntries(
  view: Pick<StoreView, "nodeHistories" | "policy">,
  nodeId: string,
): readonly TimelineEntry[] {
  const lived = view.nodeHistories.get(nodeId)?.value.events ?? [];
  const decided = view.policy(nodeId)?.events ?? [];
  const ofLife = lived.map(({ kind, timeMs }) => ({
    timeMs,
    kind,
    actor: "leader",
    message: `${nodeId} ${lifeMessages[kind]}`,
    reasons: [],
    trace: undefined,
  }));
  const ofUsers = decided.map(({ change, timeMs, caller, trace }) => ({
    timeMs,
    kind: change,
    actor: actorOf(caller),
    message: `${policyVerbs[change]} ${nodeId}`,
    reasons: [],
    trace,
  }));
  return [...fromHistory(ofLife), ...fromHistory(ofUsers)];
}
