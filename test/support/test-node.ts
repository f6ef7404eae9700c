/**
 * A real node for tests: `bin/blixard node run` as a process with its own data directory, run directory and free ports.
 * Tests use the real CLI. Disposing of the node ends the daemon, its guests and its guardian. The test fails if the
 * daemon ends by itself or logs an error, unless it declares that with `watch`.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { runCli as runInProcess } from "#cli/run-cli.ts";
import { unlessAborted } from "#base/waiting.ts";
import { removeMemoryFolder } from "#process/memory-folder.ts";
import { daemonFaultSignal, DaemonWatch } from "./daemon-watch.ts";
import { BACKUP_ROOT } from "./backup-root.ts";
import { FakeCliIo } from "./fake-cli-io.ts";
import { DEADLINE_MS, waitFor } from "./wait-for.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");

export interface CliResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface Endpoints {
  readonly nodeId: string;
  readonly pid: number;
  readonly api: { readonly unix: string; readonly tcp: string };
  readonly metrics: string;
  readonly tokenFile?: string;
}

export interface TestNodeOptions {
  /** TOML text; `[node]` bind and the metrics bind default to port 0. */
  readonly toml?: string;
  readonly environment?: Readonly<Record<string, string>>;
  /** Beginning of the daemon's command: a program that executes the rest, such as `nsenter`. */
  readonly prefix?: readonly string[];
}

const DEFAULT_TOML = `
[node]
id = "node-1"
bind = "127.0.0.1:0"
[observability.metrics.http_server]
enabled = true
bind = "127.0.0.1:0"
`;

export const NOT_A_SERVER = /is not a server, so it may not make this call/;

/** A node without QEMU. */
export const SIMULATED_NODE = `runtime.driver = "simulated"\n${DEFAULT_TOML}`;

export class TestNode implements AsyncDisposable {
  readonly directory: string;
  readonly dataDirectory: string;
  readonly configFile: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly watch: DaemonWatch;
  /** The program that the next start of the daemon runs. */
  launcher = LAUNCHER;
  /** For commands that are refused because this node is not a server. Undefined: they fail. */
  findServer: (() => Promise<TestNode>) | undefined;
  readonly #prefix: readonly string[];
  #daemon: ChildProcess | undefined;
  #ended: Promise<void> | undefined;
  #output = "";

  private constructor(directory: string, options: TestNodeOptions) {
    this.directory = directory;
    this.dataDirectory = join(directory, "data");
    this.configFile = join(directory, "blixard.toml");
    this.environment = options.environment ?? {};
    this.#prefix = options.prefix ?? [];
    this.watch = new DaemonWatch(directory);
  }

  /** Writes the configuration; does not start the daemon. */
  static async prepare(options: TestNodeOptions = {}): Promise<TestNode> {
    const directory = await mkdtemp(join(tmpdir(), "blixard-node-"));
    const node = new TestNode(directory, options);
    await writeFile(node.configFile, options.toml ?? DEFAULT_TOML);
    return node;
  }

  static async start(options: TestNodeOptions = {}): Promise<TestNode> {
    const node = await TestNode.prepare(options);
    try {
      await node.startDaemon();
    } catch (error) {
      await node[Symbol.asyncDispose]();
      throw error;
    }
    return node;
  }

  /** Output of the daemon so far, stdout and stderr together. It is complete, because tests read the history from it. */
  get output(): string {
    return this.#output;
  }

  get daemonPid(): number {
    const pid = this.#daemon?.pid;
    if (pid === undefined) throw new Error("the daemon does not run");
    return pid;
  }

  /** Starts the daemon, and waits until it reports that it is ready. */
  async startDaemon(options: readonly string[] = []): Promise<void> {
    const command = ["node", "run", "--config", this.configFile, "--data-dir", this.dataDirectory, ...options];
    const [program = "", ...args] = [...this.#prefix, this.launcher, ...command];
    const daemon = spawn(program, args, {
      env: { ...process.env, BLIXARD_BACKUP__FOLDER_ROOTS: BACKUP_ROOT, ...this.environment },
      stdio: ["ignore", "pipe", "pipe"],
    });
    this.#daemon = daemon;
    const ended = this.watch.follow(daemon);
    this.#ended = ended;
    const from = this.#output.length;
    const collect = (chunk: Buffer): void => {
      this.#output += chunk.toString();
    };
    daemon.stdout.on("data", collect);
    daemon.stderr.on("data", collect);
    const deadline = performance.now() + DEADLINE_MS;
    while (!/ ready /.test(this.#readyLine(from))) {
      if (daemon.exitCode !== null || daemon.signalCode !== null) {
        await ended;
        daemonFaultSignal().throwIfAborted();
        throw new Error(`the daemon ended with ${daemon.exitCode ?? daemon.signalCode}:\n${this.#output.slice(from)}`);
      }
      if (performance.now() > deadline)
        throw new Error(`the daemon was not ready in time:\n${this.#output.slice(from)}`);
      await delay(20);
    }
  }

  /** The line that a node prints when it is ready. */
  #readyLine(from: number): string {
    return (
      this.#output
        .slice(from)
        .split("\n")
        .find((line) => line.includes("api unix:")) ?? ""
    );
  }

  async endpoints(): Promise<Endpoints> {
    const runDirectory = await this.runDirectory();
    return JSON.parse(await readFile(join(runDirectory, "endpoints.json"), "utf8")) as Endpoints;
  }

  async runDirectory(): Promise<string> {
    const { resolveRunDirectory } = await import("#config/paths.ts");
    return resolveRunDirectory(this.dataDirectory, { ...process.env, ...this.environment });
  }

  /** Runs the CLI against this node. */
  async cli(args: readonly string[], options: Omit<CliOptions, "cwd" | "prefix"> = {}): Promise<CliResult> {
    const result = await runCli(["--data-dir", this.dataDirectory, ...args], {
      ...options,
      environment: { ...this.environment, ...options.environment },
    });
    const isForServer = this.findServer !== undefined && NOT_A_SERVER.test(result.stderr + result.stdout);
    return isForServer ? ((await this.findServer?.())?.cli(args, options) ?? result) : result;
  }

  /**
   * JSON output of the CLI. It runs in this process, because another one would need ten times as long for most
   * commands, which end by their own timeout. @throws with the whole output if it fails
   */
  async json<T>(args: readonly string[]): Promise<T> {
    const io = new FakeCliIo({
      environment: { ...process.env, ...this.environment },
      randomHex: (bytes) => randomBytes(bytes).toString("hex"),
    });
    const running = runInProcess(["--data-dir", this.dataDirectory, ...args, "-o", "json"], io);
    const exitCode = await unlessAborted(running, daemonFaultSignal()).catch((fault: unknown) => {
      io.interrupt();
      throw fault;
    });
    if (this.findServer !== undefined && NOT_A_SERVER.test(io.errors + io.output))
      return (await this.findServer()).json(args);
    if (exitCode !== 0) throw new Error(`blixard ${args.join(" ")}: exit ${exitCode}\n${io.errors}${io.output}`);
    return JSON.parse(io.output) as T;
  }

  /** A token with the address of this node, for `node run --join`. */
  async invite(): Promise<string> {
    const { stdout, stderr } = await this.cli(["cluster", "token", "create", "--role", "node"]);
    const invitation = /blx1\.\S+@\S+/.exec(stdout + stderr)?.[0];
    if (invitation === undefined) throw new Error(`no token was made: ${stdout}${stderr}`);
    return invitation;
  }

  /** Imports an image with a small, blank disk, which is enough for the simulated driver. */
  async importDisk(name: string): Promise<void> {
    const disk = join(this.directory, "disk.raw");
    await writeFile(disk, Buffer.alloc(1024 * 1024));
    await this.json(["image", "import", name, "--disk", disk]);
  }

  /** Sends a signal to the daemon and waits until it has ended. */
  async endDaemon(signal: NodeJS.Signals = "SIGTERM"): Promise<number | NodeJS.Signals | null> {
    const daemon = this.#daemon;
    if (daemon === undefined) return null;
    daemon.kill(signal);
    await this.#ended;
    this.#daemon = undefined;
    return daemon.exitCode ?? daemon.signalCode;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.endDaemon("SIGTERM");
    this.watch[Symbol.dispose]();
    await killMentioning(this.dataDirectory, await this.runDirectory());
    removeMemoryFolder(join(await this.runDirectory(), "proxy", "keys"));
    await rm(await this.runDirectory(), { recursive: true, force: true });
    await rm(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

interface CliOptions {
  readonly timeoutMs?: number;
  readonly environment?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** As in `TestNodeOptions`. */
  readonly prefix?: readonly string[];
  /** It kills the command. */
  readonly signal?: AbortSignal;
}

/** Runs `bin/blixard` once. With `node run`, the caller expects that the daemon ends. @throws if a daemon fails meanwhile */
export async function runCli(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  const [program = "", ...words] = [...(options.prefix ?? []), LAUNCHER, ...args];
  const child = spawn(program, words, {
    env: { ...process.env, ...options.environment },
    stdio: ["ignore", "pipe", "pipe"],
    ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
  });
  let stdout = "";
  let stderr = "";
  child.stdout.on("data", (chunk: Buffer) => (stdout += chunk.toString()));
  child.stderr.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  options.signal?.addEventListener("abort", () => child.kill("SIGKILL"));
  const timer = setTimeout(() => child.kill("SIGKILL"), options.timeoutMs ?? DEADLINE_MS);
  try {
    await unlessAborted(once(child, "close"), daemonFaultSignal());
  } finally {
    clearTimeout(timer);
    child.kill("SIGKILL");
  }
  if (args[0] === "node" && args[1] === "run") new DaemonWatch(args.join(" ")).readLog(stderr);
  return { exitCode: child.exitCode ?? 128, stdout, stderr };
}

/**
 * Programs whose command line contains one of these directories: a node's guardian, etcd and guests. The parent of a
 * program in the jail has the same words, and is left out.
 */
export async function pidsMentioning(...directories: readonly string[]): Promise<number[]> {
  return (await listMentioning(directories))
    .filter(({ program }) => basename(program) !== "bwrap")
    .map(({ pid }) => pid);
}

/** A program that is just entering its jail survives its parent, so this looks until nothing is left. */
export async function killMentioning(...directories: readonly string[]): Promise<void> {
  await waitFor("the end of the node's processes", async () => {
    const found = await listMentioning(directories);
    for (const { pid } of found) {
      try {
        process.kill(pid, "SIGKILL");
      } catch {
        // It has ended by itself.
      }
    }
    return found.length === 0;
  });
}

async function listMentioning(directories: readonly string[]): Promise<{ pid: number; program: string }[]> {
  const found = [];
  for (const entry of await readdir("/proc")) {
    if (!/^\d+$/.test(entry) || Number(entry) === process.pid) continue;
    const commandLine = await readFile(`/proc/${entry}/cmdline`, "utf8").catch(() => "");
    const [program = ""] = commandLine.split("\0");
    if (directories.some((directory) => commandLine.includes(directory))) found.push({ pid: Number(entry), program });
  }
  return found;
}
