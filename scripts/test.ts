/** `npm test`. CONTRIBUTING.md describes the three commands, and `test/suites.ts` says what each of them runs. */
import { mkdirSync, realpathSync } from "node:fs";
import { parseArgs } from "node:util";
import { testSeed } from "#test/support/seeded-random.ts";
import { readDurations, saveDurations } from "./test/durations.ts";
import { SETS } from "./test/job.ts";
import { listJobs, selectJobs } from "./test/list-jobs.ts";
import { planOrder } from "./test/plan-order.ts";
import { explain, printSummary } from "./test/report.ts";
import { listFiles, listUncommitted, readCommit, repositoryDir } from "./test/repository.ts";
import { runJobs, untilInterrupted } from "./test/run-jobs.ts";
import { LOG_FOLDER } from "./test/run-process.ts";

const HELP = `Usage: npm test -- [NAME…]

Without a name, it runs the checks, unit tests, simulations, the quick integration tests, and the README's tour with a
real guest.

  NAME                      A test file, a folder, FILE@VARIANT or @VARIANT. It installs what these tests need.
                            "checks" selects types, lint, format, dead code, generated code and the repository's rules.
                            "ci" selects what CI runs in addition to \`npm test\`.
                            "long" and the names of the sets select what \`npm run long\` runs in the background:
                            ${SETS.join(", ")}.
  --repeat-command COMMAND  The command that the summary recommends for a failed job. \`npm run long\` sets it.

BLIXARD_TEST_SEED repeats a run. BLIXARD_TEST_WAIVE=root,browser skips the tests that need these.`;

process.chdir(repositoryDir);
process.exitCode = await main().catch((error: unknown) => {
  console.error(`npm test: ${explain(error)}`);
  return 2;
});

async function main(): Promise<number> {
  const { values: options, positionals: names } = parseArgs({
    allowPositionals: true,
    options: { "repeat-command": { type: "string" }, help: { type: "boolean" } },
  });
  if (options.help === true) {
    console.log(HELP);
    return 0;
  }
  const jobs = selectJobs(listJobs(listFiles()), names.length > 0 ? names : ["quick"]);
  const code = `commit ${readCommit()}${listUncommitted().length > 0 ? " and uncommitted changes" : ""}`;
  const seed = testSeed();
  // A commit during the run would otherwise change the seed of the later jobs.
  process.env["BLIXARD_TEST_SEED"] = String(seed);
  mkdirSync(LOG_FOLDER, { recursive: true });

  const signal = untilInterrupted();
  const outcomes = await runJobs(planOrder(jobs, readDurations()), signal);
  printSummary(outcomes, {
    code,
    seed,
    durationMs: performance.now(),
    jobCount: jobs.length,
    logsDir: realpathSync(LOG_FOLDER),
    repeatCommand: options["repeat-command"] ?? `BLIXARD_TEST_SEED=${seed} npm test --`,
  });
  saveDurations(outcomes);
  return signal.aborted || outcomes.some(({ result }) => result === "failed") ? 1 : 0;
}
