/**
 * The inside of a simulated guest: files in memory, and a few commands that only imitate their namesakes. Every port
 * echoes. Nothing runs on the host.
 */
import { posix } from "node:path";
import { addAbortSignal, type Duplex, duplexPair, PassThrough } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type {
  GuestChannel,
  GuestCommand,
  GuestFileInfo,
  GuestFiles,
  GuestProcess,
  GuestProcessExit,
  TerminalSize,
} from "../guest-channel.ts";
import { SecretMask } from "#model/secret/secret-mask.ts";
import { isFileTarget, type SecretValues } from "#model/secret/vm-secrets.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";

export interface SimulatedChannel extends GuestChannel {
  /** The program's end of a connection to an OTLP port. Undefined: nobody accepts it. */
  connectTelemetry(): Duplex | undefined;
}

interface GuestBehaviour {
  readonly isSilent: () => boolean;
  readonly measureDisks: () => readonly DiskUse[];
}

const MAXIMUM_COMMANDS = 128;

/** @param lifetime aborted when the guest ends */
export function createSimulatedChannel(
  clock: Clock,
  memoryBytes: number,
  lifetime: AbortSignal,
  { secrets = {}, secretMask = new SecretMask() }: { secrets?: SecretValues | undefined; secretMask?: SecretMask } = {},
  { isSilent, measureDisks }: GuestBehaviour = { isSilent: () => false, measureDisks: () => [] },
): SimulatedChannel {
  const files = createFiles(clock, secrets);
  const variables = Object.entries(secrets).flatMap(([target, value]) =>
    isFileTarget(target) ? [] : [[target, Buffer.from(value).toString()] as const],
  );
  let accept: ((connection: Duplex) => void) | undefined;
  let commands = 0;
  let hasSentTelemetry = false;

  async function awaitAnswer(signal: AbortSignal): Promise<void> {
    while (isSilent()) await clock.delay(1000, signal);
  }

  return {
    bootId: "simulated",
    clockOffsetMs: 0,
    secretMask,
    get hasSentTelemetry() {
      return hasSentTelemetry;
    },
    async run(command, signal) {
      signal.throwIfAborted();
      if (lifetime.aborted) throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the simulated guest has ended");
      if (command.argv[0] === "sh") await awaitAnswer(signal);
      if (commands >= MAXIMUM_COMMANDS) throw new BlixardError("TOO_MANY_REQUESTS", "the guest runs 128 commands");
      commands++;
      const environment = { ...Object.fromEntries(variables), ...command.environment };
      const process = startCommand({ ...command, environment }, { clock, files, lifetime, signal });
      const forget = (): number => commands--;
      process.exit.then(forget, forget);
      return process;
    },
    files: () => files,
    async probe({ request }, signal) {
      await awaitAnswer(signal);
      return request === "" ? "" : "HTTP/1.1 200 OK";
    },
    acceptTelemetry: (listener) => void (accept = listener),
    connectTelemetry() {
      if (accept === undefined) return undefined;
      const [program, node] = duplexPair();
      program.once("close", () => node.destroy());
      node.once("close", () => program.push(null));
      hasSentTelemetry = true;
      accept(node);
      return program;
    },
    connectPort: async (_port, signal) => addAbortSignal(AbortSignal.any([signal, lifetime]), new PassThrough()),
    listListeners: async () => undefined,
    measureDisks: async () => measureDisks(),
    figures: async () => ({
      load: [0, 0, 0],
      memory: { totalBytes: memoryBytes, availableBytes: memoryBytes },
      fileSystems: [],
    }),
    async freezeFileSystems(timeoutMs) {
      const endMs = clock.monotonicMs() + timeoutMs;
      return { thaw: async () => !lifetime.aborted && clock.monotonicMs() < endMs };
    },
  };
}

interface CommandContext {
  readonly clock: Clock;
  readonly files: GuestFiles;
  readonly lifetime: AbortSignal;
  readonly signal: AbortSignal;
}

function startCommand(command: GuestCommand, { clock, files, lifetime, signal }: CommandContext): GuestProcess {
  const stdin = new PassThrough();
  const stdout = new PassThrough();
  const stderr = new PassThrough();
  const stop = new AbortController();
  const ended = AbortSignal.any([stop.signal, lifetime, signal]);
  let size: TerminalSize | undefined = command.terminal;
  let killedBy: number | undefined;

  const print = (data: string | Uint8Array, to = stdout): Promise<unknown> =>
    new Promise((resolve) => (size === undefined ? to : stdout).write(data, resolve));

  async function imitate([program = "", ...words]: readonly string[]): Promise<number> {
    const variables = Object.entries(command.environment ?? {});
    if (program === "sh" && words[0] === "-c") return imitate(words[1]?.split(" ") ?? []);
    if (program === "false") return 1;
    if (program === "exit") return Number(words[0]);
    if (program === "echo") await print(`${words.join(" ")}\n`);
    else if (program === "env") await print(variables.map(([name, value]) => `${name}=${value}\n`).join(""));
    else if (program === "pwd") await print(`${command.directory ?? "/"}\n`);
    else if (program === "whoami") await print(`${command.user ?? "root"}\n`);
    else if (program === "sleep") await clock.delay(Number(words[0]) * 1000, ended);
    else if (program === "stty") await print(`${size?.rows ?? 0} ${size?.columns ?? 0}\n`);
    else if (program === "cat") {
      const content: AsyncIterable<Uint8Array> = words[0] === undefined ? stdin : files.read(words[0], ended);
      for await (const data of content) await print(data);
    } else if (program !== "true") {
      await print(`${program}: not found: a simulated guest only imitates a few commands\n`, stderr);
      return 127;
    }
    return 0;
  }

  async function finish(): Promise<GuestProcessExit> {
    try {
      return { kind: "exited", code: await unlessAborted(imitate(command.argv), ended) };
    } catch (error) {
      if (killedBy !== undefined) return { kind: "killed", signal: killedBy };
      if (!ended.aborted) return { kind: "exited", code: 1 };
      signal.throwIfAborted();
      throw new BlixardError("GUEST_STREAM_INTERRUPTED", "the command was interrupted", { cause: error });
    } finally {
      stdin.resume();
      stdout.end();
      stderr.end();
    }
  }

  for (const stream of [stdin, stdout, stderr]) stream.on("error", () => {});
  return {
    stdin,
    stdout,
    stderr,
    exit: finish(),
    kill(number) {
      killedBy ??= number;
      stop.abort();
    },
    resize: (next) => void (size &&= next),
    [Symbol.dispose]: () => stop.abort(),
  };
}

interface Entry extends GuestFileInfo {
  readonly content?: Buffer;
}

function createFiles(clock: Clock, secrets: SecretValues): GuestFiles {
  const entries = new Map<string, Entry>();
  const resolve = (path: string): string => posix.resolve("/", path);
  const refuse = (path: string, why: string): Error => new BlixardError("GUEST_REQUEST_FAILED", `${path}: ${why}`);
  const describe = ({ kind, mode, sizeBytes, modifiedTimeMs, target }: Entry): GuestFileInfo => ({
    kind,
    mode,
    sizeBytes,
    modifiedTimeMs,
    target,
  });

  function find(path: string, kind?: Entry["kind"]): Entry {
    const entry = entries.get(resolve(path));
    if (entry === undefined) throw new BlixardError("GUEST_FILE_NOT_FOUND", `${path}: no such file or directory`);
    if (kind !== undefined && entry.kind !== kind) throw refuse(path, `not a ${kind}`);
    return entry;
  }

  function follow(path: string): string {
    const target = entries.get(resolve(path))?.target;
    return target === undefined ? path : posix.resolve("/", path, "..", target);
  }

  function put(
    path: string,
    entry: Pick<Entry, "kind" | "mode" | "content" | "target">,
    modifiedTimeMs = clock.now(),
  ): void {
    if (resolve(path) !== "/") find(posix.dirname(resolve(path)), "directory");
    if (entries.get(resolve(path))?.kind === "directory") throw refuse(path, "is a directory");
    entries.set(resolve(path), { ...entry, sizeBytes: entry.content?.length ?? 0, modifiedTimeMs });
  }

  function makeDirectory(path: string, mode: number): void {
    if (entries.has(path)) return void find(path, "directory");
    if (path !== "/") makeDirectory(posix.dirname(path), 0o755);
    put(path, { kind: "directory", mode });
  }

  makeDirectory("/tmp", 0o1777);
  // These are the files of the main program. The targets of the others begin with their names.
  for (const [path, value] of Object.entries(secrets).filter(([target]) => posix.isAbsolute(target))) {
    makeDirectory(posix.dirname(path), 0o755);
    if (!entries.has(path)) put(path, { kind: "file", mode: 0o400, content: Buffer.from(value) });
  }
  return {
    async *read(path) {
      const { content } = find(follow(path), "file");
      if (content !== undefined && content.length > 0) yield content;
    },
    async write(path, content, { mode, keepsMode, modifiedTimeMs }, signal) {
      const pieces = await unlessAborted(Array.fromAsync(content), signal);
      const kept = entries.has(resolve(path)) ? find(follow(path), "file").mode : undefined;
      const wanted = keepsMode === true ? (kept ?? mode) : (mode ?? kept);
      put(follow(path), { kind: "file", mode: wanted ?? 0o644, content: Buffer.concat(pieces) }, modifiedTimeMs);
    },
    stat: async (path) => describe(find(path)),
    async *list(path) {
      find(path, "directory");
      for (const [other, entry] of entries) {
        if (other === "/" || posix.dirname(other) !== resolve(path)) continue;
        yield { ...describe(entry), name: posix.basename(other) };
      }
    },
    makeDirectory: async (path, mode) => makeDirectory(resolve(path), mode),
    makeLink: async (path, target) => put(path, { kind: "link", mode: 0o777, target }),
  };
}
