/** `npm run long`: starts the long tests in the background, on a checkout of their own, and reports on them. */
import { randomInt } from "node:crypto";
import { Command, InvalidArgumentError, Option } from "commander";
import { planRun, type RunRequest } from "./long/plan-run.ts";
import { followRun, isRunning, listRuns, printStatus, type Run, startRun, stopRun } from "./long/runs.ts";
import { SETS } from "./test/job.ts";
import { listJobs, selectJobs } from "./test/list-jobs.ts";
import { explain } from "./test/report.ts";
import { listFiles, listUncommitted, readCommit, repositoryDir } from "./test/repository.ts";

interface Options extends Omit<RunRequest, "names" | "seed"> {
  readonly seed?: number;
  readonly wait?: boolean;
  readonly status?: boolean;
  readonly stop?: boolean;
}

/** Tests count upwards from the seed, and the simulator takes seeds below 2³¹. */
const SEED_LIMIT = 2 ** 30;
const STARTING = ["set", "all", "commit", "seed"];

const command = new Command("npm run long --")
  .description(
    "Runs the long tests of a commit in the background, with a new seed and one of five sets. It takes up to two hours, " +
      "and installs what the tests need. It needs root, Debian, and micromamba on the PATH for programs that Debian lacks.",
  )
  .argument("[names...]", "Run only these files, folders or sets, as `npm test` selects them")
  .addOption(new Option("--set <name>", "Add this set (default: the next in turn)").choices(SETS).conflicts("all"))
  .option("--all", "Add all five sets, as a release needs")
  .option("--commit <name>", "Test this commit", "HEAD")
  .option("--seed <number>", "Use this seed (default: a random one)", parseSeed)
  .option("--wait", "Print the output until the run ends. Ctrl-C leaves it running")
  .addOption(
    new Option("--status", "Show the last run. The exit code is 0 if it passed, and 3 while it runs").conflicts(
      STARTING,
    ),
  )
  .addOption(new Option("--stop", "End the run, and all that it has started").conflicts([...STARTING, "status"]))
  .parse();

process.exitCode = await main(command.args, command.opts<Options>()).catch((error: unknown) => {
  console.error(`npm run long: ${explain(error)}`);
  return 2;
});

function parseSeed(text: string): number {
  if (/^\d+$/.test(text) && Number(text) < SEED_LIMIT) return Number(text);
  throw new InvalidArgumentError(`Use a whole number from 0 to ${SEED_LIMIT - 1}.`);
}

async function main(names: readonly string[], options: Options): Promise<number> {
  const runs = listRuns(repositoryDir);
  const run = options.status === true || options.stop === true ? runs.at(-1) : start(names, options, runs);
  if (run === undefined) throw new Error("no run has started in this checkout. Start one with `npm run long`.");
  if (options.stop === true) {
    await stopRun(run);
    printStatus(run);
    return 0;
  }
  if (options.wait === true) return followRun(run);
  return options.status === true ? printStatus(run) : 0;
}

function start(names: readonly string[], options: Options, runs: readonly Run[]): Run {
  if (runs.some(isRunning)) {
    throw new Error(
      "a run is in progress, and two would starve each other. See it with --status, or end it with --stop.",
    );
  }
  const seed = options.seed ?? randomInt(SEED_LIMIT);
  const plan = planRun({ ...options, names, seed, commit: resolveCommit(options.commit) }, runs);
  // A mistyped name would otherwise show only after the setup. Another commit may have other files.
  if (plan.commit === readCommit()) selectJobs(listJobs(listFiles()), plan.names);
  const run = startRun(repositoryDir, plan);
  console.log(`The run of ${plan.names.join(", ")} has started, on commit ${plan.commit} with seed ${seed}.`);
  if (listUncommitted().length > 0) console.log("It does not test your uncommitted changes.");
  console.log(`\`npm run long -- --status\` shows its progress. Its output goes to ${run.directory}.`);
  return run;
}

function resolveCommit(name: string): string {
  try {
    return readCommit(name);
  } catch {
    throw new Error(`this checkout has no commit "${name}". Fetch it, or choose one from \`git log\`.`);
  }
}
