/**
 * Runs a program of the user for a command, such as the builder of images. Unlike `spawn.ts`, it needs nothing of Linux,
 * and the program gets the user's environment.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Readable } from "node:stream";
import { systemCodeOf } from "#base/system-error.ts";

export interface UserProgramOptions {
  /** The program is looked up on its PATH. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly input?: string | undefined;
  /** It gets the standard error, and without `readResult` also the standard output. */
  readonly onOutput: (data: Buffer) => void;
  /** It reads the standard output to its end. */
  readonly readResult?: ((stdout: Readable) => Promise<void>) | undefined;
  /** It sends SIGTERM, so that the program can clean up. */
  readonly signal: AbortSignal;
}

/** @throws the signal's reason; errors of the system and of `readResult` */
export async function runUserProgram(
  program: string,
  args: readonly string[],
  { environment, input, onOutput, readResult, signal }: UserProgramOptions,
): Promise<"succeeded" | "failed" | "missing"> {
  // The system would search folders of its own choice. Windows spells the name `Path`.
  if (!Object.keys(environment).some((name) => name.toUpperCase() === "PATH")) return "missing";
  const child = spawn(program, args, { env: environment, signal });
  // A program may end without reading its input. Its exit code says whether that is a failure.
  child.stdin.on("error", () => undefined).end(input);
  child.stderr.on("data", onOutput);
  if (readResult === undefined) child.stdout.on("data", onOutput);
  try {
    await Promise.all([once(child, "close"), readResult?.(child.stdout)]);
    return child.exitCode === 0 ? "succeeded" : "failed";
  } catch (error) {
    signal.throwIfAborted();
    if (child.pid === undefined && systemCodeOf(error) === "ENOENT") return "missing";
    throw error;
  }
}
