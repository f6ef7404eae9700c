/**
 * The archive of a node. Each call runs in a process of its own, so that hashing, compression, the library for S3 and a
 * file system that hangs cost the daemon neither time nor memory. The worker is in the jail, and ends with the daemon.
 */
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { matchJson, parseValue } from "#base/json.ts";
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { readLines } from "#process/line-splitter.ts";
import type { ChildHandle } from "#process/spawn.ts";
import type { Archive, ArchiveCall } from "./archive.ts";
import type { FolderAccess, OpenFolder } from "./folder-access.ts";
import { holderOf, ownHost } from "./jobs/job-host.ts";
import { FIRST_DESCRIPTOR, openParts, startWorker, takeOverCopy, type WorkerPlace, workerUser } from "./worker-jail.ts";
import {
  formatRequest,
  HEARTBEAT_MS,
  PROTOCOL_VERSION,
  resultSchemas,
  toError,
  workerMessageSchema,
  type WorkerTask,
} from "./worker-protocol.ts";

export interface ArchiveOptions extends WorkerPlace {
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly folders: FolderAccess;
  /** Path of the worker's program. Default: that of this installation. */
  readonly entry?: string;
}

const SILENT_HEARTBEATS = 24;
/** A cancelled worker gets this long to remove its lock. */
const CANCEL_GRACE_MS = 5_000;
const MAXIMUM_LINE_BYTES = 128 * 2 ** 20;
/** Their callers limit the calls with bulk data. One project gets half of the short ones. */
export const MAXIMUM_SHORT_CALLS = 8;

export function createArchive({ clock, tasks, folders, entry = workerEntry(), ...place }: ArchiveOptions): Archive {
  const shortCalls = createSlots(MAXIMUM_SHORT_CALLS);

  /** Undefined: there is nothing to mount. */
  async function openFolder({ location, project }: TargetAccess, task: WorkerTask, { signal }: ArchiveCall) {
    const user = workerUser();
    if (location.kind !== "folder" || user === undefined) return undefined;
    return folders.open({ path: location.path, project, signal }, { user, mayCreate: task.method === "prepare" });
  }

  async function run<T>(target: TargetAccess, task: WorkerTask, call: ArchiveCall): Promise<T> {
    call.signal.throwIfAborted();
    await using folder = await openFolder(target, task, call);
    if (folder !== undefined && task.method === "prepare" && target.claimant?.mayTakeOver === true)
      await takeOverCopy(folder, place.tools, call.signal);
    const work = () => runWorker<T>(target, task, call, folder);
    // A file system that hangs has failed the call by now, so it takes no slot from the other targets.
    return await (isBulk(task) ? work() : shortCalls.run(call.signal, work, target.project));
  }

  async function runWorker<T>(target: TargetAccess, task: WorkerTask, call: ArchiveCall, folder?: OpenFolder) {
    await using parts = await openParts(task);
    const worker = await startWorker({ ...place, entry, isBulk: isBulk(task) }, target.location, parts, folder);
    try {
      const descriptors = Object.fromEntries(
        parts.descriptors.keys().map((path, index) => [path, FIRST_DESCRIPTOR + index]),
      );
      const grant = { holder: holderOf(worker.identity), descriptors };
      worker.stdin?.write(`${formatRequest({ version: PROTOCOL_VERSION, target, task, ...grant })}\n`);
      const answer = await awaitResult(worker, call, { clock, tasks });
      const result = parseValue(resultSchemas[task.method], answer, invalidAnswer);
      await parts.commit();
      return result as T;
    } finally {
      if (call.signal.aborted) {
        worker.kill("SIGTERM");
        await atMost(clock, CANCEL_GRACE_MS, worker.ended);
      }
      // Its exit is not awaited, because a file system that hangs may keep it for ever.
      worker.kill("SIGKILL");
    }
  }

  return {
    prepare: (target, call) => run(target, { method: "prepare" }, call),
    tryWriting: (target, call) => run(target, { method: "tryWriting" }, call),
    list: (target, call) => run(target, { method: "list" }, call),
    get: (target, id, call) => run(target, { method: "get", id }, call),
    delete: (target, ids, call) => run(target, { method: "delete", ids }, call),
    write: (target, request, call) => run(target, { method: "write", request }, call),
    restore: (target, request, call) => run(target, { method: "restore", request }, call),
    scrub: (target, request, call) => run(target, { method: "scrub", request }, call),
    prune: (target, call) => run(target, { method: "prune" }, call),
    removeIfEmpty: (target, call) => run(target, { method: "removeIfEmpty" }, call),
  };
}

function isBulk({ method }: WorkerTask): boolean {
  return method === "write" || method === "restore" || method === "prune" || method === "scrub";
}

/** When run from source, it is in this folder; in a bundle, it is beside the entry point. */
function workerEntry(): string {
  return join(import.meta.dirname, import.meta.filename.endsWith(".ts") ? "main.ts" : "../backup-worker.js");
}

function invalidAnswer(problem: string): BlixardError {
  const message = `the answer of the worker of the backup cannot be used: ${problem}`;
  return new BlixardError("BACKUP_INTERRUPTED", message, { hint: "Try again." });
}

async function awaitResult(
  worker: ChildHandle,
  { signal, onProgress }: ArchiveCall,
  { clock, tasks }: Pick<ArchiveOptions, "clock" | "tasks">,
): Promise<unknown> {
  const outcome = Promise.withResolvers<unknown>();
  let silentHeartbeats = 0;
  function onLine(line: string): void {
    silentHeartbeats = 0;
    // A library may print something else.
    const message = matchJson(workerMessageSchema, line);
    if (message?.kind === "isRunning") answerQuestion(ownHost.isRunning(message)).catch(outcome.reject);
    if (message?.kind === "progress") onProgress?.(message.progress);
    if (message?.kind === "result") outcome.resolve(message.result);
    if (message?.kind === "error") outcome.reject(toError(message));
  }
  async function answerQuestion(isRunning: Promise<boolean>): Promise<void> {
    if (worker.stdin?.write(`${await isRunning}\n`) === false) throw invalidAnswer("it does not read its input");
  }
  if (worker.stdout !== undefined) readLines(worker.stdout, MAXIMUM_LINE_BYTES, onLine);
  // All its output has been read then.
  worker.stdout?.once("close", () => {
    worker.exited.then(({ code, signal: endSignal }) => {
      const cause = worker.stderrTail() === "" ? undefined : new Error(worker.stderrTail());
      const message = `the worker of the backup ended with ${endSignal ?? `exit code ${code}`}`;
      return outcome.reject(new BlixardError("BACKUP_INTERRUPTED", message, { cause, hint: "Try again." }));
    }, outcome.reject);
  });
  await using watch = tasks.repeat({ name: "backup_transfer", clock }, async () => {
    if (silentHeartbeats++ > SILENT_HEARTBEATS) {
      outcome.reject(new BlixardError("BACKUP_INTERRUPTED", "the worker of the backup hangs", { hint: "Try again." }));
    }
    return HEARTBEAT_MS;
  });
  watch.start();
  return await unlessAborted(outcome.promise, signal);
}
