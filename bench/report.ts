/** Prints the result of a benchmark: interval, budget, machine and load. */
import { cpus, loadavg, release } from "node:os";
import { isBeyond, type Budget, type Interval } from "./statistics.ts";

/** Shared machines are noisy, so a budget only fails if it is missed by more than a fifth. */
const MARGIN = 0.2;

export interface BenchmarkRow {
  readonly what: string;
  readonly unit: string;
  readonly interval: Interval;
  /** Undefined: this row has no budget. */
  readonly budget: Budget | undefined;
  readonly observations: number;
}

/** The row of a single observation. */
export function once(what: string, unit: string, value: number, budget?: Budget): BenchmarkRow {
  return { what, unit, interval: { estimate: value, low: value, high: value }, budget, observations: 1 };
}

/** Prints the rows. Returns true unless a budget was clearly exceeded. */
export function report(rows: readonly BenchmarkRow[], print: (line: string) => void): boolean {
  for (const row of rows) {
    const { estimate, low, high } = row.interval;
    const verdict = verdictOf(row);
    const figures = `${round(estimate)} [${round(low)}, ${round(high)}] ${row.unit}`;
    print(
      `${verdict.padEnd(7)}${row.what.padEnd(64)}${figures.padEnd(34)}${describeBudget(row)}(n=${row.observations})`,
    );
  }
  return rows.every((row) => verdictOf(row) !== "MISSED");
}

function verdictOf({ interval, budget }: BenchmarkRow): "" | "ok" | "near" | "MISSED" {
  if (budget === undefined) return "";
  if (isBeyond(interval, budget, MARGIN)) return "MISSED";
  return isBeyond(interval, budget) ? "near" : "ok";
}

function describeBudget({ budget, unit }: BenchmarkRow): string {
  if (budget === undefined) return "";
  return `budget ${"atMost" in budget ? `≤ ${budget.atMost}` : `≥ ${budget.atLeast}`} ${unit}  `;
}

export function describeMachine(): string {
  const processors = cpus();
  const load = loadavg().map((value) => value.toFixed(2));
  return `${processors.length} × ${processors[0]?.model.trim() ?? "unknown CPU"}, Linux ${release()}, Node ${process.version}, load ${load.join(" ")}`;
}

function round(value: number): string {
  const digits = Math.abs(value) >= 100 ? 0 : Math.abs(value) >= 10 ? 1 : 3;
  return value.toFixed(digits);
}
