/** What the runner prints. */
import { basename, join } from "node:path";
import type { Outcome } from "./job.ts";
import { logPathOf } from "./run-process.ts";

const MARKS: Readonly<Record<Outcome["result"], string>> = { passed: "✔", failed: "✖", waived: "–" };
/** Of the beginning and of the end of each error. */
const SUMMARY_LINES = 10;
/** `npm run long` finds the summary by these words. */
export const SUMMARY_START = "The run took";

export interface RunFacts {
  /** The commit, and whether the checkout differs from it. */
  readonly code: string;
  readonly seed: number;
  readonly durationMs: number;
  readonly jobCount: number;
  readonly logsDir: string;
  /** With the names of jobs after it, it runs them on the same code with the same seed. */
  readonly repeatCommand: string;
}

/** Prints one line for a process, and what has failed in it. */
export function printOutcomes(outcomes: readonly Outcome[], progress: string): void {
  const [first] = outcomes;
  if (first === undefined) return;
  const unusual = outcomes.filter(({ result }) => result !== "passed");
  const { result } = unusual.find((outcome) => outcome.result === "failed") ?? unusual[0] ?? first;
  const name = outcomes.length === 1 ? first.job.name : `${first.job.sharedProcess}: ${outcomes.length} files`;
  const testCount = sum(outcomes, ({ tests }) => tests.passed + tests.failed);
  const duration = formatDuration(sum(outcomes, ({ durationMs }) => durationMs));
  console.log(`${MARKS[result]} ${name} (${testCount > 0 ? `${testCount} tests, ` : ""}${duration}) [${progress}]`);
  for (const detail of detailsOf(unusual)) console.log(detail);
}

/** Indented. A fault of a shared process is a detail of each of its files, but is listed once. */
function detailsOf(outcomes: readonly Outcome[]): string[] {
  return [...new Set(outcomes.flatMap(({ details }) => details))].map((detail) => detail.replaceAll(/^/gm, "    "));
}

function keepEnds(text: string): string {
  const lines = text.split("\n");
  if (lines.length <= 2 * SUMMARY_LINES) return text;
  return [...lines.slice(0, SUMMARY_LINES), "    …", ...lines.slice(-SUMMARY_LINES)].join("\n");
}

/**
 * Repeats what did not pass and why, because CI may keep only the end of the output. Then it counts the tests. A job
 * without tests of its own counts as one.
 */
export function printSummary(outcomes: readonly Outcome[], run: RunFacts): void {
  console.log(`\n${SUMMARY_START} ${formatDuration(run.durationMs)}, on ${run.code} with seed ${run.seed}.`);
  const missing = run.jobCount - outcomes.length;
  if (missing > 0) console.log(`It was stopped before ${missing} of its ${run.jobCount} jobs had ended.`);
  for (const { job, result, details } of outcomes) {
    if (result === "waived") console.log(`– ${job.name} (${details.join("; ")})`);
  }
  const failures = outcomes.filter(({ result }) => result === "failed");
  for (const [logPath, failed] of Map.groupBy(failures, ({ job }) => logPathOf(job))) {
    const names = failed.length > 3 ? `${failed.length} files` : failed.map(({ job }) => job.name).join(", ");
    console.log(`✖ ${names} failed. The output is in ${join(run.logsDir, basename(logPath))}.`);
    for (const detail of detailsOf(failed)) console.log(keepEnds(detail));
    console.log(`  To repeat it: ${run.repeatCommand} ${failed.map(({ job }) => job.name).join(" ")}`);
  }
  const count = (kind: Outcome["result"]): number =>
    sum(outcomes, ({ tests, result }) => Math.max(tests[kind], result === kind ? 1 : 0));
  console.log(`${count("passed")} passed, ${count("failed")} failed, ${count("waived")} skipped`);
}

export function formatDuration(durationMs: number): string {
  return durationMs < 120_000 ? `${(durationMs / 1000).toFixed(1)} s` : `${(durationMs / 60_000).toFixed(1)} min`;
}

export function sum<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((total, item) => total + valueOf(item), 0);
}

/** Includes the causes. */
export function explain(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause === undefined ? error.message : `${error.message}: ${explain(error.cause)}`;
}
