/**
 * Keeps one program running that outlives the daemon. The next daemon takes it over. The program is started again when
 * it ends or hangs, and replaced when its version differs.
 */
import { closeSync, openSync } from "node:fs";
import { basename } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, backoffMs, pause, succeeds, unlessAborted, untilNextIntervalMs, withDeadline } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { isAlive } from "../identity.ts";
import { signalProcess } from "../kill-ladder.ts";
import { readOrEmptySync } from "../read-file.ts";
import type { ChildHandle } from "../spawn.ts";
import { type KeptCommand, startKeptProcess, waitForGreeting } from "./kept-process.ts";
import {
  type ProgramProcess,
  readLastWords,
  recordPathOf,
  removeProgram,
  stderrPathOf,
  STOP_GRACE_MS,
  trimStderr,
} from "./program-directory.ts";
import { noteOf, openProcesses, type Overlap } from "./program-processes.ts";

export type { ProgramProcess };

/** Starts the process before it waits for anything. Resolves when it is ready. */
export type StartProcess = (command: Omit<KeptCommand, "stderr">) => Promise<ProgramProcess>;

export interface Launch {
  /** The folder of the new process, for example for its configuration and its socket. */
  readonly dir: string;
  /** The process that serves meanwhile. There is none without `overlap`. */
  readonly previous: ProgramProcess | undefined;
}

export interface ProgramVersion {
  /** Everything that makes a running process outdated when it changes. */
  readonly version: string;
  /** Prepares what the process needs, calls `start` once, and completes the set-up. */
  launch(start: StartProcess, launch: Launch): Promise<unknown>;
}

export interface KeepProgramOptions extends ProgramVersion {
  /** It must exist, and the program must not be able to write it: see `makeProgramDirectory`. */
  readonly dir: string;
  /** Messages name the program like this: "the name server". */
  readonly title: string;
  /**
   * Resolves if the process answers. It is ready at its first answer, and hangs when it misses three in a row. Without
   * a probe, it is ready when it writes to stdout, which is then closed.
   */
  probe?(process: ProgramProcess, signal: AbortSignal): Promise<unknown>;
  /** Default 5 s. A probe may also take this long. */
  readonly probeIntervalMs?: number;
  /** The time between SIGTERM and SIGKILL. Default 3 s. */
  readonly stopGraceMs?: number;
  /**
   * The process is replaced when it runs a program or a library whose name contains this, and an upgrade has replaced that
   * file. So a security update takes effect.
   */
  readonly followsUpgradesOf?: string;
  /** A new process starts beside the old one, which serves until the new one is ready. Default: the old one stops first. */
  readonly overlap?: Overlap;
  /** The serving process has ended or hung. */
  onRestart?(): void;
  /** The result of `serving` or `finishing` has changed. */
  onChange?(): void;
  readonly clock: Clock;
  readonly logger: {
    warn(message: string): void;
    error(message: string, attributes: Record<string, never>, error: unknown): void;
  };
  readonly tasks: Tasks;
}

export interface KeptProgram {
  /** Of several updates during one start, only the last is started. */
  update(version: ProgramVersion): void;
  /** Resolves with true when the latest version serves, and with false if its start has failed. That is retried. */
  settled(): Promise<boolean>;
  serving(): ProgramProcess | undefined;
  /** The replaced processes that still work, the oldest first. */
  finishing(): readonly ProgramProcess[];
  /** Returns whether a process serves and has got it. One that is starting gets it when it is ready. */
  signal(signal: NodeJS.Signals): boolean;
  /** Returns why the latest version does not run, with a fix. */
  problem(): string | undefined;
  /** The program goes on. */
  release(): Promise<void>;
  /** Ends all its processes, and deletes its directory. Idempotent. */
  remove(): Promise<void>;
}

/** The daemon gets no exit event for a process that an earlier daemon has started. It checks those at this interval. */
const WATCH_INTERVAL_MS = 1_000;
const PROBE_INTERVAL_MS = 5_000;
const START_TIMEOUT_MS = 30_000;
const MAXIMUM_MISSED_PROBES = 3;
const READY_BACKOFF = { initialMs: 4, maximumMs: 50 };
const RESTART_BACKOFF = { initialMs: 200, maximumMs: 5_000 };

export function keepProgram(options: KeepProgramOptions): KeptProgram {
  const { title, overlap, clock, logger, probeIntervalMs = PROBE_INTERVAL_MS, stopGraceMs = STOP_GRACE_MS } = options;
  const processes = openProcesses(options.dir, overlap, () => options.onChange?.());
  const adopted = processes.serving();
  const wake = createWakeSignal(clock);
  const signalsDuringStart = new Set<NodeJS.Signals>();
  let wanted: ProgramVersion = options;
  let outcome: PromiseWithResolvers<boolean> | undefined;
  let problem: string | undefined;
  let isReleased = false;
  /** Starts of the wanted version since a process of it has last proved stable. */
  let starts = 0;
  let nextStartMs = 0;
  let probedMs = clock.monotonicMs();
  let missedProbes = 0;

  const isCurrent = (): boolean => processes.serving()?.version === wanted.version;

  function serving(): ProgramProcess | undefined {
    const process = processes.serving();
    return process !== undefined && isAlive(process.identity) ? process : undefined;
  }

  function settle(serves: boolean): void {
    outcome?.resolve(serves);
    outcome = undefined;
  }

  async function watch(process: ProgramProcess, signal: AbortSignal): Promise<void> {
    // Passes happen at whole intervals, and their timers are not exact.
    if (clock.monotonicMs() - probedMs > probeIntervalMs * 0.9 && isAlive(process.identity)) {
      probedMs = clock.monotonicMs();
      trimStderr(process.dir);
      missedProbes = (await succeeds(ask(options, process, signal))) ? 0 : missedProbes + 1;
      signal.throwIfAborted();
      if (missedProbes === 0 && isCurrent()) starts = 0;
      if (runsReplacedFile(process, options.followsUpgradesOf)) return processes.remove(process, stopGraceMs);
    }
    const hangs = missedProbes >= MAXIMUM_MISSED_PROBES;
    if (!hangs && isAlive(process.identity)) return;
    const what = hangs ? "does not answer" : "has ended";
    logger.warn(`${title} ${what}, and is started again: ${readLastWords(process.dir)}`);
    options.onRestart?.();
    await processes.remove(process, 0);
  }

  async function replace(target: ProgramVersion): Promise<void> {
    const old = processes.serving();
    if (old !== undefined && overlap === undefined) await processes.remove(old, stopGraceMs);
    const dir = processes.prepare();
    let started: ProgramProcess | undefined;
    const start: StartProcess = async (command) => {
      const child = await spawnIn(dir, target.version, { stdout: options.probe ? "ignore" : "pipe", ...command });
      child.ended.then(wake.wake, wake.wake);
      const process = { dir, version: target.version, identity: child.identity };
      await waitUntilReady(child, process, options);
      return (started = process);
    };
    signalsDuringStart.clear();
    await target.launch(start, { dir, previous: serving() });
    if (started === undefined) throw new BlixardError("INTERNAL", `${title} was not started`);
    for (const signal of signalsDuringStart) signalProcess(started.identity, signal);
    probedMs = clock.monotonicMs();
    missedProbes = 0;
    processes.promote(started);
  }

  async function attempt(target: ProgramVersion): Promise<void> {
    try {
      await replace(target);
    } catch (error) {
      if (target.version !== wanted.version) return;
      const text = `${title} ${serving() ? "runs without its latest change" : "does not run"}: ${messageWithHint(error)}`;
      if (problem === undefined || starts === 0) logger.error(`${title} cannot start`, {}, error);
      problem = text;
    }
    if (target.version === wanted.version) nextStartMs = clock.monotonicMs() + backoffMs(starts++, RESTART_BACKOFF);
  }

  async function pass(signal: AbortSignal): Promise<number> {
    await processes.tidy();
    const process = processes.serving();
    if (process !== undefined) await watch(process, signal);
    if (!isCurrent() && clock.monotonicMs() >= nextStartMs && !signal.aborted) {
      await attempt(wanted);
      await processes.tidy();
    }
    if (isCurrent()) problem = undefined;
    if (isCurrent() || (problem !== undefined && starts > 0)) settle(isCurrent());
    const mustPoll = processes.serving() === adopted || processes.replaced().length > 0;
    // All programs use the same moments, so that hundreds of them wake the daemon once.
    const restMs = untilNextIntervalMs(clock, 0, Math.min(probeIntervalMs, mustPoll ? WATCH_INTERVAL_MS : Infinity));
    return isCurrent() ? restMs : Math.max(0, Math.min(restMs, nextStartMs - clock.monotonicMs()));
  }

  const task = { name: "kept_programs", subject: title, warning: `cannot keep ${title}`, clock, wake } as const;
  const keeping = options.tasks.repeat(task, (signal) =>
    pass(signal).catch((error: unknown) => {
      settle(false);
      throw error;
    }),
  );
  keeping.start();

  async function release(): Promise<void> {
    isReleased = true;
    await keeping.stop();
    settle(false);
  }

  return {
    update(next) {
      const isNew = next.version !== wanted.version;
      wanted = next;
      if (!isNew) return;
      starts = 0;
      nextStartMs = 0;
      wake.wake();
    },
    settled() {
      if (isReleased) return Promise.resolve(false);
      wake.wake();
      return (outcome ??= Promise.withResolvers()).promise;
    },
    serving,
    finishing: () => processes.replaced().filter(({ identity }) => isAlive(identity)),
    signal(signal) {
      signalsDuringStart.add(signal);
      const process = processes.serving();
      return process !== undefined && signalProcess(process.identity, signal);
    },
    problem: () => problem,
    release,
    remove: () => release().then(() => removeProgram(options.dir, stopGraceMs)),
  };
}

function runsReplacedFile({ identity }: ProgramProcess, name: string | undefined): boolean {
  if (name === undefined) return false;
  const mappings = readOrEmptySync(`/proc/${identity.pid}/maps`).split("\n");
  return mappings.some((line) => line.endsWith(" (deleted)") && basename(line).includes(name));
}

function spawnIn(dir: string, version: string, command: KeptCommand): Promise<ChildHandle> {
  // It appends, so that it goes on at the beginning of a file that was emptied.
  const stderr = openSync(stderrPathOf(dir), "a", 0o600);
  const starting = startKeptProcess(recordPathOf(dir), { ...command, stderr }, noteOf(version, "starting"));
  closeSync(stderr);
  return starting;
}

async function ask(options: KeepProgramOptions, process: ProgramProcess, signal: AbortSignal): Promise<void> {
  const { clock, probe, probeIntervalMs = PROBE_INTERVAL_MS } = options;
  if (probe === undefined) return;
  await withDeadline(clock, probeIntervalMs, signal, (late) => unlessAborted(probe(process, late), late));
}

async function waitUntilReady(child: ChildHandle, process: ProgramProcess, options: KeepProgramOptions): Promise<void> {
  const { clock } = options;
  const over = new AbortController();
  let cause: unknown;

  async function poll(): Promise<boolean> {
    for (let misses = 0; await pause(clock, backoffMs(misses, READY_BACKOFF), over.signal); misses++) {
      try {
        await ask(options, process, over.signal);
        return true;
      } catch (error) {
        cause = error;
      }
    }
    return false;
  }

  const answered = options.probe === undefined ? waitForGreeting(child) : poll();
  const isReady = await atMost(clock, START_TIMEOUT_MS, Promise.race([answered, child.ended.then(() => false)]));
  over.abort();
  if (isReady === true) return;
  const lastWords = readLastWords(process.dir);
  if (isReady === false) throw new BlixardError("TOOL_FAILED", lastWords);
  throw new BlixardError("TOOL_FAILED", `it was not ready within ${START_TIMEOUT_MS / 1000} s: ${lastWords}`, {
    cause,
  });
}
