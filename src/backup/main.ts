/** The worker: does one call of the archive, and ends. SIGTERM cancels it. */
import { setMaxListeners } from "node:events";
import { createInterface } from "node:readline";
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { createStderrTasks } from "#process/stderr-tasks.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { ArchiveCall } from "./archive.ts";
import { createDirectArchive } from "./direct-archive.ts";
import type { JobHost } from "./jobs/job-host.ts";
import {
  HEARTBEAT_MS,
  parseRequest,
  PROTOCOL_VERSION,
  type WorkerGrant,
  type WorkerMessage,
  type WorkerRequest,
} from "./worker-protocol.ts";

function send(message: WorkerMessage, onSent?: () => void): void {
  process.stdout.write(`${JSON.stringify(message)}\n`, onSent);
}

const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

async function readLine(): Promise<string> {
  const line = await input.next();
  if (line.done === true) throw new BlixardError("BACKUP_INTERRUPTED", "the worker has lost its daemon");
  return line.value;
}

function hostOf({ holder, descriptors }: WorkerGrant): JobHost {
  const descriptorOf = (path: string): number => descriptors[path] ?? -1;
  // The daemon closes the files, and gives new ones their names.
  const fileAt = async (path: string) => ({
    fd: descriptorOf(path),
    async commit() {},
    async [Symbol.asyncDispose]() {},
  });
  return {
    holder,
    async isRunning(other) {
      send({ kind: "isRunning", ...other });
      return (await readLine()) !== "false";
    },
    openFile: fileAt,
    createFile: fileAt,
    findSocket: (path) => `/proc/self/fd/${descriptorOf(path)}`,
  };
}

function perform(
  { version, target, task, ...grant }: WorkerRequest & WorkerGrant,
  call: ArchiveCall,
): Promise<unknown> {
  if (version !== PROTOCOL_VERSION) {
    const message = "Blixard was upgraded on this node, but the node runs the earlier release";
    throw new BlixardError("VERSION_UNSUPPORTED", message, {
      hint: "Restart the node. Its guests keep running.",
    });
  }
  const archive = createDirectArchive({ clock: createSystemClock(), tasks: createStderrTasks(), host: hostOf(grant) });
  switch (task.method) {
    case "get":
      return archive.get(target, task.id, call);
    case "delete":
      return archive.delete(target, task.ids, call);
    case "write":
      return archive.write(target, task.request, call);
    case "restore":
      return archive.restore(target, task.request, call);
    case "scrub":
      return archive.scrub(target, task.request, call);
    default:
      return archive[task.method](target, call);
  }
}

async function run(): Promise<WorkerMessage> {
  const cancelling = new AbortController();
  setMaxListeners(0, cancelling.signal);
  process.on("SIGTERM", () => cancelling.abort(new BlixardError("BACKUP_INTERRUPTED", "the worker was told to stop")));
  setInterval(() => send({ kind: "alive" }), HEARTBEAT_MS);
  const call: ArchiveCall = {
    signal: cancelling.signal,
    onProgress: (progress) => send({ kind: "progress", progress }),
  };
  try {
    return { kind: "result", result: await perform(parseRequest(await readLine()), call) };
  } catch (error) {
    const { code, hint } = toBlixardError(error);
    return { kind: "error", code, chain: causeChain(error), hint };
  }
}

send(await run(), () => process.exit(0));
