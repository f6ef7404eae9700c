/**
 * Builds a worker's jail for one call. The worker reaches its target, and the disks and files of that call. The daemon
 * opens those, and passes their descriptors. The worker has no path to anything else of the node.
 */
import { chmod, chown, open, stat } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import type { TargetLocation } from "#model/backup/archive.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { O_PATH } from "#process/foreign-folder.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import { asHttpsClient, httpsClientEnvironment } from "#process/jail/https-client.ts";
import { fixedUser, type JailUser } from "#process/jail/user-ids.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { runCommand } from "#process/run.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { toStorageError } from "#process/storage-error.ts";
import type { OpenFolder } from "./folder-access.ts";
import { type NewPartFile, ownHost } from "./jobs/job-host.ts";
import type { WorkerTask } from "./worker-protocol.ts";

export interface WorkerPlace {
  readonly tools: FindToolOptions;
  /** The node's run directory. */
  readonly runDir: string;
}

export interface WorkerParts extends AsyncDisposable {
  /** Our descriptors, by the paths in the task. */
  readonly descriptors: ReadonlyMap<string, number>;
  /** Gives the restored files their names. */
  commit(): Promise<void>;
}

/** The worker has the descriptors of its parts from here on. */
export const FIRST_DESCRIPTOR = 3;
/** Guests and the daemon have priority over bulk data. Other calls keep it too, because a user waits for them. */
const NICENESS = 10;
const TAKE_OVER_TIMEOUT_MS = 3_600_000;

/** Undefined: the node is not root. */
export function workerUser(): JailUser | undefined {
  return process.getuid?.() === 0 ? fixedUser("backups") : undefined;
}

/** @throws BlixardError BACKUP_INTERRUPTED, DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function openParts(task: WorkerTask): Promise<WorkerParts> {
  await using opening = new AsyncDisposableStack();
  const descriptors = new Map<string, number>();
  const created: NewPartFile[] = [];
  const parts = task.method === "write" || task.method === "restore" ? task.request.parts : [];
  for (const part of parts) {
    const end = "from" in part ? part.from : part.to;
    const unusable = (cause: unknown): never => {
      throw new BlixardError("BACKUP_INTERRUPTED", `cannot open ${part.name}`, { cause, hint: "Try again." });
    };
    if (end.kind === "nbd" && !descriptors.has(end.socketPath)) {
      const socket = opening.use(await open(end.socketPath, O_PATH).catch(unusable));
      await admitWorker(`/proc/self/fd/${socket.fd}`).catch(unusable);
      descriptors.set(end.socketPath, socket.fd);
    } else if (end.kind === "file" && "from" in part) {
      descriptors.set(end.path, opening.use(await ownHost.openFile(end.path).catch(unusable)).fd);
    } else if (end.kind === "file") {
      const file = opening.use(await ownHost.createFile(end.path).catch(throwStorageError));
      created.push(file);
      descriptors.set(end.path, file.fd);
    }
  }
  const opened = opening.move();
  return {
    descriptors,
    async commit() {
      for (const file of created) await file.commit().catch(throwStorageError);
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

function throwStorageError(error: unknown): never {
  throw toStorageError(error, "a restored file");
}

/**
 * The worker connects by itself, because QEMU closes a connection that waits for its turn. All workers have this group,
 * but only the one with the descriptor can reach the socket.
 */
async function admitWorker(socket: string): Promise<void> {
  const user = workerUser();
  if (user === undefined) return;
  if (!(await stat(socket)).isSocket()) throw new Error("it is not a socket");
  await chown(socket, -1, user.gid);
  await chmod(socket, 0o660);
}

/**
 * Gives the worker's user a target that root has copied. It changes only what the format names, and the folder itself
 * last, so a repetition continues. The worker says what to do if a file server refuses any of this.
 */
export async function takeOverCopy(folder: OpenFolder, tools: FindToolOptions, signal: AbortSignal): Promise<void> {
  const user = workerUser();
  if (user === undefined || folder.copiedNames.length === 0) return;
  const give = async (options: readonly string[], names: readonly string[]): Promise<boolean> => {
    const paths = names.map((name) => `/proc/self/fd/${FIRST_DESCRIPTOR}/${name}`);
    const args = [...options, "--from=0", `${user.uid}:${user.gid}`, "--", ...paths];
    const command = { command: findTool("chown", tools), args, extra: [folder.descriptor] };
    return (await runCommand({ ...command, timeoutMs: TAKE_OVER_TIMEOUT_MS, signal })).code === 0;
  };
  if (await give(["-R", "-P"], folder.copiedNames)) await give([], ["."]);
}

/** @param folder is for a folder target of a node that is root. @throws BlixardError TOOL_MISSING, … */
export function startWorker(
  { entry, tools, runDir, isBulk }: WorkerPlace & { readonly entry: string; readonly isBulk: boolean },
  location: TargetLocation,
  parts: WorkerParts,
  folder: OpenFolder | undefined,
): Promise<ChildHandle> {
  const user = workerUser();
  const extra = [...parts.descriptors.values()];
  const rules: JailRules = { user, niceness: isBulk ? NICENESS : undefined, reads: filesOfEntry(entry) };
  const openFolder = folder && { descriptor: FIRST_DESCRIPTOR + extra.length, path: folder.path };
  const program = jailProgram(
    process.execPath,
    location.kind === "s3" ? asHttpsClient(rules, runDir) : { ...rules, openFolder },
    tools,
  );
  return spawnProcess({
    ...program,
    args: [...NODE_FLAGS.worker, entry],
    environment: {
      ...program.environment,
      ...httpsClientEnvironment(),
      // The library for S3 looks for its settings there, and fails for a user without an account.
      HOME: "/nonexistent",
      // Threads that wait for the disk must leave some for compression.
      UV_THREADPOOL_SIZE: "8",
    },
    stdin: "pipe",
    stdout: "pipe",
    extra: [...extra, ...(folder === undefined ? [] : [folder.descriptor])],
    parentDeathSignal: "KILL",
  });
}
