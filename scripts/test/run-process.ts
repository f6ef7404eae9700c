/** Runs one job, or several that share a process, and ends whatever they leave running. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { COMPILER_GUARD } from "#process/node-flags.ts";
import { ENGINE_FLAGS } from "#test/support/engine-flags.ts";
import { testSeed } from "#test/support/seeded-random.ts";
import { isolate } from "./isolation.ts";
import type { Job } from "./job.ts";
import type { ProcessEnd } from "./judge.ts";
import { createMark, endMarkedProcesses } from "./marked-processes.ts";
import type { Provision } from "./needs/need.ts";
import { repositoryDir } from "./repository.ts";
import type { TimedLine } from "./test-lines.ts";

export const LOG_FOLDER = ".cache/test-logs";
const SURVIVOR_GRACE_MS = 15_000;

/** Has the whole output of the job's last run, also while it runs. */
export function logPathOf(job: Job): string {
  return join(LOG_FOLDER, `${(job.sharedProcess ?? job.name).replaceAll(/[/:]/g, "-")}.log`);
}

/** An abort of `signal` ends the process and all that it has started. */
export async function runProcess(
  jobs: readonly [Job, ...Job[]],
  provisions: readonly Provision[],
  signal: AbortSignal,
): Promise<ProcessEnd> {
  const [job] = jobs;
  const logPath = join(repositoryDir, logPathOf(job));
  const resultsPath = `${logPath}.jsonl`;
  mkdirSync(join(repositoryDir, LOG_FOLDER), { recursive: true });
  writeFileSync(resultsPath, "");
  const { mark, prefix: marking } = createMark();
  const [program = "", ...args] = [
    ...marking,
    ...isolate(job, LOG_FOLDER),
    ...provisions.flatMap(({ prefix = [] }) => prefix),
    ...commandOf(jobs, resultsPath),
  ];
  const startMs = performance.now();
  const limit = AbortSignal.timeout(job.limitMs);
  const log = openSync(logPath, "w");
  const child = spawn(program, args, {
    cwd: repositoryDir,
    env: environmentOf(job, provisions),
    stdio: ["ignore", log, log],
  });
  closeSync(log);
  const stop = AbortSignal.any([signal, limit]);
  stop.addEventListener("abort", () => child.kill("SIGKILL"));
  await once(child, "exit");
  const durationMs = performance.now() - startMs;
  const hasTimedOut = limit.aborted;
  const isKept = !stop.aborted && provisions.some(({ keepsProcesses }) => keepsProcesses === true);
  const survivors = isKept ? [] : await endMarkedProcesses(mark, stop.aborted ? 0 : SURVIVOR_GRACE_MS);
  // The last line is empty, or incomplete after a kill.
  const lines = readFileSync(resultsPath, "utf8").split("\n").slice(0, -1);
  rmSync(resultsPath);
  return {
    exit: child.exitCode ?? child.signalCode ?? "no code",
    hasTimedOut,
    durationMs,
    lines: lines.map((line) => JSON.parse(line) as TimedLine),
    output: readFileSync(logPath, "utf8"),
    survivors,
  };
}

function commandOf(jobs: readonly [Job, ...Job[]], resultsPath: string): string[] {
  const [program, ...args] = jobs[0].command ?? [
    "node",
    COMPILER_GUARD,
    ...ENGINE_FLAGS,
    `--import=${import.meta.resolve("./untracked-promises.ts")}`,
    ...jobs[0].nodeFlags,
    join(import.meta.dirname, "run-files.ts"),
    resultsPath,
    ...jobs.flatMap(({ file }) => file ?? []),
  ];
  return [join(repositoryDir, "node_modules", ".bin", program ?? ""), ...args];
}

/** Variables of the user win over those of the job, so that a long run can be shortened. */
function environmentOf(job: Job, provisions: readonly Provision[]): NodeJS.ProcessEnv {
  return {
    BLIXARD_TEST_SEED: String(testSeed()),
    // Without it, each file would spend half a second on the same TypeScript.
    NODE_COMPILE_CACHE: join(repositoryDir, "node_modules", ".cache", "compile-cache"),
    ...job.environment,
    ...process.env,
    ...Object.fromEntries(provisions.flatMap(({ environment = {} }) => Object.entries(environment))),
    PATH: [...provisions.flatMap(({ programsDir }) => programsDir ?? []), process.env["PATH"]].join(":"),
  };
}
