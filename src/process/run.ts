/** Runs a short command to its end, with limits on time and output. */
import { addAbortListener } from "node:events";
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { type ExitStatus, type SpawnOptions, spawnProcess } from "./spawn.ts";

export interface RunOptions extends Pick<
  SpawnOptions,
  "command" | "args" | "cwd" | "jail" | "environment" | "umask" | "niceness" | "extra"
> {
  readonly timeoutMs: number;
  /** Maximum size of stdout. Default 1 MiB. */
  readonly maximumOutputBytes?: number;
  /** Written to its stdin. At most a few KiB. */
  readonly input?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface RunResult extends ExitStatus {
  readonly stdout: string;
  /** The last 4 KiB. */
  readonly stderr: string;
  /** It was killed after the timeout. */
  readonly timedOut: boolean;
}

const MAXIMUM_OUTPUT_BYTES = 1024 * 1024;

/**
 * Resolves when the command has ended, with any exit code. The command ends with this process.
 * @throws BlixardError TOOL_MISSING; INTERNAL if it writes too much; the signal's reason if aborted
 */
export async function runCommand(options: RunOptions): Promise<RunResult> {
  options.signal?.throwIfAborted();
  const child = await spawnProcess({
    ...options,
    parentDeathSignal: "KILL",
    stdin: options.input === undefined ? "ignore" : "pipe",
    stdout: "pipe",
    stderr: "tail",
  });
  child.stdin?.end(options.input);

  const maximumBytes = options.maximumOutputBytes ?? MAXIMUM_OUTPUT_BYTES;
  const output = new LimitedBuffer(maximumBytes);
  child.stdout?.on("data", (chunk: Buffer) => {
    output.add(chunk);
    if (output.isTruncated) child.kill("SIGKILL");
  });

  let timedOut = false;
  const timer = setTimeout(() => {
    timedOut = true;
    child.kill("SIGKILL");
  }, options.timeoutMs);
  using _listener = options.signal && addAbortListener(options.signal, () => child.kill("SIGKILL"));
  const status = await child.exited;
  clearTimeout(timer);
  options.signal?.throwIfAborted();

  if (output.isTruncated) {
    throw new BlixardError("TOOL_FAILED", `${options.command} wrote more than ${maximumBytes} bytes`, {
      hint: "Check that this is the program that it should be.",
    });
  }
  return {
    ...status,
    stdout: output.bytes.toString("utf8"),
    stderr: child.stderrTail(),
    timedOut,
  };
}
