/**
 * One process that a later daemon must find. A small file records it, with a note of the caller.
 *
 * The process runs nothing before its record is written. So a daemon that is killed at any step leaves no process that
 * the next one does not know. The program must not be able to write the folder of the record.
 *
 * `kept-program.ts` adds restarts and replacement. Use this file alone where a restart needs a decision of the caller.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { readDirectoryIdentity } from "../directory-identity.ts";
import { replaceVolatileFileSync } from "../durable-file.ts";
import { isAlive, type ProcessIdentity, readBootId, readProcessStat } from "../identity.ts";
import { identitySchema } from "../identity-schema.ts";
import { endProcess, type EndProcessOptions, signalProcess } from "../kill-ladder.ts";
import { type ChildHandle, type SpawnOptions, spawnProcess } from "../spawn.ts";
import { toStorageError } from "../storage-error.ts";

export type KeptCommand = Omit<SpawnOptions, "stdin" | "detached" | "beforeStart">;

export interface KeptProcess<Note> {
  /** It may have ended. */
  readonly identity: ProcessIdentity;
  /** The start was interrupted before a jail had reported its program, so this is the jail's outer process. */
  readonly isLauncher: boolean;
  readonly note: Note;
}

const recordSchema = z.object({
  /** A copy of the folder does not own the process. */
  directory: z.string(),
  identity: identitySchema,
  isLauncher: z.boolean(),
  note: z.optional(z.unknown()),
});
type ProcessRecord = z.output<typeof recordSchema>;

/** A launcher forks within this time, which is a minute. A later session with its number is a stranger's. */
const LAUNCH_TICKS = 6_000;

/**
 * Starts the process before it waits for anything, and where a terminal's Ctrl-C does not reach it. End the last
 * process of this record first.
 * @param note anything that JSON can hold
 * @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE; errors of `spawnProcess`. No process is left then.
 */
export async function startKeptProcess(recordPath: string, command: KeptCommand, note?: unknown): Promise<ChildHandle> {
  const child = await spawnProcess({
    ...command,
    detached: true,
    beforeStart: (identity) => writeRecord(recordPath, { identity, isLauncher: true, note }),
  });
  try {
    writeRecord(recordPath, { identity: child.identity, isLauncher: false, note });
  } catch (error) {
    await endProcess(child.identity, { graceMs: 0 });
    throw error;
  }
  if (command.parentDeathSignal === undefined) child.unref();
  return child;
}

/** Resolves with true at the first output of a child whose stdout is a pipe, and with false if it ends without any. */
export function waitForGreeting({ stdout }: ChildHandle): Promise<boolean> {
  return new Promise<boolean>((resolve) => {
    stdout?.once("data", () => resolve(true)).once("close", () => resolve(false));
    if (stdout?.readable !== true) resolve(false);
  }).finally(() => stdout?.destroy());
}

/** Undefined: none was started since the host's boot. */
export function findKeptProcess<Schema extends z.ZodMiniType>(
  recordPath: string,
  noteSchema: Schema,
): KeptProcess<z.output<Schema>> | undefined {
  const record = readRecord(recordPath);
  const note = noteSchema.safeParse(record?.note);
  if (record === undefined || !note.success) return undefined;
  return { identity: record.identity, isLauncher: record.isLauncher, note: note.data };
}

/** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export function replaceNote(recordPath: string, note: unknown): void {
  const record = readRecord(recordPath);
  if (record !== undefined) writeRecord(recordPath, { ...record, note });
}

/** The record stays. Idempotent. @returns a process that even SIGKILL has not ended yet */
export async function endKeptProcess(
  recordPath: string,
  options: EndProcessOptions,
): Promise<ProcessIdentity | undefined> {
  const record = readRecord(recordPath);
  if (record === undefined) return undefined;
  const processes = record.isLauncher ? haltLaunch(record.identity) : [record.identity];
  const graceMs = record.isLauncher ? 0 : options.graceMs;
  const outcomes = await Promise.all(processes.map((identity) => endProcess(identity, { ...options, graceMs })));
  return processes[outcomes.indexOf("still_there")];
}

/** Like `endKeptProcess`, but deletes the record once the process has ended. */
export async function removeKeptProcess(
  recordPath: string,
  options: EndProcessOptions,
): Promise<ProcessIdentity | undefined> {
  const left = await endKeptProcess(recordPath, options);
  if (left === undefined) rmSync(recordPath, { force: true });
  return left;
}

/**
 * Keeps a launcher from forking, and returns its processes. bubblewrap dies when nobody reads its report, and leaves a
 * child in its session that waits for ever, with the program's sockets.
 */
function haltLaunch(launcher: ProcessIdentity): readonly ProcessIdentity[] {
  signalProcess(launcher, "SIGSTOP");
  return readdirSync("/proc").flatMap((name) => {
    const pid = Number(name);
    const stat = readProcessStat(pid);
    if (stat === undefined) return [];
    const { startTicks, parentPid, sessionId } = stat;
    const isItsSession = sessionId === launcher.pid && startTicks - launcher.startTicks < LAUNCH_TICKS;
    const isItsChild = parentPid === launcher.pid && isAlive(launcher);
    return isItsSession || isItsChild ? [{ ...launcher, pid, startTicks }] : [];
  });
}

function writeRecord(path: string, record: Omit<ProcessRecord, "directory">): void {
  try {
    replaceVolatileFileSync(path, JSON.stringify({ ...record, directory: readDirectoryIdentity(dirname(path)) }));
  } catch (error) {
    throw toStorageError(error, path);
  }
}

function readRecord(path: string): ProcessRecord | undefined {
  // Other errors than a missing file are thrown, because the process may still write to a disk.
  const record = existsSync(path) ? matchJson(recordSchema, readFileSync(path, "utf8")) : undefined;
  const isOurs = record !== undefined && record.directory === readDirectoryIdentity(dirname(path));
  return isOurs && isOfThisBoot(record.identity) ? record : undefined;
}

/** A container keeps the host's boot ID when it starts again, but gets a new first process. */
function isOfThisBoot({ bootId, startTicks }: ProcessIdentity): boolean {
  return bootId === readBootId() && startTicks >= (readProcessStat(1)?.startTicks ?? 0);
}
