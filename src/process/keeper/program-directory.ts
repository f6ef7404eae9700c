/**
 * The directory of a kept program. Each of its processes has a folder in it, whose name is a rising number. The folder
 * has the record, the stderr, and the caller's files for that process. All other names belong to the caller.
 */
import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync, rmSync, statSync, truncateSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { isAlive, type ProcessIdentity } from "../identity.ts";
import type { JailUser } from "../jail/user-ids.ts";
import { readOrEmptySync } from "../read-file.ts";
import { endKeptProcess, findKeptProcess } from "./kept-process.ts";

export interface ProgramProcess {
  /** The folder of this process. It is deleted when the process has ended. */
  readonly dir: string;
  readonly version: string;
  readonly identity: ProcessIdentity;
}

const noteSchema = z.object({
  version: z.string(),
  state: z.enum(["starting", "serving", "finishing"]),
  /** The host's uptime when it got this state. */
  sinceMs: z.number(),
});
export type ProcessNote = z.output<typeof noteSchema>;
export type RecordedProcess = ProgramProcess & ProcessNote;

export const STOP_GRACE_MS = 3_000;
/** The kernel enforces this, also while no daemon runs. */
const MAXIMUM_FILE_BYTES = 2 ** 20;
const MAXIMUM_STDERR_BYTES = 64 * 1024;

export const recordPathOf = (processDir: string): string => join(processDir, "record");
export const stderrPathOf = (processDir: string): string => join(processDir, "stderr");

/** @param groupId the group that may read the directory */
export function makeProgramDirectory(dir: string, groupId: number): void {
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  chownSync(dir, -1, groupId);
  chmodSync(dirname(dir), 0o711);
  chmodSync(dir, 0o751);
}

/** The rules of the jail that all kept programs share. */
export function planProgramRules(user: JailUser, dir: string) {
  return { user, folder: dir, limits: [`--fsize=${MAXIMUM_FILE_BYTES}`] };
}

/** The oldest comes first. */
export function listProcessDirs(dir: string): readonly string[] {
  const names = existsSync(dir) ? readdirSync(dir).filter((name) => /^\d+$/.test(name)) : [];
  return names.toSorted((one, other) => Number(one) - Number(other)).map((name) => join(dir, name));
}

/** It gets the group and the mode of `dir`. @param last the folder that was made before it */
export function makeProcessDir(dir: string, last: string | undefined): string {
  const processDir = join(dir, String(Number(basename(last ?? "0")) + 1));
  const { gid, mode } = statSync(dir);
  mkdirSync(processDir, { recursive: true });
  chownSync(processDir, -1, gid);
  chmodSync(processDir, mode);
  return processDir;
}

/** The oldest comes first. They may have ended. */
export function readProcesses(dir: string): readonly RecordedProcess[] {
  return listProcessDirs(dir).flatMap((processDir) => {
    const found = findKeptProcess(recordPathOf(processDir), noteSchema);
    return found === undefined || found.isLauncher
      ? []
      : [{ dir: processDir, identity: found.identity, ...found.note }];
  });
}

/** Finds the process that serves, without keeping the program. */
export function findServing(dir: string): ProgramProcess | undefined {
  return readProcesses(dir).findLast(({ state, identity }) => state === "serving" && isAlive(identity));
}

/** Ends a program that nobody keeps, and deletes its directory. Idempotent. @throws BlixardError TOOL_FAILED */
export async function removeProgram(dir: string, graceMs = STOP_GRACE_MS): Promise<void> {
  await Promise.all(listProcessDirs(dir).map((processDir) => removeProcess(processDir, graceMs)));
  rmSync(dir, { recursive: true, force: true });
}

/** Idempotent. @throws BlixardError TOOL_FAILED */
export async function removeProcess(processDir: string, graceMs: number): Promise<void> {
  const left = await endKeptProcess(recordPathOf(processDir), { graceMs, waitsForThreads: true });
  if (left !== undefined) {
    throw new BlixardError("TOOL_FAILED", `process ${left.pid} does not end`, {
      hint: "It waits in the kernel. See `dmesg` for the reason.",
    });
  }
  rmSync(processDir, { recursive: true, force: true });
}

/** Makes room for the last words of a program that writes much. */
export function trimStderr(processDir: string): void {
  const path = stderrPathOf(processDir);
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) > MAXIMUM_STDERR_BYTES) truncateSync(path);
}

/** Many programs write the cause first, and then a line or two that say that they give up. */
export function readLastWords(processDir: string): string {
  const lines = readOrEmptySync(stderrPathOf(processDir)).trim().split("\n");
  return lines.slice(-3).join(" ").slice(-600) || "it wrote no reason";
}
