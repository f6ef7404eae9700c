/**
 * Lets the daemon open the folders of targets, although their file systems may hang. A call into one would keep one of
 * the daemon's four threads until it returns. So a process asks first, and the daemon goes on only if that gets an answer.
 */
import { dirname } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { runCommand } from "#process/run.ts";

export interface FolderCall {
  readonly path: string;
  readonly project: string;
  readonly signal: AbortSignal;
}

/** `work` may end after its caller has given up. @throws BlixardError BACKUP_TARGET_UNAVAILABLE */
export type FolderAccess = <T>(call: FolderCall, work: () => Promise<T>) => Promise<T>;

/** The check of a new target has a little more time, so its error can name the folder. */
const TIMEOUT_MS = 20_000;
/** Some file systems keep even a process that is killed. */
export const MAXIMUM_PROBES = 256;
/** A file system can also begin to hang just after its answer. */
const MAXIMUM_THREADS = 2;

export function createFolderAccess(clock: Clock, tools: FindToolOptions): FolderAccess {
  const [processes, threads] = [createSlots(MAXIMUM_PROBES), createSlots(MAXIMUM_THREADS)];
  const probes = new Map<string, Promise<unknown>>();

  /** Unlike a file's attributes, those of a file system come from no cache. The folder may not exist yet. */
  function probe({ path, project }: FolderCall): Promise<unknown> {
    const paths = [path];
    for (let above = dirname(path); above !== "/"; above = dirname(above)) paths.push(above);
    const command = { command: findTool("stat", tools), args: ["--file-system", "--", ...paths] };
    const ask = async (): Promise<void> => {
      if ((await runCommand({ ...command, timeoutMs: TIMEOUT_MS })).timedOut) throw silent(path);
    };
    return withDeadline(clock, TIMEOUT_MS, undefined, (limited) =>
      processes.run(limited, ask, project).catch((error: unknown) => {
        throw limited.aborted ? silent(path) : error;
      }),
    ).finally(() => probes.delete(path));
  }

  return (call, work) =>
    withDeadline(clock, TIMEOUT_MS, call.signal, async (limited) => {
      try {
        await unlessAborted(
          probes.getOrInsertComputed(call.path, () => probe(call)),
          limited,
        );
        return await unlessAborted(threads.run(limited, work, call.project), limited);
      } catch (error) {
        throw limited.aborted && !call.signal.aborted ? silent(call.path) : error;
      }
    });
}

function silent(path: string): BlixardError {
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", `${path} did not answer within ${TIMEOUT_MS / 1000} s`, {
    hint: "Check its file system. If that is on a server, check the server and the network.",
  });
}
