/**
 * Lets the daemon open the folders of targets, although their file systems may hang at any moment. A call into one would
 * keep one of the daemon's four threads until it returns. So a process makes all such calls (`folder-opener.ts`). The
 * daemon opens that process's descriptor again through /proc, for which the kernel does not ask the file system.
 */
import { open } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { createSlots } from "#base/slots.ts";
import { succeeds, unlessAborted, withDeadline } from "#base/waiting.ts";
import { O_PATH } from "#process/foreign-folder.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import { readLines } from "#process/line-splitter.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { errorMessageSchema, toError } from "./worker-protocol.ts";

export interface FolderCall {
  readonly path: string;
  readonly project: string;
  readonly signal: AbortSignal;
}

export interface Opening {
  readonly user: JailUser;
  /** A missing folder is created, and an empty one of root is given to the user. */
  readonly mayCreate: boolean;
}

export interface OpenFolder extends AsyncDisposable {
  readonly path: string;
  readonly descriptor: number;
  /** With `mayCreate`, these are the entries of a target that root has copied, and that the user may get. */
  readonly copiedNames: readonly string[];
}

/** Methods follow no link, and throw BlixardError BACKUP_TARGET_UNAVAILABLE, BACKUP_TARGET_REFUSED or BACKUP_TARGET_FULL. */
export interface FolderAccess {
  open(call: FolderCall, opening: Opening): Promise<OpenFolder>;
  /** @throws BlixardError also BACKUP_TARGET_TAKEN */
  refuseTargetAbove(call: FolderCall): Promise<void>;
  /** Removes the folder if it has only empty folders of a former target. Resolves with whether it is gone. */
  removeEmpty(call: FolderCall): Promise<boolean>;
}

type OpenerWork =
  | { readonly kind: "look_above" | "remove_empty" }
  | { readonly kind: "open"; readonly opening: Opening };

export type OpenerTask = OpenerWork & { readonly path: string };

const answerSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.enum(["done", "kept"]) }),
  z.object({ kind: z.literal("opened"), descriptor: z.int(), copiedNames: z.array(z.string()) }),
  errorMessageSchema,
]);
export type OpenerAnswer = z.output<typeof answerSchema>;
type Outcome = OpenFolder | "done" | "kept";

/** The check of a new target has a little more time, so its error can name the folder. */
const TIMEOUT_MS = 20_000;
/** Some file systems keep even a process that is killed. */
export const MAXIMUM_OPENERS = 64;
const MAXIMUM_LINE_BYTES = 2 ** 20;

export function createFolderAccess(clock: Clock): FolderAccess {
  const processes = createSlots(MAXIMUM_OPENERS);
  /** Each path has one opener at a time, so one that hangs takes one slot. */
  const running = new Map<string, Promise<unknown>>();

  async function ask({ path, project }: FolderCall, work: OpenerWork, signal: AbortSignal) {
    for (let other = running.get(path); other !== undefined; other = running.get(path))
      await unlessAborted(other, signal);
    const outcome = Promise.withResolvers<Outcome>();
    async function runOpener(): Promise<void> {
      const opener = await startOpener({ path, ...work });
      await takeFolder(opener, path, signal).then(outcome.resolve, outcome.reject);
      opener.kill("SIGKILL");
      await opener.ended;
    }
    const turn = processes.run(signal, runOpener, project).catch(outcome.reject);
    running.set(path, succeeds(turn.finally(() => running.delete(path))));
    return outcome.promise;
  }

  const askInTime = (call: FolderCall, work: OpenerWork): Promise<Outcome> =>
    withDeadline(clock, TIMEOUT_MS, call.signal, (limited) =>
      ask(call, work, limited).catch((error: unknown) => {
        throw limited.aborted && !call.signal.aborted ? silent(call.path) : error;
      }),
    );

  return {
    async open(call, opening) {
      const folder = await askInTime(call, { kind: "open", opening });
      if (typeof folder === "string") throw new BlixardError("INTERNAL", `the opener has not opened ${call.path}`);
      return folder;
    },
    refuseTargetAbove: async (call) => void (await askInTime(call, { kind: "look_above" })),
    removeEmpty: async (call) => (await askInTime(call, { kind: "remove_empty" })) === "done",
  };
}

function startOpener(task: OpenerTask): Promise<ChildHandle> {
  // When run from source, it is in this folder; in a bundle, it is beside the entry point.
  const entry = import.meta.filename.endsWith(".ts") ? "folder-opener.ts" : "../folder-opener.js";
  return spawnProcess({
    command: process.execPath,
    args: [...NODE_FLAGS.resident, join(import.meta.dirname, entry), JSON.stringify(task)],
    stdin: "pipe",
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
}

async function takeFolder(opener: ChildHandle, path: string, signal: AbortSignal): Promise<Outcome> {
  const line = Promise.withResolvers<string>();
  if (opener.stdout !== undefined) readLines(opener.stdout, MAXIMUM_LINE_BYTES, line.resolve);
  const text = await unlessAborted(Promise.race([line.promise, opener.exited.then(() => "")]), signal);
  const answer = matchJson(answerSchema, text);
  if (answer === undefined) {
    throw new BlixardError("BACKUP_INTERRUPTED", `the process that opens ${path} has not answered`, {
      cause: opener.stderrTail() === "" ? undefined : new Error(opener.stderrTail()),
      hint: "Try again.",
    });
  }
  if (answer.kind === "error") throw toError(answer);
  if (answer.kind !== "opened") return answer.kind;
  const handle = await open(`/proc/${opener.pid}/fd/${answer.descriptor}`, O_PATH);
  return { path, descriptor: handle.fd, copiedNames: answer.copiedNames, [Symbol.asyncDispose]: () => handle.close() };
}

function silent(path: string): BlixardError {
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", `${path} did not answer within ${TIMEOUT_MS / 1000} s`, {
    hint: "Check its file system. If that is on a server, check the server and the network.",
  });
}
