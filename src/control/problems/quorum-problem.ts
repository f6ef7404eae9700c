/** The leader cannot store these problems, so each server finds them by itself. Pure. */
import type { Problem } from "#gen/api/blixard/v1/problem_pb.ts";
import { nodeIdsWithMember } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { THE_CLUSTER } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";
import { toProblem } from "./to-problem.ts";

/** An election of the store's leader takes less time. */
export const QUORUM_GRACE_MS = 10_000;

const ofCluster = { project: OF_CLUSTER, subject: THE_CLUSTER, severity: "failure", path: "/cluster" } as const;

/**
 * A server cannot tell whether the others are down or it is cut off from them, so the text says what it knows.
 * @param outdatedSinceMs of its cache, with `QUORUM_GRACE_MS`
 */
export function quorumProblem(view: StoreView, nodeId: string, outdatedSinceMs?: number): Problem | undefined {
  if (outdatedSinceMs === undefined) return undefined;
  const others = nodeIdsWithMember(view)
    .filter((id) => id !== nodeId)
    .toSorted();
  const cause =
    others.length === 0
      ? `The store does not answer the server ${nodeId}.`
      : `The server ${nodeId} cannot reach a majority of the servers. The others are ${others.join(", ")}.`;
  return toProblem({
    ...ofCluster,
    kind: "no_quorum",
    title: "The cluster has lost its quorum",
    reason: `${cause} Until that ends, changes fail, no VM moves, and no other problem is noticed.`,
    response: "Guests keep running while their machines are up and reach each other.",
    advice:
      others.length === 0
        ? "Check etcd and its disk. `blixard cluster status` shows its error."
        : "Start the missing servers, or repair the network between them. `blixard cluster members` shows which answer. Only if they are lost for good, see `blixard cluster recover`.",
    sinceMs: outdatedSinceMs,
  });
}

/** Returns why nobody keeps the list up to date although the store works. */
export function leaderProblem(view: StoreView): Problem | undefined {
  if (view.leader(CONTROL_ROLE) !== undefined) return undefined;
  return toProblem({
    ...ofCluster,
    kind: "no_leader",
    title: "The cluster has no leader",
    reason: "Until a server is elected, no VM is placed or moved, and no other problem is noticed.",
    response: "The servers elect one, which usually takes a few seconds.",
    advice: "If it lasts, `blixard cluster status` shows the state of the store.",
  });
}

/** A store with an alarm takes no writes. @param alarms for example "n1: NOSPACE" */
export function alarmProblem(alarms: readonly string[]): Problem | undefined {
  if (alarms.length === 0) return undefined;
  return toProblem({
    ...ofCluster,
    kind: "store_alarm",
    title: "The store cannot be written",
    reason: `The servers report: ${alarms.join("; ")}. Until that ends, changes fail, and no other problem is noticed.`,
    response: "Guests keep running.",
    advice: "Free space on the disks of those servers. `blixard cluster members` shows the size of the store.",
  });
}
