/**
 * The types of the package `blixard-client`. The package ships this file as its declarations, so it contains only
 * types, and imports nothing.
 */

/** Without options, the client finds its node as the CLI does, also by its variables and its current context. */
export interface ConnectOptions {
  /** `unix:PATH` or `http://HOST:PORT`. */
  readonly endpoint?: string | undefined;
  /** File with the token for an HTTP endpoint. */
  readonly tokenFile?: string | undefined;
  /** Data directory of a node on this machine. */
  readonly dataDir?: string | undefined;
  /** A cluster that `blixard login` has stored. */
  readonly context?: string | undefined;
  readonly project?: string | undefined;
  /** W3C trace context for all calls. Default: the active span of `@opentelemetry/api`, or else `TRACEPARENT`. */
  readonly traceparent?: string | undefined;
}

export interface CallOptions {
  /** Ends the call, which then rejects with the signal's reason. A command is killed, with all that it has started. */
  readonly signal?: AbortSignal | undefined;
  /** W3C trace context for this call alone. */
  readonly traceparent?: string | undefined;
}

/** Methods reject with a `BlixardError`. An idle client does not keep the program alive, so closing it is optional. */
export interface Blixard extends AsyncDisposable {
  /** Resolves when the guest is ready. If that fails, the VM is deleted. */
  createSandbox(options: SandboxOptions): Promise<Sandbox>;
  /** An existing VM, by its name or ID. */
  getVm(vm: string, options?: CallOptions): Promise<Vm>;
  /** Ends all calls. It deletes no VM. */
  close(): void;
}

export type SandboxOptions = SandboxSettings &
  (
    | { readonly template: string; readonly image?: undefined }
    | { readonly image: string; readonly template?: undefined }
  );

export interface SandboxSettings extends CallOptions {
  /** Default: `sandbox-` and random letters. */
  readonly name?: string | undefined;
  /** The cluster deletes the VM this long after its creation, even if this program has ended. Default: one hour. `Infinity`: never. */
  readonly lifetimeMs?: number | undefined;
  /** A template decides these two. */
  readonly vcpus?: number | undefined;
  readonly memoryBytes?: number | undefined;
  /** `"egress"`: outgoing connections. `{ private: NAME }`: a private network. Default: as the template, or else none. */
  readonly network?: "egress" | { readonly private: string } | undefined;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  /** Maximum time until it is ready, including the wait for a node with room. Default: ten minutes. */
  readonly timeoutMs?: number | undefined;
}

/** `await using` deletes it at the end of the block. */
export interface Sandbox extends Vm, AsyncDisposable {}

/** Commands and files need Blixard's agent in the guest. All that they return comes from the guest, and is untrusted. */
export interface Vm {
  readonly id: string;
  readonly name: string;
  /** Runs a command to its end. An exit code other than 0 is not an error. The error of `timeoutMs` has the output. */
  run(command: Command, options?: RunOptions): Promise<RunResult>;
  /** Resolves when the command has started. For long or interactive commands. */
  start(command: Command, options?: StartOptions): Promise<RunningCommand>;
  readFile(path: string, options?: ReadOptions): Promise<Uint8Array>;
  /** Decodes UTF-8. */
  readTextFile(path: string, options?: ReadOptions): Promise<string>;
  /** Writes as cp does, also through a link, when all content has arrived. Also creates missing parents. */
  writeFile(path: string, content: Content, options?: WriteOptions): Promise<void>;
  /** Also creates missing parents. */
  makeDirectory(path: string, options?: WriteOptions): Promise<void>;
  /** The entries of a directory, sorted by name. At most 100,000. */
  listFiles(path: string, options?: FileOptions): Promise<FileInfo[]>;
  /** Ends the guest without a shutdown, and deletes its disks for good. Resolves when that is stored. Repeating it is harmless. */
  delete(options?: CallOptions): Promise<void>;
}

/** A text is a line for `sh -c`. A list is the program and its arguments, which no shell reads. */
export type Command = string | readonly string[];
export type Content = string | Uint8Array | AsyncIterable<Uint8Array>;

export interface CommandOptions extends CallOptions {
  /** Added to the guest's own variables. */
  readonly environment?: Readonly<Record<string, string>> | undefined;
  /** `USER` or `USER:GROUP`. Default: the user of a container image, or else that of `blixard vm ssh`. */
  readonly user?: string | undefined;
  readonly directory?: string | undefined;
  /** After this time, the command is killed, and the call rejects with DEADLINE_EXCEEDED. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

export interface RunOptions extends CommandOptions {
  readonly stdin?: Content | undefined;
  /** The limit for each of the two outputs. Default: 16 MiB. */
  readonly maximumOutputBytes?: number | undefined;
}

export interface StartOptions extends CommandOptions {
  /** Gives the command a terminal. All its output is then `stdout`. */
  readonly terminal?: TerminalSize | undefined;
}

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export interface CommandExit {
  /** If a signal has ended the command, the code is 128 plus its number, as in a shell. */
  readonly exitCode: number;
  /** The signal that has ended the command, such as `SIGKILL`. */
  readonly signal: string | undefined;
}

export interface RunResult extends CommandExit {
  readonly stdout: string;
  readonly stderr: string;
  /** The command has written more than `maximumOutputBytes`. */
  readonly truncated: boolean;
}

/** `await using` kills it at the end of the block, with all that it has started, if it still runs. */
export interface RunningCommand extends AsyncDisposable {
  /** The command waits while nobody reads this. A second loop goes on where the first one has stopped. */
  readonly output: AsyncIterable<CommandOutput>;
  /** Resolves when more can be written. Input that the command no longer reads is dropped. */
  write(data: string | Uint8Array): Promise<void>;
  closeStdin(): void;
  /** Default: `SIGTERM`. It does not wait behind input that the command has not read. */
  kill(signal?: string): Promise<void>;
  resize(size: TerminalSize): void;
  /** Discards the output that was not read. */
  wait(): Promise<CommandExit>;
}

export interface CommandOutput {
  readonly stream: "stdout" | "stderr";
  readonly data: Uint8Array;
}

export interface FileOptions extends CallOptions {
  /** The user who accesses the file, with the same form and default as for a command. */
  readonly user?: string | undefined;
}

export interface ReadOptions extends FileOptions {
  /** A larger file rejects with REQUEST_TOO_LARGE. Default: 256 MiB. */
  readonly maximumBytes?: number | undefined;
}

export interface WriteOptions extends FileOptions {
  /** Permission bits, such as `0o755`. */
  readonly mode?: number | undefined;
}

export interface FileInfo {
  readonly name: string;
  readonly kind: "file" | "directory" | "link" | "other";
  readonly mode: number;
  readonly sizeBytes: number;
  readonly modifiedTime: Date;
}

export interface BlixardError extends Error {
  /** A stable code, such as `VM_NOT_FOUND` or `GUEST_FILE_NOT_FOUND`. */
  readonly code: string;
  /** Suggests the next step. */
  readonly hint: string | undefined;
  /** If `run` fails after its command has started, such as at its timeout, these three describe the output until then. */
  readonly stdout?: string;
  readonly stderr?: string;
  readonly truncated?: boolean;
}

/** The module exports these values besides its types. */
export interface Exports {
  /** Rejects if no node is found. The first call opens the connection. */
  connect(this: void, options?: ConnectOptions): Promise<Blixard>;
  /** The class of errors, for use with `instanceof`. */
  readonly BlixardError: abstract new (...parameters: never[]) => BlixardError;
}
