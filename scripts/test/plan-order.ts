/** Decides in which order jobs start. Pure. */
import type { Durations } from "./durations.ts";
import type { Job } from "./job.ts";
import { sum } from "./report.ts";

/**
 * Jobs that run alone come first, so the machine never empties for one of them. The others follow with the longest first,
 * so that no processor is idle at the end. A job that has not run on this machine may take until its limit.
 *
 * Jobs on the KVM hosts come last, because an idle emulated host takes a quarter of a processor until the run ends.
 * @param jobs in the order of the suites. Jobs on the KVM hosts keep it, because a host cannot leave its cluster
 */
export function planOrder(jobs: readonly Job[], durations: Durations): Job[] {
  const { alone = [], together = [], onHosts = [] } = Object.groupBy(jobs, phaseOf);
  const processes = [...Map.groupBy(together, (job) => job.sharedProcess ?? job).values()];
  const durationOf = (shared: readonly Job[]): number => sum(shared, ({ name, limitMs }) => durations[name] ?? limitMs);
  return [...alone, ...processes.toSorted((a, b) => durationOf(b) - durationOf(a)).flat(), ...onHosts];
}

function phaseOf({ needs, slots }: Job): "alone" | "together" | "onHosts" {
  if (needs.includes("kvm-hosts")) return "onHosts";
  return slots === Infinity ? "alone" : "together";
}
