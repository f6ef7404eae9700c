/**
 * Creates a pipe between a child process and us. Node.js creates socket pairs for child processes, which hold only a
 * few small writes, so a program that writes single bytes wakes its reader for each one. A pipe combines them until
 * someone reads.
 */
import { constants, openSync, unlinkSync } from "node:fs";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { findTool } from "./find-tool.ts";
import { spawnProcess } from "./spawn.ts";

/** File descriptors. The caller must close both. */
export interface Pipe {
  readonly readEnd: number;
  readonly writeEnd: number;
}

/**
 * @param dir for a temporary name; `name` must be unique in it
 * @throws BlixardError TOOL_MISSING, TOOL_FAILED
 */
export async function makePipe(dir: string, name: string): Promise<Pipe> {
  const path = join(dir, name);
  await makeNamedPipe(path);
  try {
    // In this order, neither open call blocks.
    const readEnd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    return { readEnd, writeEnd: openSync(path, constants.O_WRONLY) };
  } finally {
    unlinkSync(path);
  }
}

/** @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function makeNamedPipe(path: string): Promise<void> {
  const child = await spawnProcess({
    command: findTool("mkfifo", { path: process.env["PATH"] ?? "" }),
    args: ["--mode=600", path],
  });
  const { code } = await child.exited;
  if (code !== 0) throw new BlixardError("TOOL_FAILED", `cannot create a pipe: ${child.stderrTail().trim()}`);
}
