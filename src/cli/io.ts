/** Everything that a command may use from its process: streams, environment, clock, interrupts. Tests replace it. */
import { randomBytes } from "node:crypto";
import { fstatSync, writeFileSync } from "node:fs";
import { isatty } from "node:tty";
import { BlixardError } from "#base/errors.ts";
import { followWallClock } from "#base/follow-wall-clock.ts";
import type { Environment } from "#config/paths.ts";
import { exitCodes, OutputClosedError } from "./failure.ts";

/** A program that replaces this process when the command is done, with its terminal, pipes, signals and exit code. */
export interface Successor {
  /** The program is looked up on the PATH. */
  readonly program: string;
  readonly args: readonly string[];
}

export interface OutputStream {
  readonly isTerminal: boolean;
  /** Width of the terminal. 80 if there is none, or if it is unknown. */
  readonly columns: number;
  /** Height of the terminal, if it is known. */
  readonly rows?: number | undefined;
  onResize?(listener: () => void): Disposable;
  /** Resolves when more can be written. @throws OutputClosedError if the reader has closed the output */
  write(data: string | Uint8Array): Promise<void>;
}

export interface InputStream {
  readonly isTerminal: boolean;
  /** Yields chunks as they arrive. Ends with the input. */
  read(): AsyncIterable<Uint8Array>;
  /** Forwards every key as it is typed. Dispose of the result to restore the terminal. */
  rawMode(): Disposable;
}

export interface CliIo {
  readonly stdout: OutputStream;
  readonly stderr: OutputStream;
  readonly stdin: InputStream;
  readonly environment: Environment;
  readonly workingDirectory: string;
  readonly processId: number;
  /**
   * Aborted on the first Ctrl-C or SIGTERM. The second one ends the process at once, and so does the first before
   * anybody has read this property. So read it after loading modules, because a handler cannot run meanwhile.
   */
  readonly interrupted: AbortSignal;
  /** Command line that starts this program again, without its arguments. */
  readonly self: readonly string[];
  /** Replaces this process with another program. Returns only in tests. */
  become(successor: Successor): number;
  /** From now on, SIGHUP also interrupts, but never ends the process. Without this call, it does. */
  interruptOnHangup(): void;
  /** Ends the process without waiting for anything, as the second signal does. */
  endAtOnce(): void;
  /** Start of the process, Unix time in ms with fractions. */
  readonly startTimeMs: number;
  /** Unix time in ms, with fractions. It jumps when the machine has slept or its clock is set. */
  now(): number;
  randomHex(bytes: number): string;
}

const EXIT_LIMIT_MS = 3_000;
const DEFAULT_COLUMNS = 80;

/** The real process. Call it only once. From then on, only `exit` can make the process end with 0. */
export function createProcessIo(): CliIo & { readonly exit: (code: number) => void } {
  // Node.js ends with 0 when nothing is left that could continue, even if a promise has not settled.
  process.exitCode = exitCodes.ourFault;
  process.once("beforeExit", reportUnfinished);
  const interrupt = new AbortController();
  let isListening = false;
  let stderr: OutputStream | undefined;
  let stdin: InputStream | undefined;
  // `performance` would be simpler, but Node.js takes time to load it.
  const uptimeMs = (): number => process.uptime() * 1000;
  const now = followWallClock(() => Date.now(), uptimeMs);
  const startTimeMs = now() - uptimeMs();
  const onSignal = (signal: NodeJS.Signals): void => {
    if (interrupt.signal.aborted) endBySignal(signal);
    else interrupt.abort();
  };
  // A terminal that closes can cause two of these: one from the shell, and one from the kernel.
  const onHangup = (): void => interrupt.abort();
  return {
    stdout: outputStream(process.stdout),
    // Few commands use them, and Node.js creates them when they are read.
    get stderr() {
      return (stderr ??= outputStream(process.stderr));
    },
    get stdin() {
      return (stdin ??= inputStream(process.stdin, isatty(0)));
    },
    environment: process.env,
    get workingDirectory() {
      return workingDirectory();
    },
    processId: process.pid,
    get interrupted() {
      // The handlers stay until the process ends: removing one would lose a signal that waits for it.
      if (!isListening) process.on("SIGINT", onSignal).on("SIGTERM", onSignal);
      isListening = true;
      return interrupt.signal;
    },
    self: [process.execPath, ...process.execArgv, process.argv[1] ?? ""],
    become(successor) {
      // The others were not created, so they are as they were.
      for (const stream of [process.stdout, stderr && process.stderr, stdin && process.stdin]) setBlocking(stream);
      return become(successor);
    },
    interruptOnHangup: () => void process.on("SIGHUP", onHangup),
    endAtOnce: () => endBySignal("SIGTERM"),
    exit(code) {
      process.exitCode = code;
      process.off("beforeExit", reportUnfinished);
      process.off("SIGINT", onSignal).off("SIGTERM", onSignal).off("SIGHUP", onHangup);
      // An open pipe would keep the process alive until then.
      if (stdin !== undefined) process.stdin.destroy();
      // Connections and timers that nobody has closed must not keep a finished command alive.
      const exit = (): void => (interrupt.signal.aborted && code !== 0 ? endBySignal("SIGTERM") : process.exit());
      setTimeout(exit, EXIT_LIMIT_MS).unref();
      // When nothing is left to do, Node.js would still free all its memory.
      process.once("beforeExit", () => process.exit());
    },
    startTimeMs,
    now,
    randomHex: (bytes) => randomBytes(bytes).toString("hex"),
  };
}

function reportUnfinished(): void {
  process.stderr.write(
    "error: the command ended before it was done (INTERNAL)\n" +
      "  next: Check whether it had an effect. This is a bug in Blixard; please report it.\n",
  );
}

function workingDirectory(): string {
  try {
    return process.cwd();
  } catch (cause) {
    throw new BlixardError("FILE_UNUSABLE", "the working directory does not exist any more", {
      cause,
      hint: "Change to another directory.",
    });
  }
}

/** Unlike `process.exit`, this does not wait for file operations, which can hang as long as the disk does. */
function endBySignal(signal: NodeJS.Signals): void {
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

/**
 * The shell finds the program, and reports if it is missing. With some servers, ssh goes on when nobody reads its output
 * any longer (`| head`). So this output goes through `cat`, which then ends it.
 */
const BECOME = String.raw`if [ -p /dev/stdout ] && folder=$(mktemp -d 2>/dev/null) && mkfifo "$folder/output" 2>/dev/null; then
	{ cat "$folder/output" || kill $$; } 2>/dev/null &
	exec >"$folder/output"
	rm -r "$folder"
fi
exec "$@"`;

function become({ program, args }: Successor): never {
  const environment = Object.entries(process.env).filter(([, value]) => value !== undefined);
  const argv = ["/bin/sh", "-c", BECOME, "blixard", program, ...args];
  process.execve?.("/bin/sh", argv, Object.fromEntries(environment));
  throw new BlixardError("INTERNAL", "this Node cannot replace a process by another program", {
    hint: "Use the Node.js version that comes with Blixard.",
  });
}

/**
 * Node.js makes pipes non-blocking, and undoes this only when it exits. Most programs then lose output, also others that
 * use the same pipe later.
 */
function setBlocking(stream: object | undefined): void {
  const { _handle: handle } = (stream ?? {}) as { readonly _handle?: { setBlocking?(blocking: boolean): number } };
  handle?.setBlocking?.(true);
}

function outputStream(stream: NodeJS.WriteStream & { readonly fd: number }): OutputStream {
  let failure: Error | undefined;
  const describe = (error: NodeJS.ErrnoException): Error =>
    error.code === "EPIPE" ? new OutputClosedError("nobody reads the output", { cause: error }) : error;
  stream.on("error", (error) => (failure = describe(error)));
  const isFile = fstatSync(stream.fd).isFile();
  return {
    isTerminal: isatty(stream.fd),
    get columns() {
      // Serial consoles, among others, report a width of 0.
      return stream.columns || DEFAULT_COLUMNS;
    },
    get rows() {
      return stream.rows || undefined;
    },
    onResize(listener) {
      stream.on("resize", listener);
      return { [Symbol.dispose]: () => void stream.off("resize", listener) };
    },
    async write(data) {
      if (failure !== undefined) throw failure;
      // The stream reports success when a full disk has taken only a part.
      if (isFile) writeFileSync(stream.fd, data);
      else
        await new Promise<void>((resolve, reject) => {
          stream.write(data, (error) => (error ? reject(describe(error)) : resolve()));
        });
    },
  };
}

function inputStream(stream: NodeJS.ReadStream, isTerminal: boolean): InputStream {
  return {
    isTerminal,
    read: () => stream as AsyncIterable<Buffer>,
    rawMode: () => {
      if (isTerminal) stream.setRawMode(true);
      return {
        [Symbol.dispose]: () => {
          if (isTerminal) stream.setRawMode(false);
        },
      };
    },
  };
}
