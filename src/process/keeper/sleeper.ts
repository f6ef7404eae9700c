/**
 * A small process without privileges that only sleeps. It keeps something of the kernel alive while no daemon runs, such as
 * a namespace or the content of a pipe. It ends when its record is gone.
 */
import * as z from "zod/mini";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { findTool, type FindToolOptions } from "../find-tool.ts";
import { isAlive, type ProcessIdentity } from "../identity.ts";
import { findKeptProcess, removeKeptProcess, startKeptProcess, waitForGreeting } from "./kept-process.ts";

export interface Sleeper {
  readonly recordPath: string;
  readonly tools: FindToolOptions;
  /** `ps` and errors show this as what it keeps. */
  readonly subject: "namespace" | "pipe";
  /** The command that puts it into its namespace. */
  readonly enter?: readonly string[];
  /** It keeps these open. */
  readonly descriptors?: readonly number[];
  readonly note?: unknown;
}

/** The two processes take 0.2 MiB. `sleep` alone would take half, but would outlast a run directory that is deleted. */
const SLEEP = 'echo; exec >/dev/null 2>&1; while sleep 10 && [ -e "$1" ]; do :; done';

/** Resolves when the process has what it keeps. @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function startSleeper(sleeper: Sleeper): Promise<ProcessIdentity> {
  const { recordPath, tools, subject, enter, descriptors: extra, note } = sleeper;
  const [command = "", ...args] = [
    ...(enter === undefined ? [] : [...enter, "--"]),
    ...[findTool("setpriv", tools), "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all", "--"],
    ...[findTool("sh", tools), "-c", SLEEP, `blixard-${subject}`, recordPath],
  ];
  const child = await startKeptProcess(recordPath, { command, args, extra, cwd: "/", stdout: "pipe" }, note);
  if (await waitForGreeting(child)) return child.identity;
  await child.exited;
  throw new BlixardError(
    "TOOL_FAILED",
    `cannot start the process that keeps a ${subject}: ${child.stderrTail().trim()}`,
  );
}

/** Undefined: none runs. */
export function findSleeper(recordPath: string): ProcessIdentity | undefined {
  const identity = findKeptProcess(recordPath, z.unknown())?.identity;
  return identity !== undefined && isAlive(identity) ? identity : undefined;
}

/** Idempotent. */
export async function removeSleeper(recordPath: string): Promise<void> {
  const sleeper = findSleeper(recordPath);
  // It leads a process group, which includes its `sleep`.
  if (sleeper !== undefined) unlessThrown(() => process.kill(-sleeper.pid, "SIGKILL"));
  await removeKeptProcess(recordPath, { graceMs: 0 });
}
