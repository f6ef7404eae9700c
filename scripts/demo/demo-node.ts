// One node of the demo. It is started and called as by a user, with `bin/blixard`.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { rm, writeFile } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { currentUserId, resolveRunDirectory } from "../../src/config/paths.ts";
import { ANSWER_LIMIT_MS } from "./limits.ts";
import type { DemoMachine } from "./machines.ts";
import { killNode, listNodeProcesses } from "./process-tree.ts";

export const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
const KEPT_OUTPUT = 20_000;
/** Variables that the user has set for other nodes must not affect these. */
export const environment = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !name.startsWith("BLIXARD_") || name === "BLIXARD_CACHE_DIR"),
);

export interface DemoNodeOptions {
  readonly name: string;
  readonly directory: string;
  readonly machine: DemoMachine;
  readonly signal: AbortSignal;
  /** The node has ended by itself. The error has its output. */
  readonly onDeath: (error: Error) => void;
}

export class DemoNode {
  readonly name: string;
  readonly dataDirectory: string;
  /** All nodes share it, as real machines share a mount. */
  readonly backupRoot: string;
  readonly machine: DemoMachine;
  readonly #runDirectory: string;
  readonly #configFile: string;
  readonly #options: DemoNodeOptions;
  #daemon: ChildProcess | undefined;
  #output = "";
  #state: "starting" | "ready" | "ended" = "starting";

  constructor(options: DemoNodeOptions) {
    this.name = options.name;
    this.dataDirectory = join(options.directory, options.name);
    this.backupRoot = join(options.directory, "backups");
    this.machine = options.machine;
    this.#runDirectory = resolveRunDirectory(this.dataDirectory, environment, currentUserId());
    this.#configFile = join(options.directory, `${options.name}.toml`);
    this.#options = options;
  }

  /** Returns when the node is ready. */
  async start(...args: string[]): Promise<void> {
    const { machine, name, signal, onDeath } = this.#options;
    await writeFile(
      this.#configFile,
      `[node]\nid = "${name}"\nbind = "${machine.host}:${machine.apiPort}"\ndata_dir = "${this.dataDirectory}"\n\n` +
        `[backup]\nfolder_roots = ["${this.backupRoot}"]\n\n` +
        `[observability.metrics.http_server]\nbind = "${machine.host}:${machine.metricsPort}"\n`,
    );
    signal.throwIfAborted();
    // In a separate process group, so that Ctrl-C reaches only this script, which then stops everything in order.
    const [program, ...words] = [...machine.prefix, LAUNCHER, "node", "run", "--config", this.#configFile];
    const daemon = spawn(program, [...words, ...args], {
      detached: true,
      env: environment,
      stdio: ["ignore", "pipe", "pipe"],
    });
    this.#daemon = daemon;
    for (const stream of [daemon.stdout, daemon.stderr]) {
      stream.on("data", (chunk: Buffer) => (this.#output = (this.#output + chunk.toString()).slice(-KEPT_OUTPUT)));
    }
    createInterface({ input: daemon.stderr }).on("line", (line) => {
      if (this.#state !== "ended" && /^\S+ ERROR /.test(line)) console.error(`${name} has logged an error: ${line}`);
    });
    daemon.once("error", onDeath);
    daemon.once("close", (code, signalName) => {
      if (this.#state !== "ended") onDeath(new Error(`${name} ended with ${code ?? signalName}:\n${this.#output}`));
      this.#state = "ended";
    });
    while (!this.#output.includes(" ready in ")) await delay(50, undefined, { signal });
    if (this.#state === "starting") this.#state = "ready";
  }

  get isReady(): boolean {
    return this.#state === "ready";
  }

  async blixard(...args: string[]): Promise<string> {
    return runBlixard([...args, "--data-dir", this.dataDirectory], this.#options.signal);
  }

  /** Calls the API as a script does, for example `VmService/ListVms`. Unlike a command, this needs no process. */
  async call<T>(method: string, message: object = {}): Promise<T> {
    const socketPath = join(this.#runDirectory, "api.sock");
    const options = { socketPath, path: `/blixard.v1.${method}`, method: "POST", signal: this.#options.signal };
    const call = request({ ...options, headers: { "content-type": "application/json" } }).end(JSON.stringify(message));
    call.setTimeout(ANSWER_LIMIT_MS, () => call.destroy(new Error(`${this.name} does not answer ${method}`)));
    const [response] = (await once(call, "response")) as [IncomingMessage];
    const body = await text(response);
    if (response.statusCode !== 200) throw new Error(`${method}: ${body}`);
    return JSON.parse(body) as T;
  }

  /** Stops its member of the store, or lets it continue. */
  async signalStore(signal: "SIGSTOP" | "SIGCONT"): Promise<void> {
    const processes = await listNodeProcesses(this.#daemon?.pid ?? 0, [this.dataDirectory]);
    for (const { pid, commandLine } of processes)
      if (commandLine.includes(`${this.dataDirectory}/etcd`)) process.kill(pid, signal);
  }

  /** Ends the node like a power failure. Its data remains. */
  async kill(): Promise<number> {
    this.#state = "ended";
    const pid = this.#daemon?.pid;
    return pid === undefined ? 0 : killNode(pid, [this.dataDirectory, this.#runDirectory]);
  }

  async remove(): Promise<void> {
    await this.kill();
    await rm(this.#runDirectory, { recursive: true, force: true });
    await rm(this.dataDirectory, { recursive: true, force: true, maxRetries: 5 });
  }
}

async function runBlixard(args: readonly string[], signal: AbortSignal): Promise<string> {
  const child = spawn(LAUNCHER, args, {
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
    env: environment,
    signal,
    timeout: ANSWER_LIMIT_MS,
    killSignal: "SIGKILL",
  });
  let stdout = "";
  let stderr = "";
  child.stdout.on("data", (chunk: Buffer) => (stdout += chunk.toString()));
  child.stderr.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  await once(child, "close");
  if (child.exitCode === 0) return stdout;
  const end = child.killed
    ? `took more than ${ANSWER_LIMIT_MS / 1000} s`
    : `ended with ${child.exitCode ?? child.signalCode}`;
  throw new Error(`blixard ${args.join(" ")} ${end}:\n${stderr}`);
}
