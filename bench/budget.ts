/** What a figure should be, and when it fails a run. README.md explains the three kinds. */

type Limit = { readonly atMost: number } | { readonly atLeast: number };

/** Time, CPU time or throughput. These depend on the machine and its load, so they never fail a run. */
type SpeedBudget = { readonly kind: "speed" } & Limit;

/** A number of things or bytes. A miss fails the run. */
interface CountBudget {
  readonly kind: "count";
  readonly atMost: number;
}

/** Memory varies with garbage collection, so it fails the run only above its ceiling. */
interface MemoryBudget {
  readonly kind: "memory";
  readonly atMost: number;
  readonly ceiling: number;
}

export type Budget = SpeedBudget | CountBudget | MemoryBudget;

export interface Verdict {
  readonly isMet: boolean;
  readonly failsRun: boolean;
}

const CEILING_OVER_BUDGET = 1.2;

export function speedBudget(limit: Limit): SpeedBudget {
  return { kind: "speed", ...limit };
}

export function countBudget(atMost: number): CountBudget {
  return { kind: "count", atMost };
}

export function memoryBudget(atMost: number, ceiling: number = atMost * CEILING_OVER_BUDGET): MemoryBudget {
  return { kind: "memory", atMost, ceiling };
}

/** An estimate that is not a number misses every budget, and is above every ceiling. */
export function judge(estimate: number, budget: Budget): Verdict {
  const isMet = "atMost" in budget ? estimate <= budget.atMost : estimate >= budget.atLeast;
  const isTolerated = budget.kind === "speed" || (budget.kind === "memory" && estimate <= budget.ceiling);
  return { isMet, failsRun: !isMet && !isTolerated };
}
