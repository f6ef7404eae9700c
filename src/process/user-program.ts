/**
 * Runs a program of the user for a command, such as the builder of images. Unlike `spawn.ts`, it needs nothing of Linux,
 * and the program gets the user's environment.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { systemCodeOf } from "#base/system-error.ts";

export interface UserProgramOptions {
  /** The program is looked up on its PATH. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** It gets both outputs. */
  readonly onOutput: (data: Buffer) => void;
  /** It sends SIGTERM, so that the program can clean up. */
  readonly signal: AbortSignal;
}

/** @throws the signal's reason; errors of the system */
export async function runUserProgram(
  program: string,
  args: readonly string[],
  { environment, onOutput, signal }: UserProgramOptions,
): Promise<"succeeded" | "failed" | "missing"> {
  const child = spawn(program, args, { env: environment, signal, stdio: ["ignore", "pipe", "pipe"] });
  for (const output of [child.stdout, child.stderr]) output.on("data", onOutput);
  try {
    const [code] = (await once(child, "close")) as [number | null];
    return code === 0 ? "succeeded" : "failed";
  } catch (error) {
    signal.throwIfAborted();
    if (systemCodeOf(error) === "ENOENT") return "missing";
    throw error;
  }
}
