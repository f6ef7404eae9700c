/**
 * Declares what the node can do inside a guest, through Blixard's agent. It needs no network, user or key.
 *
 * Every stream has its own flow control, so one that nobody reads holds up no other. A stream never repeats or loses
 * bytes: it goes on, or ends with GUEST_STREAM_INTERRUPTED. That happens when the guest moves, is suspended or ends, and when
 * the daemon stops. A pause only delays it. Everything that comes from the guest is untrusted.
 *
 * All calls may throw the reason of their signal, and these errors:
 *
 *   GUEST_AGENT_MISSING        the guest has no agent, or its agent does not know the request
 *   GUEST_CHANNEL_UNAVAILABLE  the agent does not answer now
 *   GUEST_STREAM_INTERRUPTED   it is unknown how much was done
 *   GUEST_FILE_NOT_FOUND       a path does not exist
 *   GUEST_REQUEST_FAILED       the guest refused, for example with "permission denied"
 *   TOO_MANY_REQUESTS          128 commands, file operations and connections are in progress
 */
import type { Duplex, Readable, Writable } from "node:stream";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import type { Listener } from "#model/network/listeners.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";

export interface GuestChannel {
  /**
   * New after every boot and in every guest from a template; the same after a move and a restart of the daemon. Known
   * before the first connection for telemetry is accepted.
   */
  readonly bootId: string | undefined;
  /** The guest's wall clock minus the host's, as `figures` has last measured it. 0 after the node has corrected it. */
  readonly clockOffsetMs: number;
  /** A program has connected to an OTLP port since the boot, also on another node. */
  readonly hasSentTelemetry: boolean;
  /** Apply it to all output of the guest that is kept or exported. The serial console is masked already. */
  readonly secretMask: SecretMask;
  /**
   * Resolves when the command has started. As in a shell, a program that is missing or cannot be executed ends with 127
   * or 126 and a line on stderr. An unknown user or directory is an error. The signal works like disposing.
   */
  run(command: GuestCommand, signal: AbortSignal): Promise<GuestProcess>;
  /** The files as this user of this program sees them. Default: as for commands. Relative paths begin where commands do. */
  files(user?: string, program?: string): GuestFiles;
  /**
   * Accepts the connections that programs open to the OTLP ports of their `localhost`, at most 64 at once. The guest only
   * relays their bytes. There is one listener; until it is set, connections wait. It must handle their `error` events.
   */
  acceptTelemetry(listener: (connection: Duplex) => void): void;
  /**
   * Connects to a TCP port of the guest, sends the request, and resolves with the start of the answer's first line. An
   * empty request waits for no answer.
   */
  probe(probe: PortProbe, signal: AbortSignal): Promise<string>;
  /**
   * Connects to a TCP port of the guest. Each direction ends by itself, and the signal ends both. The caller must handle
   * the `error` event.
   */
  connectPort(port: number, signal: AbortSignal): Promise<Duplex>;
  /** Lists the TCP sockets of its programs. Undefined: the guest cannot say. */
  listListeners(signal: AbortSignal): Promise<readonly Listener[] | undefined>;
  figures(signal: AbortSignal): Promise<GuestFigures>;
  /** Says how full the mounted disks are. */
  measureDisks(signal: AbortSignal): Promise<readonly DiskUse[]>;
  /**
   * Writes out and freezes the file systems on the guest's disks. The guest thaws them by itself after `timeoutMs`, and
   * when it loses the node. One freeze at a time.
   */
  freezeFileSystems(timeoutMs: number, signal: AbortSignal): Promise<FrozenFileSystems>;
}

export interface PortProbe {
  readonly port: number;
  readonly request: string;
}

export interface GuestCommand {
  /**
   * The program, which is looked up in `PATH`, and its arguments. No shell reads them. At most 128 KiB with the rest.
   * Empty: the user's shell.
   */
  readonly argv: readonly string[];
  /** `NAME`, `UID`, or either with `:GROUP`. Default: the user of `vm ssh`, which is that of a container image. */
  readonly user?: string | undefined;
  /** Replaces variables of the guest's or image's environment. Pass `TRACEPARENT` here. */
  readonly environment?: Readonly<Record<string, string>> | undefined;
  /** Default: the working directory of a container image, or else the user's home. */
  readonly directory?: string | undefined;
  /** The command runs beside this program of a container image. Default: the main one. */
  readonly program?: string | undefined;
  /** With a terminal, all output arrives on `stdout`. */
  readonly terminal?: TerminalSize | undefined;
  /** Blixard's own work runs as root beside a container image, with busybox. The image's files are in /container. */
  readonly isOutsideContainer?: boolean | undefined;
}

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/**
 * Disposing of a command that still runs kills it and everything that it started. So does an interruption, and its end
 * after `kill`. A command that ends by itself may leave programs in the background, as with ssh.
 */
export interface GuestProcess extends Disposable {
  /** Ending it closes the command's input. Input that the command no longer reads is dropped. It emits no errors. */
  readonly stdin: Writable;
  /** Read both: the command waits while one is full. They have all their data when `exit` settles, and emit no errors. */
  readonly stdout: Readable;
  readonly stderr: Readable;
  /** Rejects if the output is incomplete, because the command was interrupted or disposed of. */
  readonly exit: Promise<GuestProcessExit>;
  /** Sends a signal, by its number in Linux, to the command's process group. */
  kill(signal: number): void;
  resize(size: TerminalSize): void;
}

export type GuestProcessExit =
  | { readonly kind: "exited"; readonly code: number }
  | { readonly kind: "killed"; readonly signal: number };

/** Paths, names and targets need not be UTF-8: see `base/file-names.ts`. */
export interface GuestFiles {
  /** Follows symbolic links. The iteration throws unless the content is complete. */
  read(path: string, signal: AbortSignal): AsyncIterable<Uint8Array>;
  /**
   * Writes as cp does, also through links. After a failure, a plain file is unchanged. Its directory must exist.
   */
  write(path: string, content: AsyncIterable<Uint8Array>, facts: NewFileFacts, signal: AbortSignal): Promise<void>;
  /** Does not follow a symbolic link, unless the path ends with a slash. */
  stat(path: string, signal: AbortSignal): Promise<GuestFileInfo>;
  /** The order is undefined. Names are never empty, `.` or `..`, and contain no slash. */
  list(path: string, signal: AbortSignal): AsyncIterable<GuestFileInfo & { readonly name: string }>;
  /** Also creates missing parents. An existing directory stays as it is. */
  makeDirectory(path: string, mode: number, signal: AbortSignal): Promise<void>;
  /** Replaces an existing file or link. */
  makeLink(path: string, target: string, signal: AbortSignal): Promise<void>;
}

interface NewFileFacts {
  /** Permission bits. Default: those of the file that it replaces, or else 0644. */
  readonly mode?: number | undefined;
  /** The mode applies only to a new file. */
  readonly keepsMode?: boolean;
  /** Default: the guest's present time. */
  readonly modifiedTimeMs?: number | undefined;
}

export interface GuestFileInfo {
  readonly kind: "file" | "directory" | "link" | "other";
  /** Permission bits. */
  readonly mode: number;
  readonly sizeBytes: number;
  readonly modifiedTimeMs: number;
  /** Only a link has a target. */
  readonly target?: string | undefined;
  /** Says why it cannot be copied. */
  readonly problem?: string;
}

export interface GuestFigures {
  /** Averages over 1, 5 and 15 minutes. */
  readonly load: readonly [number, number, number];
  readonly memory: { readonly totalBytes: number; readonly availableBytes: number };
  /** Lists at most 16 file systems on disks, each once. Paths are as commands see them. */
  readonly fileSystems: readonly GuestFileSystem[];
  /** Totals of its network cards. Absent: unknown. */
  readonly network?: { readonly receivedBytes: number; readonly sentBytes: number } | undefined;
}

export interface GuestFileSystem {
  readonly mountPoint: string;
  readonly device: string;
  readonly type: string;
  readonly totalBytes: number;
  readonly usedBytes: number;
  /** Users other than root can write this much. */
  readonly availableBytes: number;
  /** Each file and folder takes one. Absent: their number is not limited, or not known. */
  readonly inodes?: number;
  readonly freeInodes?: number;
}

export interface FrozenFileSystems {
  /** Resolves with whether they stayed frozen until now. */
  thaw(): Promise<boolean>;
}
