/** The way from the daemon to the files of its history: to another thread, or to memory in this one. */
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { HistoryFiles, HistoryLimits } from "./history-files.ts";

export type Method = keyof HistoryFiles;

export interface HistoryLink {
  /** Calls are answered in their order. @param moved these buffers are of no use to the caller afterwards */
  call<Name extends Method>(
    method: Name,
    args: Parameters<HistoryFiles[Name]>,
    moved?: readonly ArrayBuffer[],
  ): Promise<ReturnType<HistoryFiles[Name]>>;
  close(): Promise<void>;
}

export interface ThreadSettings {
  readonly directory: string;
  readonly limits: HistoryLimits;
}

export interface Question {
  readonly method: Method;
  readonly args: readonly unknown[];
}

export type Answer = { readonly result: unknown } | { readonly error: Error };

/** If it needs more, only the thread ends. With a low limit, V8 also lets the heap grow less. */
const HEAP = { maxOldGenerationSizeMb: 96 };
const RESTART_DELAY_MS = 5_000;

export function callFiles(files: HistoryFiles, { method, args }: Question): unknown {
  return (files[method] as (...args: readonly unknown[]) => unknown)(...args);
}

/** For the simulator and for tests. It blocks this thread. */
export function linkDirectly(files: HistoryFiles): HistoryLink {
  return {
    call: async (method, args) => callFiles(files, { method, args }) as never,
    close: async () => files.close(),
  };
}

/** The thread starts with the first call, and again after it has failed. */
export function linkToThread(
  settings: ThreadSettings,
  clock: Pick<Clock, "monotonicMs">,
  entryPath = threadEntry(),
): HistoryLink {
  const waiting: PromiseWithResolvers<never>[] = [];
  let thread: Worker | undefined;
  let failure: { readonly error: BlixardError; readonly untilMs: number } | undefined;

  function start(): Worker {
    const worker = new Worker(entryPath, { workerData: settings, resourceLimits: HEAP, execArgv: [] });
    let cause: unknown;
    worker.on("message", (answer: Answer) => {
      const caller = waiting.shift();
      if (waiting.length === 0) worker.unref();
      if ("error" in answer) caller?.reject(unusable(settings.directory, answer.error));
      else caller?.resolve(answer.result as never);
    });
    worker.on("error", (error) => (cause = error));
    worker.on("exit", () => {
      thread = undefined;
      failure ??= { error: unusable(settings.directory, cause), untilMs: clock.monotonicMs() + RESTART_DELAY_MS };
      for (const caller of waiting.splice(0)) caller.reject(failure.error);
    });
    return worker;
  }

  const call: HistoryLink["call"] = async (method, args, moved = []) => {
    if (failure !== undefined && clock.monotonicMs() < failure.untilMs) throw failure.error;
    failure = undefined;
    thread ??= start();
    thread.postMessage({ method, args } satisfies Question, moved);
    thread.ref();
    const caller = Promise.withResolvers<never>();
    waiting.push(caller);
    return caller.promise;
  };

  return {
    call,
    async close() {
      const closing = thread && call("close", []);
      failure = { error: unusable(settings.directory, "the node is stopping"), untilMs: Infinity };
      try {
        await closing;
      } finally {
        await thread?.terminate();
      }
    },
  };
}

/** When run from source, it is in this folder; in a bundle, it is beside the entry point. */
function threadEntry(): string {
  return join(import.meta.dirname, import.meta.filename.endsWith(".ts") ? "main.ts" : "../history-thread.js");
}

function unusable(directory: string, cause: unknown): BlixardError {
  return new BlixardError("DATA_DIRECTORY_UNUSABLE", `the history in ${directory} cannot be used`, {
    cause,
    hint: "Check the disk, and that the node's user owns this folder. You can delete it, which costs only the history.",
  });
}
