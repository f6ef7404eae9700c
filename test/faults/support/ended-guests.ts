/** Reads from the nodes' logs which guests have ended, and finds those that had no reason to. Pure. */
import type { Interval, NodeHistory } from "#test/cluster/support/guest-history.ts";

/** A time in which a fault may have ended guests of a node. */
export interface Outage extends Interval {
  readonly nodeId: string;
  /** The only VM that the fault concerns. Undefined: all of the node. */
  readonly vm?: string;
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

/** Users stop these VMs at any time. A guest that still boots does not react, and is killed. */
export const USERS_PREFIX = "vm-";

/** Describes each end of a guest that no outage of its node, no release, no user and no end of a job explains. */
export function findEndedGuests(
  nodes: readonly Pick<NodeHistory, "nodeId" | "log">[],
  outages: readonly Outage[],
  releases: readonly StartedRelease[],
): string[] {
  function isExplained({ nodeId, log }: (typeof nodes)[number], exit: Exit): boolean {
    const { "blixard.vm.name": vm, "blixard.vm.exit_cause": cause } = exit;
    const timeMs = Date.parse(exit.time);
    const present = outages.filter(({ startTimeMs, endTimeMs }) => startTimeMs <= timeMs && timeMs <= endTimeMs);
    if (present.some((one) => one.nodeId === nodeId && (one.vm ?? vm) === vm)) return true;
    if (vm.startsWith(USERS_PREFIX)) return cause === "shutdown" || cause === "killed";
    if (cause !== "completed" && cause !== "shutdown") return false;
    if (vm.startsWith("migrate-")) return true;
    // A group drops the replacement of a member that returns first.
    const firstLine = log.split("\n").find((line) => line.includes(`"blixard.vm.name":"${vm}"`)) ?? "";
    const firstTimeMs = Date.parse((JSON.parse(firstLine) as Exit).time);
    if (vm.startsWith("web-") && present.some(({ startTimeMs }) => startTimeMs < firstTimeMs && firstTimeMs < timeMs))
      return true;
    const own = Number(/^web-v(\d+)-/.exec(vm)?.[1]);
    return releases.some(
      ({ version, kind, startTimeMs }) => startTimeMs <= timeMs && (kind === "bad" ? version === own : version > own),
    );
  }

  return nodes.flatMap(({ nodeId, log }) =>
    (log.match(/^\{.*"event_name":"blixard\.vm\.exited".*\}$/gm) ?? [])
      .map((line) => JSON.parse(line) as Exit)
      .filter((exit) => !isExplained({ nodeId, log }, exit))
      .map((exit) => `${exit.time} ${exit["blixard.vm.name"]} on ${nodeId}: ${exit["blixard.vm.exit_cause"]}`),
  );
}
