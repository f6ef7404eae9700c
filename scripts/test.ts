/** `npm test`. CONTRIBUTING.md describes the three commands, and `test/suites.ts` says what each of them runs. */
import { parseArgs } from "node:util";
import type { Job, Outcome } from "./test/job.ts";
import { planSecondRun } from "./test/judge.ts";
import { listJobs, selectJobs } from "./test/list-jobs.ts";
import { readRecord } from "./test/record.ts";
import { explain, printSummary, sum } from "./test/report.ts";
import { listFiles, repositoryDir } from "./test/repository.ts";
import { runJobs, untilInterrupted } from "./test/run-jobs.ts";

const HELP = `Usage: npm test -- [NAME…] [--second-run]

Without a name, it runs the checks, unit tests, integration tests, simulations, and a few tests with real guests.

  NAME          A test file, a folder, or FILE@VARIANT. It installs what these tests need.
                "checks" selects types, lint, format, dead code, generated code and the rules of the repository.
                "ci" selects what CI runs in addition to \`npm test\`.
  --second-run  Repeat up to three failed files with real guests, and report those that pass then as UNSTABLE.

BLIXARD_TEST_SEED repeats a run. BLIXARD_TEST_WAIVE=root,browser skips the tests that need these.`;

process.chdir(repositoryDir);
process.exitCode = await main().catch((error: unknown) => {
  console.error(`npm test: ${explain(error)}`);
  return 2;
});

async function main(): Promise<number> {
  const { values: options, positionals: names } = parseArgs({
    allowPositionals: true,
    options: { "second-run": { type: "boolean" }, help: { type: "boolean" } },
  });
  if (options.help === true) {
    console.log(HELP);
    return 0;
  }
  const jobs = selectJobs(listJobs(listFiles()), names.length > 0 ? names : ["quick"], false);
  const signal = untilInterrupted();
  let outcomes = await runJobs(longestFirst(jobs), signal);
  if (options["second-run"] === true && !signal.aborted) outcomes = await repeatFailures(outcomes, signal);
  printSummary(outcomes, performance.now());
  return signal.aborted || outcomes.some(({ result }) => result === "failed") ? 1 : 0;
}

/** By the durations in the gate's record, so that no processor is idle at the end. New files may be long. */
function longestFirst(jobs: readonly Job[]): Job[] {
  const record = readRecord();
  const processes = [...Map.groupBy(jobs, (job) => job.sharedProcess ?? job).values()];
  const durationOf = (shared: readonly Job[]): number =>
    sum(shared, ({ name, limitMs }) => record[name]?.durationMs ?? limitMs);
  return processes.toSorted((a, b) => durationOf(b) - durationOf(a)).flat();
}

async function repeatFailures(outcomes: readonly Outcome[], signal: AbortSignal): Promise<Outcome[]> {
  const again = planSecondRun(outcomes).map((job) => ({ ...job, slots: Infinity }));
  if (again.length > 0) console.log(`\nA second run, one at a time: ${again.map(({ name }) => name).join(" ")}`);
  const second = await runJobs(again, signal);
  for (const { job, result } of second) {
    if (result === "passed") console.log(`UNSTABLE ${job.name} failed at first. Fix the cause.`);
  }
  return outcomes.map((first) => second.find(({ job }) => job.name === first.job.name) ?? first);
}
