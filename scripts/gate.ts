/** `npm run gate`: runs every test file and every benchmark, and keeps a record of what has passed on which commit. */
import { existsSync, readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import type { Job, Outcome } from "./test/job.ts";
import { listJobs, selectJobs } from "./test/list-jobs.ts";
import { type Gap, GAP_KINDS, planGate, planRunOrder } from "./test/plan-gate.ts";
import { readRecord, RECORD_FILE, writeRecord } from "./test/record.ts";
import { explain, formatDuration, printSummary, sum } from "./test/report.ts";
import { listChangesSince, listFiles, readCommit, repositoryDir } from "./test/repository.ts";
import { runJobs, untilInterrupted } from "./test/run-jobs.ts";
import { createSources, type IsSourceOf } from "./test/sources.ts";

const HELP = `Usage: npm run gate -- [NAME…] [--status] [--again]

Runs what has not passed with its present sources, the most urgent first, and installs what that needs. All of it takes
hours. Each result goes to ${RECORD_FILE} at once: stop the gate with Ctrl-C, and start it again to continue.

  NAME      Only these: a test file, a folder, FILE@VARIANT, @VARIANT, "bench", "checks", or a level: "quick", "ci", "gate".
  --status  Only list what has not passed. The exit code is 1 unless the record is complete.
  --again   Also run what has passed.

It needs root, Debian, and micromamba on the PATH for programs that Debian lacks.`;

process.chdir(repositoryDir);
process.exitCode = await main().catch((error: unknown) => {
  console.error(`npm run gate: ${explain(error)}`);
  return 2;
});

async function main(): Promise<number> {
  const { values: options, positionals: names } = parseArgs({
    allowPositionals: true,
    options: { status: { type: "boolean" }, again: { type: "boolean" }, help: { type: "boolean" } },
  });
  if (options.help === true) {
    console.log(HELP);
    return 0;
  }
  const all = listJobs(listFiles());
  const jobs = names.length > 0 ? selectJobs(all, names, true) : all;
  const isSourceOf = createSources((file) => (existsSync(file) ? readFileSync(file, "utf8") : undefined));
  const gaps = findGaps(jobs, isSourceOf);
  if (options.status === true) return printStatus(jobs, gaps);

  const wanted = planRunOrder(options.again === true ? jobs : gaps.map(({ job }) => job), all);
  const commit = readCommit();
  const uncommitted = listChangesSince(commit)?.find((file) => wanted.some((job) => isSourceOf(job, file)));
  if (uncommitted !== undefined) {
    throw new Error(`${uncommitted} is not committed. Commit it, or use \`npm test -- FILE\`, which records nothing.`);
  }
  const outcomes = await runJobs(wanted, untilInterrupted(), (ended) => addToRecord(ended, commit, all, isSourceOf));
  printSummary(outcomes, performance.now());
  console.log();
  return printStatus(jobs, findGaps(jobs, isSourceOf));
}

function findGaps(jobs: readonly Job[], isSourceOf: IsSourceOf): Gap[] {
  const record = readRecord();
  const commits = new Set(Object.values(record).map(({ commit }) => commit));
  const changesSince = new Map([...commits].map((commit) => [commit, listChangesSince(commit)]));
  return planGate({ jobs, record, changesSince, isSourceOf });
}

/** Also removes the entries of jobs that no longer exist. */
function addToRecord(outcomes: readonly Outcome[], commit: string, all: readonly Job[], isSourceOf: IsSourceOf): void {
  const names = new Set(all.map(({ name }) => name));
  const record = Object.fromEntries(Object.entries(readRecord()).filter(([name]) => names.has(name)));
  const changes = listChangesSince(commit) ?? [];
  for (const { job, result, durationMs } of outcomes) {
    const changed = changes.find((file) => isSourceOf(job, file));
    if (changed === undefined) record[job.name] = { result, durationMs: Math.round(durationMs), commit };
    else console.log(`    The result of ${job.name} is not recorded, because ${changed} has changed during the run.`);
  }
  writeRecord(record);
}

function printStatus(jobs: readonly Job[], gaps: readonly Gap[]): number {
  const counts = GAP_KINDS.map((kind) => `${gaps.filter((gap) => gap.kind === kind).length} ${kind}`);
  console.log(`${jobs.length - gaps.length} of ${jobs.length} are proved; ${counts.join(", ")}.`);
  if (gaps.length === 0) return 0;
  const record = readRecord();
  const knownMs = sum(gaps, ({ job }) => record[job.name]?.durationMs ?? 0);
  if (knownMs > 0) console.log(`Their last runs took ${formatDuration(knownMs)} together.`);
  for (const { job, kind, reason } of gaps) console.log(`${kind.padEnd(10)} ${job.name}${reason && `  (${reason})`}`);
  return 1;
}
