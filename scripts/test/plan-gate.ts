/** Decides which jobs the gate still has to run, and in which order. Pure. */
import type { Job } from "./job.ts";
import type { Entry, GateRecord } from "./record.ts";
import type { IsSourceOf } from "./sources.ts";

/** The most urgent first. */
export const GAP_KINDS = ["failed", "never ran", "waived", "outdated"] as const;

export interface Gap {
  readonly job: Job;
  readonly kind: (typeof GAP_KINDS)[number];
  /** For people. Empty if the kind says everything. */
  readonly reason: string;
  /** How many sources under the job have changed since its last run. */
  readonly changeCount: number;
}

export interface GateSnapshot {
  readonly jobs: readonly Job[];
  readonly record: GateRecord;
  /** Files that have changed since each recorded commit. A commit that the checkout lacks has no entry. */
  readonly changesSince: ReadonlyMap<string, readonly string[] | undefined>;
  readonly isSourceOf: IsSourceOf;
}

/** Jobs that have not passed with their present sources, the most urgent first. */
export function planGate(snapshot: GateSnapshot): Gap[] {
  return snapshot.jobs
    .flatMap((job) => findGap(job, snapshot.record[job.name], snapshot) ?? [])
    .toSorted((a, b) => GAP_KINDS.indexOf(a.kind) - GAP_KINDS.indexOf(b.kind) || b.changeCount - a.changeCount);
}

/**
 * Moves the jobs that use the KVM hosts to the end. The hosts run until the gate ends, and an idle emulated host takes a
 * quarter of a processor from every later test and benchmark.
 * @param all the jobs in the order of the suites, which these jobs keep, because a host cannot leave its cluster
 */
export function planRunOrder(wanted: readonly Job[], all: readonly Job[]): Job[] {
  const rankOf = (job: Job): number => (job.needs.includes("kvm-hosts") ? all.indexOf(job) : -1);
  return wanted.toSorted((a, b) => rankOf(a) - rankOf(b));
}

function findGap(job: Job, entry: Entry | undefined, { changesSince, isSourceOf }: GateSnapshot): Gap | undefined {
  if (entry === undefined) return { job, kind: "never ran", reason: "", changeCount: 0 };
  if (entry.result !== "passed") return { job, kind: entry.result, reason: `at ${entry.commit}`, changeCount: 0 };
  const changes = changesSince.get(entry.commit)?.filter((file) => isSourceOf(job, file));
  if (changes === undefined) {
    const reason = `it ran at ${entry.commit}, which this checkout does not have`;
    return { job, kind: "outdated", reason, changeCount: Number.MAX_SAFE_INTEGER };
  }
  if (changes.length === 0) return undefined;
  const others = changes.length > 1 ? ` and ${changes.length - 1} more` : "";
  const reason = `${changes[0]}${others} changed since ${entry.commit}`;
  return { job, kind: "outdated", reason, changeCount: changes.length };
}
