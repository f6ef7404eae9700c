/**
 * The one way to run work that no caller waits for. A failure ends or repeats that work, and never the process. It is
 * counted, logged, and remembered for `blixard node get`.
 *
 * Work whose error has a receiver, such as a waiting caller or a connection, is not a task. It passes the error on with
 * `.catch`.
 *
 * `node get` asks the node itself, because failures in the store would cause writes just when the store has a problem.
 * The model is the driver of background tasks in Oxide's Omicron.
 */
import { type Clock, isWithinLast } from "./clock.ts";
import { BlixardError, causeChain, type ErrorCode, toBlixardError } from "./errors.ts";
import type { TaskName } from "./task-names.ts";
import { atMost, type Backoff, backoffMs, pause } from "./waiting.ts";
import type { WakeSignal } from "./wake-signal.ts";

export interface Task {
  readonly name: TaskName;
  /** The VM that the work is for. */
  readonly vmId?: string | undefined;
  /** Anything else that it is for, such as "volume data". */
  readonly subject?: string | undefined;
  /** Logged once for failures in a row. Without it, other parts report the problem, and only bugs are logged. */
  readonly warning?: string;
  /** Log the warning as an error, because an operator must act at once. */
  readonly isUrgent?: boolean;
  /** So many failures in a row are normal, and do not cause the warning. Default 0. */
  readonly toleratedFailures?: number;
  /** When it is aborted, the work is not repeated, and only bugs count as failures. */
  readonly signal?: AbortSignal | undefined;
}

export interface RetriedTask extends Task {
  readonly clock: Clock;
  /** Delay after a failure. A number is a fixed delay in ms. Default: from 1 s to 30 s. */
  readonly backoff?: Backoff | number;
  /** Adds jitter to the delays, as in `backoffMs`. */
  readonly random?: () => number;
  /** Ends each delay early. */
  readonly wake?: WakeSignal;
  /** An attempt that lasts this long ends the failures in a row. For work that has no other sign of progress. */
  readonly stableAfterMs?: number;
}

/** @param onProgress ends the failures in a row. For attempts that last long, such as a watch */
type Attempt<T> = (signal: AbortSignal, onProgress: () => void) => Promise<T>;

export interface RunningTask {
  /** Resolves when the work has ended, also if it has failed. */
  readonly ended: Promise<void>;
}

/** Work that is repeated between `start` and `stop`. */
export interface Repetition extends AsyncDisposable {
  /** A second call has no effect. @param delayMs before the first pass. Default: it begins within this call */
  start(delayMs?: number): void;
  /** Resolves when the current pass has ended. */
  stop(): Promise<void>;
}

export interface Tasks {
  /** Does `work` once, outside the caller's trace. It begins within this call. */
  run(task: Task, work: () => Promise<unknown>): RunningTask;
  /**
   * Repeats `pass`, outside the caller's trace, until it is stopped or done. A failure is followed by the backoff.
   * @param pass returns the delay before the next pass in ms. Infinity waits for `wake`
   */
  repeat(task: RetriedTask, pass: Attempt<number | "done">): Repetition;
  /** Repeats `attempt` until it succeeds. For a step of another task. @throws only the reason of the signal */
  retry<T>(task: RetriedTask & { readonly signal: AbortSignal }, attempt: Attempt<T>): Promise<T>;
  /** The latest failure comes first. Work that is not repeated is listed for 15 minutes. At most 100. */
  failing(): readonly TaskFailure[];
}

export interface TaskFailure extends Pick<Task, "name" | "vmId" | "subject"> {
  /** The number of failures in a row. */
  readonly failures: number;
  readonly code: ErrorCode;
  /** The last error with its causes. */
  readonly message: string;
  /** Unix time in ms. */
  readonly timeMs: number;
  /** Unix time in ms. Undefined: the work is not repeated. */
  readonly retryTimeMs: number | undefined;
}

/** A process reports its tasks through these functions. */
export interface TasksOptions {
  /** Unix time in ms. */
  readonly now: () => number;
  readonly log: (level: "warn" | "error", message: string, task: Task, error: unknown) => void;
  /** Called when the first task with this name begins. */
  readonly countersOf?: (name: TaskName) => TaskCounters;
  /** Calls `work` outside any trace. */
  readonly detach?: <T>(work: () => T) => T;
}

interface TaskCounters {
  readonly failures: { add(count: number): void };
  /** Tasks that are being retried. */
  readonly failing: { add(count: number): void };
}

const DEFAULT_BACKOFF = { initialMs: 1_000, maximumMs: 30_000 };
const MAXIMUM_REMEMBERED = 100;
const REMEMBER_MS = 15 * 60_000;
const MAXIMUM_MESSAGE_LENGTH = 1_000;

export function createTasks({ now, log, countersOf, detach = (work) => work() }: TasksOptions): Tasks {
  /** The oldest comes first. */
  const remembered = new Map<string | symbol, TaskFailure>();
  const counters = new Map<TaskName, TaskCounters | undefined>();
  const count = ({ name }: Task): TaskCounters | undefined =>
    counters.getOrInsertComputed(name, () => countersOf?.(name));
  const isCurrent = ({ timeMs, retryTimeMs }: TaskFailure): boolean =>
    retryTimeMs !== undefined || isWithinLast(REMEMBER_MS, timeMs, now());

  function record(
    key: string | symbol,
    task: Task,
    error: unknown,
    before: TaskFailure | undefined,
    retryInMs?: number,
  ): TaskFailure {
    const { name, vmId, subject, warning, toleratedFailures = 0 } = task;
    const timeMs = now();
    const retryTimeMs = retryInMs === undefined ? undefined : timeMs + retryInMs;
    const failures = (before?.failures ?? 0) + 1;
    const message = causeChain(error).join(": ").slice(0, MAXIMUM_MESSAGE_LENGTH);
    const failure = { name, vmId, subject, failures, code: toBlixardError(error).code, message, timeMs, retryTimeMs };
    remembered.delete(key);
    remembered.set(key, failure);
    const [oldest = key] = remembered.keys();
    if (remembered.size > MAXIMUM_REMEMBERED) remembered.delete(oldest);
    count(task)?.failures.add(1);
    if (isBug(error)) {
      if (message !== before?.message) log("error", `the task ${name} has failed unexpectedly`, task, error);
    } else if (warning !== undefined && failures === toleratedFailures + 1) {
      log(task.isUrgent === true ? "error" : "warn", warning, task, error);
    }
    return failure;
  }

  async function runOnce(task: Task, work: () => Promise<unknown>): Promise<void> {
    count(task);
    try {
      await work();
      if (remembered.size > 0) remembered.delete(keyOf(task));
    } catch (error) {
      if (task.signal?.aborted === true && !isBug(error)) return;
      const before = remembered.get(keyOf(task));
      record(keyOf(task), task, error, before !== undefined && isCurrent(before) ? before : undefined);
    }
  }

  async function retry<T>(task: RetriedTask, signal: AbortSignal, attempt: Attempt<T>): Promise<T> {
    const { clock, backoff = DEFAULT_BACKOFF, random, stableAfterMs } = task;
    const failing = count(task)?.failing;
    const key = Symbol();
    let last: TaskFailure | undefined;
    function forget(): void {
      if (last === undefined) return;
      last = undefined;
      remembered.delete(key);
      failing?.add(-1);
    }
    try {
      for (;;) {
        signal.throwIfAborted();
        try {
          const running = attempt(signal, forget);
          if (last !== undefined && stableAfterMs !== undefined)
            await atMost(clock, stableAfterMs, running).then(forget);
          return await running;
        } catch (error) {
          if (signal.aborted && !isBug(error)) continue;
          const delayMs = typeof backoff === "number" ? backoff : backoffMs(last?.failures ?? 0, backoff, random);
          if (last === undefined) failing?.add(1);
          last = record(key, task, error, last, delayMs);
          await wait(task, delayMs, signal);
        }
      }
    } finally {
      forget();
    }
  }

  return {
    run: (task, work) => ({ ended: detach(() => runOnce(task, work)) }),
    repeat: (task, pass) => createRepetition(task, detach, (signal) => retry(task, signal, pass)),
    retry: (task, attempt) => retry(task, task.signal, attempt),
    failing: () => [...remembered.values()].filter(isCurrent).toReversed(),
  };
}

/** @param retriedPass throws only when its signal is aborted */
function createRepetition(
  task: RetriedTask,
  detach: <T>(work: () => T) => T,
  retriedPass: (signal: AbortSignal) => Promise<number | "done">,
): Repetition {
  const stopping = new AbortController();
  const signal = task.signal === undefined ? stopping.signal : AbortSignal.any([task.signal, stopping.signal]);
  let running: Promise<void> | undefined;

  async function loop(firstDelayMs: number): Promise<void> {
    if (firstDelayMs > 0) await wait(task, firstDelayMs, signal);
    while (!signal.aborted) {
      const next = await retriedPass(signal).catch(() => "done" as const);
      if (next === "done") return;
      await wait(task, next, signal);
    }
  }

  async function stop(): Promise<void> {
    stopping.abort();
    await running;
  }

  return {
    start(delayMs = 0) {
      running ??= detach(() => loop(delayMs));
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/** Returns whether the error shows a mistake in the program, not a problem of the machine, the network or a guest. */
export function isBug(error: unknown): boolean {
  if (error instanceof BlixardError)
    return error.code === "INTERNAL" && (error.cause === undefined || isBug(error.cause));
  return error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError;
}

function wait({ clock, wake }: RetriedTask, delayMs: number, signal: AbortSignal): Promise<unknown> {
  if (wake === undefined) return pause(clock, delayMs, signal);
  return wake.wait(signal, delayMs === Infinity ? undefined : clock.monotonicMs() + delayMs);
}

/** Work that is not repeated continues the failures of the same work before it. */
function keyOf({ name, vmId, subject, warning }: Task): string {
  return [name, vmId, subject, warning].join("\n");
}
