/**
 * Ends a process with SIGTERM and, after a timeout, with SIGKILL. Uses its identity, so it never hits another process.
 */
import { readdirSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { unlessThrown } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { isAlive, type ProcessIdentity } from "./identity.ts";

export interface EndProcessOptions {
  /** Time between SIGTERM and SIGKILL. 0: SIGKILL at once. */
  readonly graceMs: number;
  /** Also waits for threads that outlast the first one in a slow write. Until they end, its files stay locked. */
  readonly waitsForThreads?: boolean;
  /** Resolves when a child process has ended. Other processes are polled every 20 ms. */
  readonly exited?: Promise<unknown>;
}

export type EndOutcome = "gone_before" | "obeyed" | "forced" | "still_there";

const POLL_MS = 20;
/** A process in uninterruptible sleep ends late. */
const KILL_WAIT_MS = 5_000;

export async function endProcess(identity: ProcessIdentity, options: EndProcessOptions): Promise<EndOutcome> {
  if (!signalProcess(identity, options.graceMs > 0 ? "SIGTERM" : "SIGKILL")) return "gone_before";
  if (options.graceMs > 0) {
    if (await isGoneWithin(identity, options.graceMs, options)) return "obeyed";
    signalProcess(identity, "SIGKILL");
  }
  const gone = await isGoneWithin(identity, KILL_WAIT_MS, options);
  return gone ? "forced" : "still_there";
}

/** Returns whether the process existed. */
export function signalProcess(identity: ProcessIdentity, signal: NodeJS.Signals): boolean {
  if (!isAlive(identity)) return false;
  try {
    process.kill(identity.pid, signal);
    return true;
  } catch (error) {
    // It ended between the check and the signal.
    if (systemCodeOf(error) === "ESRCH") return false;
    throw error;
  }
}

async function isGoneWithin(
  identity: ProcessIdentity,
  timeoutMs: number,
  { exited, waitsForThreads = false }: EndProcessOptions,
): Promise<boolean> {
  const end = performance.now() + timeoutMs;
  let gone = false;
  const exit = exited?.then(() => (gone = true));
  while (!gone && (isAlive(identity) || (waitsForThreads && hasThreads(identity)))) {
    const leftMs = end - performance.now();
    if (leftMs <= 0) return false;
    const wait = delay(Math.min(POLL_MS, leftMs));
    await (exit === undefined ? wait : Promise.race([wait, exit]));
  }
  return true;
}

/** The first thread of a process may end before the others, which then still hold its files and their locks. */
export function hasThreads({ pid }: Pick<ProcessIdentity, "pid">): boolean {
  return unlessThrown(() => readdirSync(`/proc/${pid}/task`).length > 1) ?? false;
}
