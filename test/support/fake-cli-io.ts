/** Input and output of a command that runs in the process of the test. */
import type { CliIo, OutputStream, Successor } from "#cli/io.ts";

export interface FakeCliIoOptions {
  readonly environment?: Readonly<Record<string, string | undefined>>;
  readonly terminal?: boolean;
  readonly columns?: number;
  /** Chunks of the standard input. */
  readonly input?: readonly string[];
  /** Called with everything that was written to stdout so far. */
  readonly onOutput?: (stdout: string) => void;
  /** Default: different values, but the same for each command. */
  readonly randomHex?: (bytes: number) => string;
}

export class FakeCliIo implements CliIo {
  readonly stdout: OutputStream;
  readonly stderr: OutputStream;
  readonly stdin: CliIo["stdin"];
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly workingDirectory = "/nowhere";
  readonly processId = 4242;
  readonly self = ["/usr/bin/blixard"];
  /** Program that replaced the command by exec. */
  successor: Successor | undefined;
  /** Each command reads the wall clock anew, as a real one does. It may have been set since the tests began. */
  readonly #originMs = Date.now() - performance.now();
  readonly startTimeMs = this.now();
  readonly randomHex: (bytes: number) => string;
  readonly #interrupt = new AbortController();
  readonly #chunks: Buffer[] = [];
  #errors = "";

  constructor({
    environment = {},
    terminal = false,
    columns = 80,
    input = [],
    onOutput,
    randomHex = countingHex(),
  }: FakeCliIoOptions = {}) {
    this.randomHex = randomHex;
    // Never the home directory of the developer, with their logins.
    this.environment = { HOME: "/nowhere", ...environment };
    this.stdout = {
      isTerminal: terminal,
      columns,
      write: async (data) => {
        this.#chunks.push(Buffer.from(data));
        onOutput?.(this.output);
      },
    };
    this.stderr = {
      isTerminal: terminal,
      columns,
      write: async (data) => void (this.#errors += Buffer.from(data).toString()),
    };
    this.stdin = {
      isTerminal: terminal,
      read: async function* () {
        for (const piece of input) yield Buffer.from(piece);
      },
      rawMode: () => ({ [Symbol.dispose]: () => {} }),
    };
  }

  get output(): string {
    return Buffer.concat(this.#chunks).toString();
  }

  get errors(): string {
    return this.#errors;
  }

  get interrupted(): AbortSignal {
    return this.#interrupt.signal;
  }

  /** Ctrl-C. */
  interrupt(): void {
    this.#interrupt.abort();
  }

  interruptOnHangup(): void {}

  endAtOnce(): void {}

  become(successor: Successor): number {
    this.successor = successor;
    return 0;
  }

  now(): number {
    return this.#originMs + performance.now();
  }
}

function countingHex(): (bytes: number) => string {
  let count = 0;
  return (bytes) => (++count).toString(16).padStart(bytes * 2, "0");
}
