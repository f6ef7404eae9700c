/**
 * Fails a test whose daemon ends by itself or logs an error that the test has not declared. Everything that starts a
 * daemon for a test or a benchmark gives it a watch.
 *
 * A fault is printed at once, ends the waits of the current test, and fails that test and the whole process. Disposing
 * never throws it, because the rest of a test's cleanup must still run.
 */
import type { ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { afterEach } from "node:test";
import { setTimeout as delay } from "node:timers/promises";

export const DAEMON_ENDED = "a daemon ended by itself";
export const DAEMON_LOGGED_ERROR = "a daemon logged an unexpected error";

/** Errors that several tests provoke. */
export const MEMBER_ENDED = /the consensus member ended/;
export const GUARDIAN_DIED = /the guardian died/;

/** In the format for humans, and in JSON. */
const ERROR_RECORD = /^(?:\S+Z ERROR |\{"time":"[^"]*","level":"error")/;
const JOURNAL_PREFIX = /^.*? \S+\[\d+\]: /;
/** The unit has `Restart=always`, so this follows every end that nobody has asked systemd for. */
const UNIT_RESTARTS = "blixard.service: Scheduled restart job";
/** How a daemon can end after a signal. With 3, a part has not stopped in time. */
const SIGNALLED_END = /^(?:0|3|SIGTERM|SIGINT|SIGHUP|SIGKILL)$/;
const SHOWN_LINES = 40;
/** A child of the daemon may keep its output open. */
const OUTPUT_WAIT_MS = 1_000;

let currentTest = new AbortController();
/** The faults of daemons that are still down. They also fail later tests that share such a daemon. */
const stillDown = new Map<DaemonWatch, Error>();

/** Aborted with the fault when a daemon has failed. Use it in everything that waits for a daemon. */
export function daemonFaultSignal(): AbortSignal {
  const [fault] = stillDown.values();
  return fault === undefined || currentTest.signal.aborted ? currentTest.signal : AbortSignal.abort(fault);
}

// A hook would make the test runner report on benchmarks and scripts too, and on a test file that runs as a helper.
const [, program = "", argument] = process.argv;
if (program.endsWith("/run-files.ts") || (program.endsWith(".test.ts") && argument === undefined)) {
  afterEach(() => {
    const signal = daemonFaultSignal();
    currentTest = new AbortController();
    signal.throwIfAborted();
  });
}

/** Watches the daemons of one node, one after the other. */
export class DaemonWatch implements Disposable {
  readonly #name: string;
  readonly #expectedErrors = new Set<{ readonly pattern: RegExp }>();
  #expectedEnd: RegExp | undefined;
  #lastLines: readonly string[] = [];

  /** @param name tells the reader of a failure which node it was */
  constructor(name: string) {
    this.#name = name;
  }

  /** Allows errors whose line in the log matches. If later tests share the node, dispose of the result. */
  expectError(pattern: RegExp): Disposable {
    const expected = { pattern };
    this.#expectedErrors.add(expected);
    return { [Symbol.dispose]: () => void this.#expectedErrors.delete(expected) };
  }

  /** Allows the next end. @param pattern for the exit code or the signal, a line break, and the last output */
  expectEnd(pattern: RegExp): void {
    this.#expectedEnd = pattern;
  }

  /** Resolves when the daemon has ended and its output was read. An end after `daemon.kill` is expected. */
  async follow(daemon: ChildProcessByStdio<null, Readable, Readable>): Promise<void> {
    stillDown.delete(this);
    this.#lastLines = [];
    createInterface({ input: daemon.stderr }).on("line", (line) => this.readLog(line));
    const closed = new Promise((resolve) => daemon.once("close", resolve));
    await once(daemon, "exit");
    const wasSignalled = daemon.killed;
    await Promise.race([closed, delay(OUTPUT_WAIT_MS, undefined, { ref: false })]);
    const status = String(daemon.exitCode ?? daemon.signalCode);
    if (wasSignalled && SIGNALLED_END.test(status)) return;
    const fault = this.#judgeEnd(status);
    if (fault !== undefined) stillDown.set(this, fault);
  }

  /** @param lines whole lines that the daemon has written to stderr */
  readLog(lines: string): void {
    for (const line of lines.split("\n")) {
      this.#lastLines = [...this.#lastLines.slice(1 - SHOWN_LINES), line];
      if (!ERROR_RECORD.test(line) || this.#expectedErrors.values().some(({ pattern }) => pattern.test(line))) continue;
      this.#fail(`${DAEMON_LOGGED_ERROR} (${this.#name}):\n${line}`);
    }
  }

  /** @param line of `journalctl`. Lines of other programs are ignored */
  readJournal(line: string): void {
    if (/ blixard\[\d+\]: |blixard\.service: /.test(line)) this.readLog(line.replace(JOURNAL_PREFIX, ""));
    if (line.includes(UNIT_RESTARTS)) this.#judgeEnd("a restart by systemd");
  }

  /** No test needs the node any more. */
  [Symbol.dispose](): void {
    stillDown.delete(this);
  }

  #judgeEnd(status: string): Error | undefined {
    const isExpected = this.#expectedEnd?.test(`${status}\n${this.#lastLines.join("\n")}`) === true;
    this.#expectedEnd = undefined;
    return isExpected ? undefined : this.#fail(`${DAEMON_ENDED} (${this.#name}), with ${status}.`);
  }

  #fail(message: string): Error {
    const fault = new Error([message, "Its last output:", ...this.#lastLines].join("\n"));
    // The test may have failed for another reason already, or no test may run any more.
    console.error(fault.message);
    if (!process.listeners("exit").includes(failProcess)) process.on("exit", failProcess);
    currentTest.abort(fault);
    return fault;
  }
}

function failProcess(): void {
  process.exitCode = 1;
}
