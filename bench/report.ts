/** Prints the results of benchmarks: estimates with their intervals, budgets with their verdicts, machine and load. */
import { cpus, loadavg, release } from "node:os";
import { type Budget, judge } from "./budget.ts";
import type { Interval } from "./statistics.ts";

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

/**
 * Measures the benchmarks one after another, and prints the rows of each. Several end with one table of all budgets.
 * @returns whether the run has passed
 */
export async function report(
  names: readonly string[],
  measure: (name: string) => Promise<readonly BenchmarkRow[]>,
  print: (line: string) => void,
): Promise<boolean> {
  const budgets: string[][] = [];
  const failures: string[] = [];
  for (const name of names) {
    print(`\n${name}, on ${describeMachine()}`);
    try {
      const rows = await measure(name);
      alignColumns(rows.map(cellsOf)).forEach((line) => print(line));
      for (const row of rows) {
        if (row.budget === undefined) continue;
        budgets.push([name, ...cellsOf(row)]);
        if (judge(row.interval.estimate, row.budget).failsRun) {
          failures.push(`${name}: ${row.what}: ${round(row.interval.estimate)} ${row.unit}, ${describeBudget(row)}`);
        }
      }
    } catch (error) {
      failures.push(`${name}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  print(`\nafterwards: ${describeMachine()}`);
  if (names.length > 1) ["\nall budgets", ...alignColumns(budgets)].forEach((line) => print(line));
  for (const failure of failures) print(`FAILED ${failure}`);
  return failures.length === 0;
}

function cellsOf(row: BenchmarkRow): string[] {
  const { estimate, low, high } = row.interval;
  const verdict = row.budget === undefined ? "" : judge(estimate, row.budget).isMet ? "met" : "missed";
  const figures = `${round(estimate)} [${round(low)}, ${round(high)}] ${row.unit}`;
  return [verdict, row.what, figures, describeBudget(row), `(n=${row.observations})`];
}

function describeBudget({ budget }: BenchmarkRow): string {
  if (budget === undefined) return "";
  const limit = "atMost" in budget ? `≤ ${budget.atMost}` : `≥ ${budget.atLeast}`;
  return budget.kind === "memory" ? `budget ${limit}, ceiling ${Number(round(budget.ceiling))}` : `budget ${limit}`;
}

export function alignColumns(table: readonly (readonly string[])[]): string[] {
  const widthOf = (column: number): number => Math.max(...table.map((cells) => cells[column]?.length ?? 0));
  return table.map((cells) =>
    cells
      .map((cell, column) => cell.padEnd(widthOf(column)))
      .join("  ")
      .trimEnd(),
  );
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
