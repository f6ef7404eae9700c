/** Reads from the nodes' logs which guests have ended, and finds those that had no reason to. Pure. */
import type { Interval, NodeHistory } from "#test/cluster/support/guest-history.ts";

/** A time in which a node was lost. */
export interface Outage extends Interval {
  readonly nodeId: string;
}

export interface StartedRelease {
  readonly version: number;
  readonly kind: "good" | "bad";
  readonly startTimeMs: number;
}

interface Exit {
  readonly time: string;
  readonly "blixard.vm.name": string;
  readonly "blixard.vm.exit_cause": string;
}

/** Describes each end of a guest that neither an outage of its node, nor a release, nor the end of a job explains. */
export function findEndedGuests(
  nodes: readonly Pick<NodeHistory, "nodeId" | "log">[],
  outages: readonly Outage[],
  releases: readonly StartedRelease[],
): string[] {
  function isExplained(nodeId: string, exit: Exit): boolean {
    const { "blixard.vm.name": vm, "blixard.vm.exit_cause": cause } = exit;
    const timeMs = Date.parse(exit.time);
    if (outages.some((one) => one.nodeId === nodeId && one.startTimeMs <= timeMs && timeMs <= one.endTimeMs))
      return true;
    if (cause !== "completed" && cause !== "shutdown") return false;
    if (vm.startsWith("migrate-")) return true;
    const own = Number(/^web-v(\d+)-/.exec(vm)?.[1]);
    return releases.some(
      ({ version, kind, startTimeMs }) => startTimeMs <= timeMs && (kind === "bad" ? version === own : version > own),
    );
  }

  return nodes.flatMap(({ nodeId, log }) =>
    (log.match(/^\{.*"event_name":"blixard\.vm\.exited".*\}$/gm) ?? [])
      .map((line) => JSON.parse(line) as Exit)
      .filter((exit) => !isExplained(nodeId, exit))
      .map((exit) => `${exit.time} ${exit["blixard.vm.name"]} on ${nodeId}: ${exit["blixard.vm.exit_cause"]}`),
  );
}
