/**
 * Explains why a program failed. If the host lacked threads, memory or space, the program's input may be fine, and
 * nobody should have to download it again.
 */
import { BlixardError } from "#base/errors.ts";
import { isDiskFull } from "#base/system-error.ts";
import { runCommand, type RunOptions, type RunResult } from "./run.ts";
import { toStorageError } from "./storage-error.ts";

/** Messages of glibc, GLib, Go and the tools themselves. */
const SHORTAGE =
  /Resource temporarily unavailable|Cannot allocate memory|failed to (?:allocate|reserve)|out of memory|memory exhausted|Memory allocation failed|failed to create new OS thread|failed to map segment|Too many open files/i;
/** Registers and stack frames at the end of the output. */
const GO_CRASH = /^(?:rflags +0x|goroutine \d+ \[)/m;
/** Messages of the programs that start the tool (see `jailProgram`), and of the dynamic loader. */
const LAUNCHER = /^(?:bwrap|unshare|setpriv|prlimit|nice): |: error while loading shared libraries: /m;

export type ToolResult = Pick<RunResult, "code" | "signal" | "stderr" | "timedOut">;

/**
 * @param tool its name, for the message
 * @returns undefined if the tool succeeded, rejected its input, or reached the limit on file sizes (SIGXFSZ)
 */
export function hostFailureOf(tool: string, result: ToolResult): BlixardError | undefined {
  const { code, signal, stderr, timedOut } = result;
  if (code === 0 || signal === "SIGXFSZ") return undefined;
  const cause = new BlixardError("TOOL_FAILED", messageOf(tool, result));
  if (timedOut) {
    return new BlixardError("DEADLINE_EXCEEDED", `${tool} took too long`, {
      cause,
      hint: "Try again when the node has less to do.",
    });
  }
  // The kernel kills with SIGKILL when the host has no memory left.
  if (SHORTAGE.test(stderr) || signal === "SIGKILL") {
    return new BlixardError("RESOURCES_EXHAUSTED", `the node has too little memory or too few threads for ${tool}`, {
      cause,
      hint: "Try again when the node has less to do, or raise the limits of its service (`MemoryMax`, `TasksMax`).",
    });
  }
  if (LAUNCHER.test(stderr)) {
    return new BlixardError("TOOL_FAILED", `the node cannot start ${tool}`, {
      cause,
      hint: "Check that its package is complete, and the permissions and limits of the node's service.",
    });
  }
  if (isDiskFull(cause)) return toStorageError(cause);
  if (signal === undefined && !GO_CRASH.test(stderr)) return undefined;
  return new BlixardError("TOOL_FAILED", `${tool} crashed`, {
    cause,
    hint: `Try again. If it happens again, update the package of ${tool} on the node.`,
  });
}

/**
 * Runs a command that must succeed.
 * @returns its stdout
 * @throws BlixardError TOOL_FAILED with its stderr; RESOURCES_EXHAUSTED, DISK_FULL, DEADLINE_EXCEEDED
 */
export async function runCommandOrThrow(options: RunOptions): Promise<string> {
  const result = await runCommand(options);
  if (result.code === 0) return result.stdout;
  const hostFailure = hostFailureOf(options.command, result);
  if (hostFailure !== undefined) throw hostFailure;
  throw new BlixardError("TOOL_FAILED", `${options.command} failed: ${messageOf(options.command, result)}`, {
    hint: "Check that this is the program that it should be, and that it works by itself.",
  });
}

/** Returns the tool's error output, or else describes how it ended. */
export function messageOf(tool: string, { code, signal, stderr }: ToolResult): string {
  const ending = signal === undefined ? `exit code ${code}` : signal;
  return stderr.trim().replace(`${tool}: `, "") || `${tool} ended with ${ending}`;
}
