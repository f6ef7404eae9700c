/** Runs programs that read images. Distinguishes a bad image from a host that has no resources left. */
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { retryWhile } from "#base/waiting.ts";
import { removeTree } from "#process/foreign-folder.ts";
import { runCommand, type RunOptions } from "#process/run.ts";
import { hostFailureOf, type ToolResult } from "#process/tool-failure.ts";
import { type Confined, type ConverterRules, jailConverter } from "./jail-converter.ts";

export interface ToolOptions extends Confined {
  readonly clock: Clock;
}

export interface ToolRun extends Pick<RunOptions, "extra" | "timeoutMs"> {
  readonly tool: string;
  readonly args: readonly string[];
  /** Default: it sees no file of the import. */
  readonly rules?: ConverterRules;
  /** These variables are added to those of the jail. */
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
    if (earlierFailures > 0 && run.output !== undefined) await removeTree(run.output);
    return runOnce(run, options, signal);
  });
}

async function runOnce(run: ToolRun, options: ToolOptions, signal: AbortSignal): Promise<ToolResult | undefined> {
  const { tool, args, rules, extra, timeoutMs } = run;
  const jailed = jailConverter(tool, options, rules);
  const environment = { ...jailed.environment, ...run.environment };
  // Without input, it would get the host's /dev/null, whose owner a program with capabilities could change.
  const result = await runCommand({ ...jailed, args, environment, extra, input: "", timeoutMs, signal });
  const failure = hostFailureOf(tool, result);
  if (failure !== undefined) throw failure;
  return result.code === 0 ? undefined : result;
}
