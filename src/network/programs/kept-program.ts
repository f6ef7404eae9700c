/**
 * Keeps one program running that outlives the daemon. Its directory has a record of the process, so the next daemon
 * takes it over. The program is started again when it ends or hangs, and replaced when its version differs.
 */
import { chmodSync, chownSync, closeSync, mkdirSync, openSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, backoffMs, pause, succeeds, withDeadline } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { isAlive, type ProcessIdentity, readBootId } from "#process/identity.ts";
import { identitySchema } from "#process/identity-schema.ts";
import type { JailedProgram } from "#process/jail/jail.ts";
import { endProcess, signalProcess } from "#process/kill-ladder.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import { type SpawnOptions, spawnProcess, type ChildHandle } from "#process/spawn.ts";
import type { Logger } from "#telemetry/port.ts";
import { askProgram, type ProgramStatus, statusSchema } from "./control-socket.ts";
import { JOURNAL_NAME } from "./role.ts";

export interface KeptProgram {
  /** Returns why the program does not run, with a fix. */
  problem(): string | undefined;
  /** Makes the program read its journal. Undefined if it does not answer. */
  readStatus(): Promise<ProgramStatus | undefined>;
  /** The program goes on. */
  release(): Promise<void>;
}

/** Starts the process before it waits for anything. Resolves when the program has written to stdout. */
export type StartProcess = (program: JailedProgram & Pick<SpawnOptions, "args" | "extra">) => Promise<void>;

export interface KeepProgramOptions {
  readonly dir: string;
  /** Messages name the program like this: "the name server". */
  readonly title: string;
  /** Everything that makes a running process outdated when it changes. */
  readonly version: string;
  /** It has a control socket, and hands its work over on SIGTERM. */
  readonly answers: boolean;
  /** Prepares what the process needs, calls `start`, and completes the set-up. */
  launch(start: StartProcess): Promise<void>;
  onRestart(): void;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
}

const recordSchema = z.object({
  identity: identitySchema,
  /** Empty until the set-up is complete. */
  version: z.string(),
});

const WATCH_INTERVAL_MS = 500;
const START_TIMEOUT_MS = 30_000;
const ANSWER_TIMEOUT_MS = 5_000;
const MAXIMUM_MISSED_ANSWERS = 3;
const END_GRACE_MS = 3_000;
const RESTART_BACKOFF = { initialMs: 200, maximumMs: 5_000 };

/** @param groupId the group that may read the directory */
export function makeProgramDirectory(dir: string, groupId: number): void {
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  chownSync(dir, 0, groupId);
  // The holder of a floating address sees the folders of its network, to reach the socket of the proxy.
  chmodSync(dirname(dir), 0o711);
  chmodSync(dir, 0o751);
}

export function keepProgram(options: KeepProgramOptions): KeptProgram {
  const { dir, title, version, clock, logger } = options;
  const released = new AbortController();
  const ended = createWakeSignal(clock);
  let record = readRecord(dir);
  let problem: string | undefined;
  let missedAnswers = 0;

  function write(identity: ProcessIdentity, recordedVersion: string): void {
    record = { identity, version: recordedVersion };
    replaceVolatileFileSync(join(dir, "record"), JSON.stringify(record));
  }

  const start: StartProcess = async (program) => {
    const child = await spawnIn(dir, program);
    child.unref();
    child.ended.then(ended.wake, ended.wake);
    try {
      write(child.identity, "");
      await waitUntilReady(child, options);
    } finally {
      child.stdout?.destroy();
    }
  };

  const ask = (): Promise<ProgramStatus> =>
    withDeadline(clock, ANSWER_TIMEOUT_MS, released.signal, (signal) =>
      askProgram(dir, { kind: "status" }, statusSchema, signal),
    );

  async function readStatus(): Promise<ProgramStatus | undefined> {
    const status = options.answers ? await ask().catch(() => undefined) : undefined;
    if (status !== undefined) missedAnswers = 0;
    return status;
  }

  /** The old process may finish its connections, but must have closed its ports. */
  async function retire(identity: ProcessIdentity): Promise<void> {
    if (options.answers && missedAnswers === 0 && signalProcess(identity, "SIGTERM")) {
      const untilMs = clock.monotonicMs() + END_GRACE_MS;
      while (clock.monotonicMs() < untilMs && (await succeeds(ask()))) await pause(clock, 5);
      if (clock.monotonicMs() < untilMs) return;
    }
    await endProcess(identity, { graceMs: 0 });
  }

  async function launch(): Promise<boolean> {
    try {
      if (record !== undefined && isAlive(record.identity)) await retire(record.identity);
      else if (record !== undefined && record.version !== "") {
        logger.warn(`${title} has ended, and is started again: ${lastErrorLine(dir)}`);
        options.onRestart();
      }
      record = undefined;
      missedAnswers = 0;
      await options.launch(start);
      const started = readRecord(dir);
      if (started !== undefined) write(started.identity, version);
      problem = undefined;
      return true;
    } catch (error) {
      if (record?.version === "") await endProcess(record.identity, { graceMs: 0 });
      const text = `${title} does not run: ${messageWithHint(error)}`;
      if (text !== problem) logger.error(`${title} cannot start`, {}, error);
      problem = text;
      return false;
    }
  }

  async function keep(): Promise<void> {
    let failures = 0;
    let askedMs = clock.monotonicMs();
    while (!released.signal.aborted) {
      if (record?.version !== version || !isAlive(record.identity) || missedAnswers >= MAXIMUM_MISSED_ANSWERS) {
        if (failures > 0 && !(await pause(clock, backoffMs(failures - 1, RESTART_BACKOFF), released.signal))) return;
        failures += 1;
        if (!(await launch())) continue;
        askedMs = clock.monotonicMs();
      } else if (clock.monotonicMs() - askedMs > ANSWER_TIMEOUT_MS) {
        failures = 0;
        if (options.answers && (await readStatus()) === undefined) missedAnswers += 1;
        askedMs = clock.monotonicMs();
      }
      await ended.wait(released.signal, clock.monotonicMs() + WATCH_INTERVAL_MS);
    }
  }

  const task = { name: "network_programs", subject: title, clock, stableAfterMs: ANSWER_TIMEOUT_MS } as const;
  const keeping = options.tasks.repeat(task, () => keep().then(() => "done"));
  keeping.start();
  return {
    problem: () => problem,
    readStatus,
    release() {
      released.abort();
      return keeping.stop();
    },
  };
}

function spawnIn(dir: string, program: Parameters<StartProcess>[0]): Promise<ChildHandle> {
  const stderr = openSync(join(dir, "stderr"), "w", 0o600);
  const starting = spawnProcess({ ...program, stdout: "pipe", stderr, detached: true });
  closeSync(stderr);
  return starting;
}

async function waitUntilReady(child: ChildHandle, { dir, clock }: KeepProgramOptions): Promise<void> {
  const isReady = new Promise((resolve) => {
    child.stdout?.once("data", () => resolve(true)).once("close", () => resolve(false));
  });
  if ((await atMost(clock, START_TIMEOUT_MS, isReady)) !== true)
    throw new BlixardError("TOOL_FAILED", lastErrorLine(dir));
}

/** Ends a program that nobody keeps, and deletes its directory. Idempotent. */
export async function removeProgram(dir: string): Promise<void> {
  const record = readRecord(dir);
  // Without its journal, a program cleans up instead of handing over. So do older ones that still finish connections.
  rmSync(join(dir, JOURNAL_NAME), { force: true });
  if (record !== undefined) await endProcess(record.identity, { graceMs: END_GRACE_MS });
  rmSync(dir, { recursive: true, force: true });
}

/** A run directory on a disk outlasts a restart of the host. Its programs have not failed then. */
function readRecord(dir: string): z.output<typeof recordSchema> | undefined {
  const record = matchJson(recordSchema, readOrEmptySync(join(dir, "record")));
  return record?.identity.bootId === readBootId() ? record : undefined;
}

function lastErrorLine(dir: string): string {
  return readOrEmptySync(join(dir, "stderr")).trim().split("\n").at(-1)?.slice(-300) || "it wrote no reason";
}
