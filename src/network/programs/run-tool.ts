/** Runs `ip` and similar tools for the programs of a network. */
import { BlixardError } from "#base/errors.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { runCommand, type RunResult } from "#process/run.ts";

const TIMEOUT_MS = 10_000;

export interface ToolOptions {
  readonly tools: FindToolOptions;
  /** Default: the network namespace of this process. */
  readonly namespacePath?: string;
  readonly input?: string;
}

/** Resolves with any exit code. @throws BlixardError TOOL_MISSING */
export function tryTool(
  name: string,
  args: readonly string[],
  { tools, namespacePath, input }: ToolOptions,
): Promise<RunResult> {
  const tool = findTool(name, tools);
  const command =
    namespacePath === undefined
      ? { command: tool, args }
      : { command: findTool("nsenter", tools), args: [`--net=${namespacePath}`, "--", tool, ...args] };
  return runCommand({ ...command, environment: toolEnvironment(tool, tools), timeoutMs: TIMEOUT_MS, input });
}

/** Returns stdout. @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function runTool(name: string, args: readonly string[], options: ToolOptions): Promise<string> {
  const { code, stdout, stderr } = await tryTool(name, args, options);
  if (code === 0) return stdout;
  throw new BlixardError("TOOL_FAILED", `${name} failed: ${stderr.trim().split("\n")[0] ?? ""}`);
}
