/**
 * The long runs of a checkout. Each has a folder in `.cache/long/`, which is all that the command and the worker share:
 *
 *   run.json    what it tests, and the worker's process
 *   output.log  what `npm test` prints
 *   logs/       the output of each job
 *   exit-code   the worker writes it last
 */
import { spawn } from "node:child_process";
import { closeSync, existsSync, globSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { isAlive, type ProcessIdentity, readIdentity } from "#process/identity.ts";
import { SUMMARY_START } from "../test/report.ts";
import type { RunPlan } from "./plan-run.ts";

/** The process is the worker. */
export interface Run extends RunPlan, ProcessIdentity {
  readonly directory: string;
}

const RUNS_FOLDER = ".cache/long";
const POLL_MS = 250;
const SHOWN_LINES = 5;
const EXIT_CODE_OF_RUNNING = 3;

/** The oldest first. */
export function listRuns(repositoryDir: string): Run[] {
  return globSync(`${RUNS_FOLDER}/*/run.json`, { cwd: repositoryDir })
    .toSorted()
    .map((file) => join(repositoryDir, file))
    .map((path) => ({ ...(JSON.parse(readFileSync(path, "utf8")) as Run), directory: dirname(path) }));
}

/** The worker has a session of its own, so it outlives the terminal. */
export function startRun(repositoryDir: string, plan: RunPlan): Run {
  const directory = join(repositoryDir, RUNS_FOLDER, `${new Date().toISOString().replaceAll(":", "")}-${plan.commit}`);
  mkdirSync(join(directory, "logs"), { recursive: true });
  const output = openSync(join(directory, "output.log"), "a");
  const args = [join(import.meta.dirname, "worker.ts"), repositoryDir, directory, JSON.stringify(plan)];
  const worker = spawn(process.execPath, args, { detached: true, stdio: ["ignore", output, output] });
  closeSync(output);
  worker.unref();
  const identity = worker.pid === undefined ? undefined : readIdentity(worker.pid);
  if (identity === undefined) throw new Error(`${process.execPath} did not start. Run \`npm run setup\`.`);
  writeFileSync(join(directory, "run.json"), JSON.stringify({ ...plan, ...identity }), { flush: true });
  return { ...plan, ...identity, directory };
}

/** Its command line would not do, because that is empty for a moment after its start. */
export function isRunning(run: Run): boolean {
  return isAlive(run);
}

/** The signal goes to the worker's whole group, like Ctrl-C in a terminal. */
export async function stopRun(run: Run): Promise<void> {
  if (isRunning(run)) process.kill(-run.pid, "SIGTERM");
  while (isRunning(run)) await pause(POLL_MS);
}

/** Prints the output from its beginning until the run has ended. @returns the run's exit code */
export async function followRun(run: Run): Promise<number> {
  for (let printedBytes = 0; ; await pause(POLL_MS)) {
    const hasEnded = !isRunning(run);
    const output = readFileSync(join(run.directory, "output.log"));
    process.stdout.write(output.subarray(printedBytes));
    printedBytes = output.length;
    if (hasEnded) return exitCodeOf(run);
  }
}

/** @returns the run's exit code, or a code of its own if it has not ended */
export function printStatus(run: Run): number {
  const exitCode = isRunning(run) ? EXIT_CODE_OF_RUNNING : exitCodeOf(run);
  const state = exitCode === EXIT_CODE_OF_RUNNING ? "is in progress" : exitCode === 0 ? "has passed" : "has not passed";
  console.log(`The run of ${run.names.join(", ")} on commit ${run.commit} with seed ${run.seed} ${state}.`);
  const path = join(run.directory, "output.log");
  console.log(`Its output is in ${path}.\n\n${selectLines(readFileSync(path, "utf8")).join("\n")}`);
  return exitCode;
}

/** The summary if there is one. Otherwise, the jobs that have failed so far, and the last lines. */
function selectLines(output: string): string[] {
  const lines = output.trimEnd().split("\n");
  const summary = lines.findLastIndex((line) => line.startsWith(SUMMARY_START));
  if (summary >= 0) return lines.slice(summary);
  return lines.filter((line, index) => line.startsWith("✖") || index >= lines.length - SHOWN_LINES);
}

/** A worker that was killed has written none. */
function exitCodeOf({ directory }: Run): number {
  const path = join(directory, "exit-code");
  return existsSync(path) && readFileSync(path, "utf8") === "0" ? 0 : 1;
}
