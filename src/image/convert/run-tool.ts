/** Runs programs that read images. Distinguishes a bad image from a host that has no resources left. */
import { rm } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { retryWhile } from "#base/waiting.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommand, type RunOptions } from "#process/run.ts";
import { hostFailureOf, type ToolResult } from "#process/tool-failure.ts";
import { type CommandLine, type Confined } from "./confine.ts";

export interface ToolOptions extends Confined {
  readonly clock: Clock;
}

export interface ToolRun extends Pick<RunOptions, "cwd" | "extra" | "timeoutMs"> {
  readonly tool: string;
  readonly args: readonly string[];
  readonly confine: (confined: Confined, command: string, args: readonly string[]) => CommandLine;
  /** In addition to that of `confine`. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Removed before the tool runs again. */
  readonly output?: string;
}

const ATTEMPTS = 4;
const BACKOFF = { initialMs: 1_000, maximumMs: 10_000 };

/**
 * Repeats the tool if the host lacked memory or threads: this often lasts only for a moment.
 * @returns undefined after success, otherwise how the tool rejected the image
 * @throws BlixardError RESOURCES_EXHAUSTED, DISK_FULL, TOOL_MISSING, DEADLINE_EXCEEDED, INTERNAL; the signal's reason
 */
export async function runTool(
  run: ToolRun,
  options: ToolOptions,
  signal: AbortSignal,
): Promise<ToolResult | undefined> {
  const mayRetry = (error: unknown, failures: number): boolean =>
    toBlixardError(error).code === "RESOURCES_EXHAUSTED" && failures < ATTEMPTS;
  return retryWhile({ clock: options.clock, backoff: BACKOFF, signal }, mayRetry, async (earlierFailures) => {
    if (earlierFailures > 0 && run.output !== undefined) await rm(run.output, { recursive: true, force: true });
    return runOnce(run, options, signal);
  });
}

async function runOnce(run: ToolRun, options: ToolOptions, signal: AbortSignal): Promise<ToolResult | undefined> {
  const { tool, args, confine, cwd, extra, timeoutMs } = run;
  const commandLine = confine(options, findTool(tool, options.tools), args);
  const environment = { ...commandLine.environment, ...run.environment };
  const result = await runCommand({ ...commandLine, environment, cwd, extra, timeoutMs, signal });
  const failure = hostFailureOf(tool, result);
  if (failure !== undefined) throw failure;
  return result.code === 0 ? undefined : result;
}
