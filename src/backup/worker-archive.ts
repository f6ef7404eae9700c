/**
 * The archive of a node. Each call runs in a process of its own, so that hashing, compression, the library for S3 and a
 * file system that hangs cost the daemon neither time nor memory. The worker ends with the daemon.
 */
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError, errorCodes } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import type { Archive, ArchiveCall } from "./archive.ts";
import {
  formatRequest,
  HEARTBEAT_MS,
  PROTOCOL_VERSION,
  type WorkerMessage,
  type WorkerTask,
} from "./worker-protocol.ts";

export interface ArchiveOptions {
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Path of the worker's program. Default: that of this installation. */
  readonly entry?: string;
}

/** Guests and the daemon have priority. */
const NICENESS = 10;
const SILENT_HEARTBEATS = 24;
/** To remove its lock. */
const CANCEL_GRACE_MS = 5_000;
const MAXIMUM_LINE_BYTES = 128 * 2 ** 20;
/** Their callers limit the long calls: write, restore and prune. One project gets half of the short ones. */
export const MAXIMUM_SHORT_CALLS = 8;
const PASSED_ON = /^(?:PATH|NODE_EXTRA_CA_CERTS|NODE_COMPILE_CACHE|SSL_CERT_(?:FILE|DIR)|(?:HTTPS?|NO)_PROXY)$/i;

export function createArchive({ clock, tasks, entry = workerEntry() }: ArchiveOptions): Archive {
  const shortCalls = createSlots(MAXIMUM_SHORT_CALLS);

  async function long<T>(target: TargetAccess, task: WorkerTask, call: ArchiveCall): Promise<T> {
    call.signal.throwIfAborted();
    const worker = await startWorker(entry);
    try {
      worker.stdin?.end(formatRequest({ version: PROTOCOL_VERSION, target, task }));
      return (await awaitResult(worker, call, { clock, tasks })) as T;
    } finally {
      if (call.signal.aborted) {
        worker.kill("SIGTERM");
        await atMost(clock, CANCEL_GRACE_MS, worker.ended);
      }
      // Not awaited: a file system that hangs may keep it for ever.
      worker.kill("SIGKILL");
    }
  }

  const short: typeof long = (target, task, call) =>
    shortCalls.run(call.signal, () => long(target, task, call), target.project);

  return {
    prepare: (target, call) => short(target, { method: "prepare" }, call),
    list: (target, call) => short(target, { method: "list" }, call),
    get: (target, id, call) => short(target, { method: "get", id }, call),
    delete: (target, ids, call) => short(target, { method: "delete", ids }, call),
    write: (target, request, call) => long(target, { method: "write", request }, call),
    restore: (target, request, call) => long(target, { method: "restore", request }, call),
    prune: (target, call) => long(target, { method: "prune" }, call),
  };
}

/** When run from source, it is in this folder; in a bundle, it is beside the entry point. */
function workerEntry(): string {
  return join(import.meta.dirname, import.meta.filename.endsWith(".ts") ? "main.ts" : "../backup-worker.js");
}

function startWorker(entry: string): Promise<ChildHandle> {
  const passedOn = Object.fromEntries(Object.entries(process.env).filter(([name]) => PASSED_ON.test(name)));
  return spawnProcess({
    command: process.execPath,
    args: [...NODE_FLAGS, entry],
    // Threads that wait for the disk must leave some for compression.
    environment: { ...passedOn, NODE_USE_SYSTEM_CA: "1", UV_THREADPOOL_SIZE: "8" },
    stdin: "pipe",
    stdout: "pipe",
    niceness: NICENESS,
    parentDeathSignal: "KILL",
  });
}

async function awaitResult(
  worker: ChildHandle,
  { signal, onProgress }: ArchiveCall,
  { clock, tasks }: ArchiveOptions,
): Promise<unknown> {
  const outcome = Promise.withResolvers<unknown>();
  let silentHeartbeats = 0;
  const lines = createLineSplitter({
    maximumBytes: MAXIMUM_LINE_BYTES,
    onLine(line) {
      silentHeartbeats = 0;
      const message = parseMessage(line);
      if (message?.kind === "progress") onProgress?.(message.progress);
      if (message?.kind === "result") outcome.resolve(message.result);
      if (message?.kind === "error") outcome.reject(toError(message));
    },
  });
  // All its output has been read then.
  worker.stdout?.on("data", lines.push).once("close", () => {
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

/** A library may print something else. */
function parseMessage(line: string): WorkerMessage | undefined {
  try {
    return JSON.parse(line) as WorkerMessage;
  } catch {
    return undefined;
  }
}

function toError({
  code,
  chain: [message = "", ...causes],
  hint,
}: Extract<WorkerMessage, { kind: "error" }>): BlixardError {
  const cause = causes.reduceRight<Error | undefined>((inner, text) => new Error(text, { cause: inner }), undefined);
  return new BlixardError(code in errorCodes ? code : "INTERNAL", message, { cause, hint });
}
