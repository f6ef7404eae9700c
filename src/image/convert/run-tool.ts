/** Runs programs that read images. Distinguishes a bad image from a host that has no resources left. */
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { retryWhile } from "#base/waiting.ts";
import { runCommand, type RunOptions, type RunResult } from "#process/run.ts";
import { hostFailureOf } from "#process/tool-failure.ts";
import { type Confined, type ConverterRules, jailConverter } from "./jail-converter.ts";

export interface ToolOptions extends Confined {
  readonly clock: Clock;
}

export interface ToolRun extends Pick<RunOptions, "extra" | "timeoutMs"> {
  readonly tool: string;
  readonly args: readonly string[];
  /** Default: it sees no file of the import. */
  readonly rules?: ConverterRules;
}

const ATTEMPTS = 4;
const BACKOFF = { initialMs: 1_000, maximumMs: 10_000 };

/**
 * Repeats the tool if the host lacked memory or threads: this often lasts only for a moment.
 * @returns how it ended. With another code than 0, it has rejected the image
 * @throws BlixardError RESOURCES_EXHAUSTED, DISK_FULL, TOOL_MISSING, DEADLINE_EXCEEDED, INTERNAL; the signal's reason
 */
export async function runTool(run: ToolRun, options: ToolOptions, signal: AbortSignal): Promise<RunResult> {
  const mayRetry = (error: unknown, failures: number): boolean =>
    toBlixardError(error).code === "RESOURCES_EXHAUSTED" && failures < ATTEMPTS;
  return retryWhile({ clock: options.clock, backoff: BACKOFF, signal }, mayRetry, () => runOnce(run, options, signal));
}

async function runOnce(run: ToolRun, options: ToolOptions, signal: AbortSignal): Promise<RunResult> {
  const { tool, args, rules, extra, timeoutMs } = run;
  const jailed = jailConverter(tool, options, rules);
  const result = await runCommand({ ...jailed, args, extra, timeoutMs, signal });
  const failure = hostFailureOf(tool, result);
  if (failure !== undefined) throw failure;
  return result;
}
