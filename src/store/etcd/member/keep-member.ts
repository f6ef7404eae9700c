/**
 * Keeps a member running that has served: starts it again when its process has ended, when this is requested, and when
 * somebody has removed its sockets.
 *
 *   ready ─► (process ended) ─► waiting ─► starting ─► ready
 *                                  └─► failed, removed: no further start
 */
import { existsSync } from "node:fs";
import { BlixardError, withContext } from "#base/errors.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import type { ExitStatus } from "#process/spawn.ts";
import { isFinalProblem } from "./etcd-failure.ts";
import { endMember, type MemberOptions, type PreparedMember, type RunningMember } from "./prepare-member.ts";

export type MemberState =
  | { readonly kind: "stopped" | "starting" | "ready" | "removed" }
  | { readonly kind: "waiting" | "failed"; readonly error: BlixardError };

export interface MemberExit {
  readonly pid: number;
  readonly code: number | undefined;
  readonly error: BlixardError;
  /** True if the member will be restarted. */
  readonly restarting: boolean;
}

export interface KeepMemberOptions extends Pick<MemberOptions, "clock" | "logger"> {
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  /** Called after every unexpected exit, before the restart, and when it turns out that no restart can succeed. */
  readonly onExit?: (exit: MemberExit) => void;
}

export interface KeptMember {
  readonly state: MemberState;
  /** False also while it is being restarted. */
  readonly isRunning: boolean;
  /** Undefined while no process runs. */
  readonly pid: number | undefined;
  /** Resolves when it is ready again. @throws BlixardError STORE_UNAVAILABLE; restarting continues */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

const SOCKET_CHECK_MS = 1_000;
const RESTART = { initialMs: 200, maximumMs: 10_000 };
/** After a run of this length, the delay before a restart is short again. */
const STABLE_MS = 60_000;

/** @param socketPath client socket of the member */
export function keepMember(
  member: PreparedMember,
  first: RunningMember,
  socketPath: string,
  { clock, random, logger, onExit }: KeepMemberOptions,
): KeptMember {
  const stopping = new AbortController();
  const { signal } = stopping;
  let state: MemberState = { kind: "ready" };
  let running: RunningMember | undefined = first;
  /** Set while the process is ended only to start it again. */
  let requestedRestart: PromiseWithResolvers<void> | undefined;
  let failures = 0;
  const socketWatch = setInterval(restartWithoutSocket, SOCKET_CHECK_MS);
  socketWatch.unref();
  const keeping = keepRunning().catch((error: unknown) => {
    state = { kind: "failed", error: withContext(error, "stopped monitoring the consensus member") };
    logger.error("stopped monitoring the consensus member", {}, error);
  });

  async function keepRunning(): Promise<void> {
    while (running !== undefined) {
      const ended = running;
      const exit = await ended.child.exited;
      if (signal.aborted) return;
      running = undefined;
      if (clock.monotonicMs() - ended.startedAtMs > STABLE_MS) failures = 0;
      running = await startSuccessor(ended, exit);
      if (signal.aborted) return await endRunning();
    }
  }

  /** Undefined if the member was stopped, or if another attempt makes no sense. */
  async function startSuccessor({ child }: RunningMember, exit: ExitStatus): Promise<RunningMember | undefined> {
    /** A crash may look like damaged data. Only a start that fails proves it. */
    let hasFailedToStart = requestedRestart !== undefined;
    const isFinal = (error: BlixardError): boolean => isFinalProblem(error, hasFailedToStart);
    const report = (error: BlixardError): void =>
      onExit?.({ pid: child.pid, code: exit.code, error, restarting: !isFinal(error) });
    let next =
      requestedRestart === undefined ? await member.explainExit(exit) : await launchAsRequested(requestedRestart);
    if (next instanceof BlixardError && !signal.aborted) report(next);
    while (next instanceof BlixardError && !signal.aborted) {
      if (isFinal(next)) return giveUp(next);
      state = { kind: "waiting", error: next };
      logger.warn("the consensus member ended; restarting it", {}, next);
      await pause(clock, backoffMs(failures++, RESTART, random), signal);
      if (!signal.aborted) next = await launch();
      hasFailedToStart = true;
      if (next instanceof BlixardError && isFinal(next)) report(next);
    }
    return next instanceof BlixardError ? undefined : next;
  }

  async function launchAsRequested(request: PromiseWithResolvers<void>): Promise<RunningMember | BlixardError> {
    state = { kind: "starting" };
    requestedRestart = undefined;
    const next = await launch();
    if (next instanceof BlixardError) request.reject(next);
    else request.resolve();
    return next;
  }

  /** Resolves with the reason if it does not start. */
  async function launch(): Promise<RunningMember | BlixardError> {
    try {
      const next = await member.launch(signal);
      state = { kind: "ready" };
      return next;
    } catch (error) {
      return error instanceof BlixardError ? error : withContext(error, "the consensus member does not start");
    }
  }

  function giveUp(error: BlixardError): undefined {
    if (error.code === "MEMBER_REMOVED") {
      state = { kind: "removed" };
      logger.info("this node's consensus member was removed from its cluster and is not started again");
    } else {
      state = { kind: "failed", error };
      logger.error("the consensus member cannot run", {}, error);
    }
  }

  /** etcd creates its sockets only at startup. Without them, new clients cannot connect. */
  function restartWithoutSocket(): void {
    if (state.kind !== "ready" || running === undefined || requestedRestart !== undefined) return;
    if (existsSync(socketPath)) return;
    logger.warn(`${socketPath} was removed; restarting the consensus member to create it again`);
    // A start that fails is logged and repeated, so nobody has to wait for this.
    restart().catch(() => undefined);
    state = { kind: "starting" };
  }

  async function restart(): Promise<void> {
    if (running === undefined || requestedRestart !== undefined) throw notRunning();
    requestedRestart = Promise.withResolvers<void>();
    await Promise.all([endMember(running), requestedRestart.promise]);
  }

  async function endRunning(): Promise<void> {
    if (running !== undefined) await endMember(running);
    running = undefined;
  }

  return {
    get state() {
      return state;
    },
    get isRunning() {
      return running !== undefined && requestedRestart === undefined;
    },
    get pid() {
      return running?.child.pid;
    },
    restart,
    async stop() {
      stopping.abort();
      clearInterval(socketWatch);
      requestedRestart?.reject(new BlixardError("CANCELLED", "the consensus member is being stopped"));
      await endRunning();
      await keeping;
      state = { kind: "stopped" };
    },
  };
}

export function notRunning(): BlixardError {
  return new BlixardError("STORE_UNAVAILABLE", "the consensus member is not running");
}
