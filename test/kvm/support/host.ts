/**
 * A Debian host with KVM, systemd and the package, driven from outside: `run` is root's shell in the host, and `blixard`
 * is the command line of this checkout, connected to the host's node. The command line in the host works too, but
 * needs ten seconds under emulation.
 *
 * Scenarios get hosts from `useHost` and `useCluster` in `scenario.ts`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createConnection, createServer, type Server } from "node:net";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { pipeline } from "node:stream";
import { DaemonWatch } from "#test/support/daemon-watch.ts";
import { type CliResult, runCli } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { HostAgent } from "./host-agent.ts";
import {
  cutPower,
  findMachine,
  hostDirectory,
  type HostNumber,
  journalFile,
  powerOn,
  readPort,
  TRANSFER_DISK,
  waitUntilOff,
} from "./host-machine.ts";
import type { RunSettings } from "./run-settings.ts";

/** The parts of `-o json` that scenarios read. */
export interface NodeJson {
  readonly id: string;
  readonly state: string;
  readonly accelerator: string;
}

export interface VmStatusJson {
  readonly state: string;
  readonly nodeId: string;
  readonly accelerator: string;
  readonly restarts: number;
  readonly warnings: readonly string[];
  readonly startTime?: string;
  readonly lastExit?: { readonly cause: string };
  readonly machine?: { readonly machineType: string; readonly cpu: string; readonly addressBits?: number };
  readonly migrationPause?: string;
}

export class Host implements Disposable {
  /** Its host name, and the ID of its node. */
  readonly name: string;
  /** Where the other host reaches it. */
  readonly address: string;
  readonly watch: DaemonWatch;
  readonly #settings: RunSettings;
  readonly #number: HostNumber;
  readonly #directory: string;
  #agent: Promise<HostAgent> | undefined;
  #api: Promise<Server> | undefined;

  constructor(settings: RunSettings, number: HostNumber) {
    this.name = `host-${number}`;
    this.address = `198.51.100.${number}`;
    this.watch = new DaemonWatch(this.name);
    this.#settings = settings;
    this.#number = number;
    this.#directory = hostDirectory(settings.directory, number);
  }

  get isOn(): boolean {
    return findMachine(this.#directory) !== undefined;
  }

  /** Where this machine reaches the host's routes. */
  get httpsUrl(): string {
    return `https://127.0.0.1:${readPort(this.#directory, "https")}`;
  }

  /** Shows the host's journal to `watch` from now on, also through reboots. */
  followJournal(): Disposable {
    const path = journalFile(this.#directory);
    const from = `--bytes=+${(statSync(path, { throwIfNoEntry: false })?.size ?? 0) + 1}`;
    const follow = ["--follow=name", "--retry", `--pid=${process.pid}`, from, path];
    const tail = spawn("tail", follow, { stdio: ["ignore", "pipe", "ignore"] });
    createInterface({ input: tail.stdout }).on("line", (line) => this.watch.readJournal(line));
    return { [Symbol.dispose]: () => void tail.kill() };
  }

  /** Resolves when systemd has started everything. A node is then ready, or has failed. */
  async boot(kernelOptions?: string): Promise<void> {
    await powerOn(this.#settings, this.#number, kernelOptions);
    await this.tryRun("systemctl is-system-running --wait");
  }

  /** As `systemctl poweroff` does. Resolves when the host is off. */
  async shutDown(): Promise<void> {
    // The agent may end before it answers.
    const asked = this.tryRun("systemctl poweroff").catch(() => {});
    await Promise.all([asked, waitUntilOff(this.#directory)]);
    this.#agent = undefined;
  }

  async cutPower(): Promise<void> {
    await cutPower(this.#directory);
    this.#agent = undefined;
  }

  /** Installs a package as docs/how-to/install.md says. If one is installed, this is an upgrade. */
  async installPackage(packagePath = this.#settings.packagePath): Promise<void> {
    const name = basename(packagePath);
    await this.putFile(`/var/tmp/${name}`, readFileSync(packagePath));
    await this.run(`cd /var/tmp; apt-get install --yes --reinstall ./${name}; rm ${name}`);
  }

  /** Boots the host and installs the package, as far as that has not happened in this run. */
  async prepare(packagePath = this.#settings.packagePath): Promise<void> {
    if (!this.isOn) await this.boot();
    const mark = join(this.#directory, "installed");
    const installed = existsSync(mark) ? readFileSync(mark, "utf8") : undefined;
    const wanted = `${this.#settings.runId} ${packagePath}`;
    if (installed !== wanted) {
      // An upgrade would keep the guardian of the earlier package.
      if (installed !== undefined) await this.run("systemctl stop blixard blixard-guardian");
      await this.installPackage(packagePath);
      writeFileSync(mark, wanted);
    }
    await this.waitForKvm();
  }

  /** Waits until the node is ready and runs guests with KVM. */
  async waitForKvm(): Promise<void> {
    await waitFor(`KVM on ${this.name}`, async () => {
      const node = await this.node().catch(() => undefined);
      return node?.state === "NODE_STATE_READY" && node.accelerator === "kvm";
    });
  }

  /** Runs a script with `sh -e` as root in the host. Resolves with its trimmed output. @throws if it fails */
  async run(script: string): Promise<string> {
    return outputOf(`${this.name}: ${script}`, await this.tryRun(script));
  }

  async tryRun(script: string): Promise<CliResult> {
    this.#agent ??= HostAgent.connect(join(this.#directory, "agent.sock"));
    return (await this.#agent).run(script);
  }

  async putFile(path: string, content: Uint8Array): Promise<void> {
    writeFileSync(join(this.#directory, TRANSFER_DISK.name), content, { flag: "r+" });
    const blocks = `bs=1M count=${Math.ceil(content.length / 2 ** 20)}`;
    await this.run(
      `dd if=${TRANSFER_DISK.device} iflag=direct ${blocks} of='${path}'; truncate -s ${content.length} '${path}'`,
    );
  }

  /** Runs a command against the host's node. Resolves with its trimmed output. @throws if it fails */
  async blixard(...args: readonly string[]): Promise<string> {
    return outputOf(`blixard ${args.join(" ")}`, await this.tryBlixard(...args));
  }

  async tryBlixard(...args: readonly string[]): Promise<CliResult> {
    const path = join(this.#directory, `api-${process.pid}.sock`);
    await (this.#api ??= this.#offerApi(path));
    return runCli(args, { environment: { ...this.#settings.clockEnvironment, BLIXARD_ENDPOINT: `unix:${path}` } });
  }

  async json<T>(...args: readonly string[]): Promise<T> {
    return JSON.parse(await this.blixard(...args, "-o", "json")) as T;
  }

  async node(): Promise<NodeJson | undefined> {
    return (await this.json<{ nodes: NodeJson[] }>("node", "list")).nodes.find(({ id }) => id === this.name);
  }

  /** Creates a VM from the demo image, with 128 MiB unless the options say otherwise, and waits until it is ready. */
  async createVm(name: string, ...options: readonly string[]): Promise<void> {
    // Only the command line in the host would import the demo image of the package.
    if (!/^demo /m.test(await this.blixard("image", "list"))) await this.run("blixard image import demo");
    const memory = options.includes("--memory") ? [] : ["--memory", "128MiB"];
    await this.blixard("vm", "create", name, "--image", "demo", ...memory, ...options, "--wait");
  }

  async statusOf(vm: string): Promise<VmStatusJson> {
    return (await this.json<{ vm: { status: VmStatusJson } }>("vm", "get", vm)).vm.status;
  }

  /** Runs a script with `sh -e` in a guest, with `vm exec`. */
  exec(vm: string, script: string): Promise<string> {
    return this.blixard("vm", "exec", vm, "--", "sh", "-ec", script);
  }

  /** The PID of a VM's QEMU in the host. @param server knows the VM @throws if it has none */
  async pidOf(vm: string, server: Host = this): Promise<number> {
    const { id } = (await server.json<{ vm: { id: string } }>("vm", "get", vm)).vm;
    return Number(await this.run(`pgrep --full '^[^ ]*qemu-system-x86_64 .*${id}'`));
  }

  [Symbol.dispose](): void {
    void this.#agent?.then((agent) => agent[Symbol.dispose]());
    void this.#api?.then((server) => server.close());
  }

  /** The command line needs no credentials for a Unix socket, and QEMU forwards only TCP. */
  async #offerApi(path: string): Promise<Server> {
    rmSync(path, { force: true });
    const server = createServer((client) => {
      const node = createConnection({ host: "127.0.0.1", port: readPort(this.#directory, "api"), noDelay: true });
      pipeline(client, node, client, () => {});
    });
    await once(server.listen(path), "listening");
    return server;
  }
}

function outputOf(command: string, { exitCode, stdout, stderr }: CliResult): string {
  if (exitCode !== 0) throw new Error(`${command}: exit ${exitCode}\n${stderr}${stdout}`);
  return stdout.trim();
}
