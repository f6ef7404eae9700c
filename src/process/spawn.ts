/**
 * The only file that starts processes.
 *
 * A child process gets a clean environment, and of our own descriptors only those that were passed to it. It is
 * identified by its identity, never by its PID alone. Wrappers are a chain of exec calls without a fork, so the PID is
 * that of the program:
 *
 *   setpriv --pdeathsig … → gate → nice -n … → program
 *
 * Only the jail has a fork. Its handle has the identity of the program too, and hides the processes that wait for it.
 */
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import type { EventEmitter } from "node:events";
import { accessSync, constants } from "node:fs";
import { constants as system } from "node:os";
import { Duplex, PassThrough, pipeline, type Readable, type Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { finished } from "node:stream/promises";
import { setImmediate as nextTurn, setTimeout as delay } from "node:timers/promises";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { chooseProfileOfChildren } from "./apparmor.ts";
import { isAlive, type ProcessIdentity, readFirstChild, readIdentity } from "./identity.ts";
import { listInheritedDescriptors } from "./inherited-descriptors.ts";
import { markOfJails } from "./jail-leftovers.ts";
import { endProcess, signalProcess } from "./kill-ladder.ts";

/** `ignore` is /dev/null. A number is one of our descriptors. A stream is handed over and must not have been read. */
export type ChildDescriptor = "ignore" | "pipe" | number | Duplex;

/** The result of `jailProgram`. It is JSON, so that the guardian can get it. */
export interface Jail {
  /** Beginning of the command line. With a sandbox, it ends with bubblewrap. */
  readonly wrapper: readonly string[];
  /** bubblewrap's arguments up to the program, and a seccomp filter in base64. */
  readonly sandbox?: { readonly args: readonly string[]; readonly filter?: string | undefined } | undefined;
}

export type ChildChannel = EventEmitter & Pick<ChildProcess, "send" | "connected" | "disconnect">;

export interface SpawnOptions {
  /** Absolute path. */
  readonly command: string;
  readonly args: readonly string[];
  readonly cwd?: string | undefined;
  readonly jail?: Jail | undefined;
  /** The complete environment. Default: only PATH. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Default `ignore`. */
  readonly stdin?: ChildDescriptor;
  readonly stdout?: ChildDescriptor;
  /** Default `tail`: keeps the last 4 KiB for `stderrTail()`. */
  readonly stderr?: ChildDescriptor | "tail";
  /** Called when `stderrTail()` has grown. */
  readonly onStderr?: () => void;
  /** Descriptors from 3 on. A `pipe` is a readable and writable socket pair. */
  readonly extra?: readonly ChildDescriptor[] | undefined;
  /** Runs in its own session, so that a terminal's Ctrl-C does not reach it. */
  readonly detached?: boolean;
  /** Added to our own umask, so it can only become stricter. */
  readonly umask?: number;
  /**
   * The kernel sends this signal to the child when this process ends. It is cleared if the child changes its UID, so
   * set it afterwards. A program in a sandbox always gets SIGKILL. Only Linux has this.
   */
  readonly parentDeathSignal?: "KILL" | "TERM";
  readonly niceness?: number;
  /**
   * Gets the first process, which runs nothing until this has returned. It ends instead if this throws, or if our own
   * process is killed before. The program then has no `stdin`.
   */
  readonly beforeStart?: (launcher: ProcessIdentity) => void;
  /** This works only for a Node.js program. Gets the other end of its `process.send`, which can also carry sockets. */
  readonly onChannel?: (channel: ChildChannel) => void;
}

export interface ExitStatus {
  readonly code: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
}

export interface ChildHandle {
  readonly pid: number;
  readonly identity: ProcessIdentity;
  /** Resolves as soon as the process has ended, possibly before its last output was read. */
  readonly ended: Promise<ExitStatus>;
  /** Resolves like `ended`, but also waits until the output was read, for at most half a second. */
  readonly exited: Promise<ExitStatus>;
  readonly stdin: Writable | undefined;
  readonly stdout: Readable | undefined;
  readonly stderr: Readable | undefined;
  /** Our ends of `extra`, in the same order. Undefined for those that are not pipes. */
  readonly extra: readonly (Duplex | undefined)[];
  /** Last output on stderr, at most 4 KiB. */
  stderrTail(): string;
  /** Sends a signal unless the process was reaped, so it never hits another process. */
  kill(signal: NodeJS.Signals): void;
  /** Allows this process to end while the child runs. */
  unref(): void;
}

const GATE = ["/bin/sh", "-c", 'read -r _ && exec "$@" </dev/null', "sh"];
const STDERR_TAIL_BYTES = 4096;
/** bubblewrap, like a shell, exits with this plus the number of the signal that has ended its program. */
const SIGNAL_EXIT_CODE = 128;
// The last output may still be in the pipes, but a grandchild may keep them open forever.
const OUTPUT_WAIT_MS = 500;

/**
 * Starts a process. Resolves when the kernel has started it.
 * @throws BlixardError TOOL_MISSING if the program does not exist, RESOURCES_EXHAUSTED if the host has no memory or
 * processes left for it, TOOL_FAILED if it cannot be started
 */
export async function spawnProcess(options: SpawnOptions): Promise<ChildHandle> {
  requireExecutable(options.command);
  const [command, ...args] = wrapCommand(options);
  const stdio: StdioOptions = [
    options.beforeStart === undefined ? (options.stdin ?? "ignore") : "pipe",
    options.stdout ?? "ignore",
    options.stderr === undefined || options.stderr === "tail" ? "pipe" : options.stderr,
    ...(options.extra ?? []),
    ...(options.jail?.sandbox === undefined ? [] : (["pipe", "pipe"] as const)),
    ...(options.onChannel === undefined ? [] : ["ipc" as const]),
  ];
  // Node.js cannot close a descriptor for one child, so a closed pipe takes its place.
  const inherited = options.jail?.sandbox === undefined ? [] : listInheritedDescriptors();
  const covered = inherited.filter((descriptor) => descriptor >= stdio.length);
  while (stdio.length <= Math.max(...covered)) stdio.push(covered.includes(stdio.length) ? "pipe" : "ignore");
  chooseProfileOfChildren();
  const child = withUmask(options.umask, () =>
    spawn(command, args, {
      stdio,
      env: { ...(options.environment ?? { PATH: process.env["PATH"] }) },
      detached: options.detached ?? false,
      cwd: options.cwd,
    }),
  );
  if (child.pid !== undefined) for (const descriptor of covered) ownEnd(child, descriptor)?.destroy();
  options.onChannel?.(child);
  // Read synchronously: a child that has already ended still exists as a zombie.
  const identity = child.pid === undefined ? undefined : identifyChild(child.pid);
  const handle = identity && toHandle(child, identity, options);
  await started(child, command);
  if (handle === undefined) throw new BlixardError("INTERNAL", `${options.command} has no pid`);
  if (options.beforeStart !== undefined) openGate(handle, options.beforeStart);
  return options.jail?.sandbox === undefined ? handle : enterSandbox(child, handle, options);
}

/** Other systems run only commands, which signal a child through its handle and never look for it again. */
function identifyChild(pid: number): ProcessIdentity | undefined {
  return process.platform === "linux" ? readIdentity(pid) : { pid, startTicks: 0, bootId: "" };
}

function openGate({ identity, stdin }: ChildHandle, beforeStart: (launcher: ProcessIdentity) => void): void {
  try {
    beforeStart(identity);
    stdin?.write("\n");
  } finally {
    stdin?.end();
  }
}

function firstFreeDescriptor({ extra = [] }: SpawnOptions): number {
  return 3 + extra.length;
}

/** Gives bubblewrap its filter, and learns the PID of the program. If bubblewrap fails before, the handle is its own. */
async function enterSandbox(child: ChildProcess, outer: ChildHandle, options: SpawnOptions): Promise<ChildHandle> {
  const free = firstFreeDescriptor(options);
  const information = ownEnd(child, free);
  const rules = ownEnd(child, free + 1);
  rules?.end(Buffer.from(options.jail?.sandbox?.filter ?? "", "base64"), () => rules.destroy());
  // A short program may end before the caller has begun to read its output, which Node.js would then discard.
  const [stdout, stderr] = [outer.stdout, outer.stderr].map(
    (from) => from && pipeline(from, new PassThrough(), () => {}),
  );
  const report = information === undefined ? "" : await text(information).catch(() => "");
  const first = readIdentity(Number(/"child-pid": (\d+)/.exec(report)?.[1]));
  const identity = first !== undefined && hasInit(options) ? await waitForChildOf(first) : first;
  // Somebody may have killed the outer process. The program must not run when its end is reported.
  const ended = outer.ended.then(async (status) => {
    if (first !== undefined) await endProcess(first, { graceMs: 0 });
    return unwrap(status);
  });
  // The pipes may be closed by now, while their output still waits for the caller in these streams.
  const outputRead = Promise.allSettled([outer.exited, stdout && finished(stdout), stderr && finished(stderr)]);
  const handle = { ...outer, stdout, stderr, ended, exited: waitForOutput(ended, outputRead) };
  if (identity === undefined) return handle;
  return { ...handle, pid: identity.pid, identity, kill: (signal) => void signalProcess(identity, signal) };
}

/**
 * bubblewrap's outer process has no capabilities, so the kernel does not deliver the signal of its death to a program of
 * another user. Its init belongs to root too. It gets that signal, and its end kills everything in its namespace.
 */
function hasInit({ parentDeathSignal }: SpawnOptions): boolean {
  return parentDeathSignal !== undefined;
}

/** bubblewrap reports only its init, which starts the program after the mounts. Undefined: both have ended. */
async function waitForChildOf(init: ProcessIdentity): Promise<ProcessIdentity | undefined> {
  for (; isAlive(init); await delay(1)) {
    const child = readFirstChild(init.pid);
    if (child !== undefined) return child;
  }
  return undefined;
}

function unwrap(status: ExitStatus): ExitStatus {
  const signals = Object.entries(system.signals) as [NodeJS.Signals, number][];
  const [signal] = signals.find(([, number]) => status.code === SIGNAL_EXIT_CODE + number) ?? [];
  return signal === undefined ? status : { code: undefined, signal };
}

function wrapCommand(options: SpawnOptions): [string, ...string[]] {
  const wrapped: string[] = [];
  if (options.parentDeathSignal !== undefined && process.platform === "linux") {
    wrapped.push("setpriv", "--pdeathsig", options.parentDeathSignal, "--");
  }
  if (options.beforeStart !== undefined) wrapped.push(...GATE);
  if (options.niceness !== undefined) wrapped.push("nice", "-n", String(options.niceness), "--");
  wrapped.push(...(options.jail?.wrapper ?? []));
  if (options.jail?.sandbox !== undefined) {
    const { args, filter } = options.jail.sandbox;
    const free = firstFreeDescriptor(options);
    wrapped.push(hasInit(options) ? "--die-with-parent" : "--as-pid-1");
    if (options.detached !== true) wrapped.push(...markOfJails());
    wrapped.push("--info-fd", `${free}`, ...(filter === undefined ? [] : ["--seccomp", `${free + 1}`]), ...args);
  }
  const [first, ...rest] = [...wrapped, options.command, ...options.args];
  return [first ?? options.command, ...rest];
}

/**
 * The umask applies to the whole process, and starting a child is synchronous, so it is only changed for that moment.
 */
function withUmask<T>(umask: number | undefined, fn: () => T): T {
  if (umask === undefined) return fn();
  const before = process.umask(umask | process.umask());
  try {
    return fn();
  } finally {
    process.umask(before);
  }
}

/** With a wrapper, a missing program would only show as the wrapper's exit code 127. */
function requireExecutable(command: string): void {
  try {
    accessSync(command, constants.X_OK);
  } catch (cause) {
    throw new BlixardError("TOOL_MISSING", `cannot execute ${command}`, { cause });
  }
}

function started(child: ChildProcess, command: string): Promise<void> {
  return new Promise((resolve, reject) => {
    child.once("spawn", resolve);
    // It stays, because a signal that cannot be sent is an error too.
    child.on("error", (cause: NodeJS.ErrnoException) => {
      reject(new BlixardError(codeOfStart(cause.code), `cannot start ${command}`, { cause }));
    });
  });
}

function codeOfStart(systemCode: string | undefined): ErrorCode {
  if (systemCode === "ENOENT") return "TOOL_MISSING";
  return ["EAGAIN", "ENOMEM", "EMFILE", "ENFILE"].includes(systemCode ?? "") ? "RESOURCES_EXHAUSTED" : "TOOL_FAILED";
}

function toHandle(child: ChildProcess, identity: ProcessIdentity, options: SpawnOptions): ChildHandle {
  const tail = options.stderr === undefined || options.stderr === "tail";
  const stderrTail = keepTail(tail ? child.stderr : null);
  if (options.onStderr !== undefined) child.stderr?.on("data", options.onStderr);
  const ended = new Promise<ExitStatus>((resolve) => {
    child.once("exit", (code, signal) => resolve({ code: code ?? undefined, signal: signal ?? undefined }));
  });
  const closed = new Promise<void>((resolve) => child.once("close", () => resolve()));
  // A pipe breaks when the child ends with unread input. `ended` reports that.
  for (const pipe of child.stdio) pipe?.on("error", () => {});
  return {
    pid: identity.pid,
    identity,
    ended,
    exited: waitForOutput(ended, closed),
    stdin: child.stdin ?? undefined,
    stdout: child.stdout ?? undefined,
    stderr: tail ? undefined : (child.stderr ?? undefined),
    extra: (options.extra ?? []).map((_, index) => ownEnd(child, index + 3)),
    stderrTail,
    kill: (signal) => void child.kill(signal),
    unref: () => child.unref(),
  };
}

async function waitForOutput(ended: Promise<ExitStatus>, outputRead: Promise<unknown>): Promise<ExitStatus> {
  const status = await ended;
  const waiting = new AbortController();
  const late = delay(OUTPUT_WAIT_MS, undefined, { signal: waiting.signal }).then(
    // If this process was busy, the timer ends before the pipes are read. The next turn reads them.
    () => nextTurn(),
    () => {},
  );
  await Promise.race([outputRead, late]);
  waiting.abort();
  return status;
}

/** A `pipe` above descriptor 2 is a socket, although its declared type has only one direction. */
function ownEnd(child: ChildProcess, descriptor: number): Duplex | undefined {
  const stream = child.stdio.at(descriptor);
  return stream instanceof Duplex ? stream : undefined;
}

function keepTail(stream: Readable | null): () => string {
  let tail = Buffer.alloc(0);
  stream?.on("data", (chunk: Buffer) => {
    tail = Buffer.concat([tail, chunk]).subarray(-STDERR_TAIL_BYTES);
  });
  return () => tail.toString("utf8");
}
