/** Real nodes that form a cluster. Each has its own machine, which is a network namespace. */
import { execFile } from "node:child_process";
import { glob, mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { type DescService, toJsonString } from "@bufbuild/protobuf";
import { type Client, Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { ClusterService, type GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import { NodeService, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { type Vm, VmSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { voterCountFor } from "#control/cluster/plan-voters.ts";
import { hasRoot } from "#test/support/capability.ts";
import { daemonFaultSignal, GUARDIAN_DIED, MEMBER_ENDED } from "#test/support/daemon-watch.ts";
import { NOT_A_SERVER, pidsMentioning, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { Interval, NodeHistory } from "./guest-history.ts";
import { listHypervisors } from "./hypervisors.ts";
import { createMachineNetwork, type MachineNetwork } from "./machine-network.ts";

export interface TestClusterOptions {
  readonly nodes: number;
  /** The others join with `addRemaining`. Default: all. */
  readonly nodesAtFirst?: number;
  readonly driver: "simulated" | "qemu";
  /** More lines for the section `[runtime]` of each node. */
  readonly runtime?: string;
  /** Called for each machine before its node starts for the first time. */
  readonly prepare?: (machine: ClusterMachine, network: MachineNetwork) => Promise<void>;
  /** Called for each machine when its node is ready for the first time. */
  readonly onStarted?: (machine: ClusterMachine) => void;
}

/** Ends calls to a machine that is suspended. A busy one needs seconds. */
const CALL_TIMEOUT_MS = 60_000;
/** A wait for a VM begins a new watch after this time, because a node that has lost the store reports no changes. */
const WATCH_MS = 10_000;
const COMPLAINTS = 30;
const COMPLAINT_LENGTH = 400;
const DESCRIBED_VMS = 10;
/** Two segments of etcd's log, which it allocates in advance, and a small database. */
const MEMBER_DISK = "size=192m";
const FILL_INTERVAL_MS = 100;
/** Time in which a resumed host notices its uptime, and ends guests after their deadline. */
const WAKE_UP_MS = 2_000;

export class ClusterMachine {
  readonly number: number;
  readonly id: string;
  readonly node: TestNode;
  readonly #network: MachineNetwork;
  readonly #deaths: number[] = [];
  readonly #standstills: Interval[] = [];
  readonly #findMachine: (nodeId: string) => ClusterMachine;
  #socketPath = "";
  #isOff = false;

  constructor(
    number: number,
    node: TestNode,
    network: MachineNetwork,
    findMachine: (nodeId: string) => ClusterMachine,
  ) {
    this.#network = network;
    this.#findMachine = findMachine;
    node.findServer = async () => (await this.#findServer()).node;
    this.number = number;
    this.id = `node-${number}`;
    this.node = node;
  }

  async start(options: readonly string[] = []): Promise<void> {
    if (this.#isOff) await this.#network.plug(this.number);
    this.#isOff = false;
    await this.node.startDaemon(options);
    this.#socketPath = join(await this.node.runDirectory(), "api.sock");
  }

  /** What the socket of an agent refuses goes to a server, as the error says. */
  client<S extends DescService>(service: S, defaultTimeoutMs: number = CALL_TIMEOUT_MS): Client<S> {
    const orOnServer = <T>(call: (transport: Transport) => Promise<T>): Promise<T> =>
      call(this.#transport(defaultTimeoutMs)).catch(async (error: unknown) => {
        if (!NOT_A_SERVER.test(String(error))) throw error;
        return call((await this.#findServer()).#transport(defaultTimeoutMs));
      });
    return createClient(service, {
      unary: (...call) => orOnServer((transport) => transport.unary(...call)),
      stream: (...call) => this.#transport(defaultTimeoutMs).stream(...call),
    });
  }

  #transport(defaultTimeoutMs: number): Transport {
    const nodeOptions = { socketPath: this.#socketPath };
    return createConnectTransport({ baseUrl: "http://localhost", httpVersion: "1.1", nodeOptions, defaultTimeoutMs });
  }

  async #findServer(): Promise<ClusterMachine> {
    const { members, leaderNodeId } = await this.status();
    const voters = members.filter(({ learner, healthy }) => healthy && !learner).map(({ nodeId }) => nodeId);
    const [server] = [...voters.filter((id) => id === leaderNodeId), ...voters].filter((id) => id !== "");
    if (server === undefined) throw new ConnectError("no server is healthy", Code.Unavailable);
    return this.#findMachine(server);
  }

  async vms(): Promise<readonly Vm[]> {
    return (await this.client(VmService).listVms({ pageSize: 1000 })).vms;
  }

  /** Resolves with the first VM that meets the condition. It outlasts a restart of the daemon and a lost quorum. */
  waitForVm(what: string, isReached: (vm: Vm) => boolean): Promise<Vm> {
    return waitFor(what, async () => {
      await this.#watchVms(isReached);
      return (await this.vms().catch(() => [])).find(isReached);
    });
  }

  /** Also returns if the watch ends, or if the node refuses it. */
  async #watchVms(isReached: (vm: Vm) => boolean): Promise<void> {
    const ended = new AbortController();
    using _renewal = setTimeout(() => ended.abort(), WATCH_MS);
    const signal = AbortSignal.any([ended.signal, daemonFaultSignal()]);
    try {
      for await (const { event } of this.client(VmService).watchVms({}, { signal }))
        if (event.case === "changed" && isReached(event.value)) return;
    } catch (error) {
      if (!(error instanceof ConnectError)) throw error;
    } finally {
      ended.abort();
    }
  }

  async status(): Promise<GetClusterStatusResponse> {
    return this.client(ClusterService).getClusterStatus({});
  }

  /** Its metrics page, which only the machine itself reaches. */
  async scrape(headers: Readonly<Record<string, string>> = {}): Promise<string> {
    return this.fetch((await this.node.endpoints()).metrics, headers);
  }

  /** The body of the answer to a request that the machine itself sends. */
  async fetch(url: string, headers: Readonly<Record<string, string>> = {}): Promise<string> {
    const script = `console.log(await (await fetch("${url}", ${JSON.stringify({ headers })})).text())`;
    const [program, ...args] = [...this.#network.prefix(this.number), process.execPath, "-e", script];
    return (await promisify(execFile)(program, args, { maxBuffer: 2 ** 24 })).stdout;
  }

  /** The state of a node, as this machine knows it. Undefined: it does not answer. */
  async stateOf(node: string): Promise<NodeState | undefined> {
    const answer = await this.client(NodeService)
      .getNode({ node })
      .catch(() => undefined);
    return answer?.node?.state;
  }

  /** Kills the daemon and its consensus member. Its guardian and real guests continue. */
  async killDaemon(): Promise<void> {
    await this.node.endDaemon("SIGKILL");
    this.#deaths.push(Date.now());
  }

  /**
   * The machine loses its power. Its link goes first, or its kernel would reset connections and answer probes.
   * @param onPowerLoss is called at that moment
   */
  async crash(onPowerLoss?: () => void): Promise<void> {
    const pids = await this.#pids();
    await this.#network.unplug(this.number);
    this.#isOff = true;
    onPowerLoss?.();
    // The daemon is first, so that it does not notice the end of the others.
    const killed = this.killDaemon();
    for (const pid of pids) signal(pid, "SIGKILL");
    await killed;
  }

  /** Gives the machine another address, which its daemon uses from its next start on. */
  async readdress(): Promise<void> {
    const address = this.#network.address(this.number);
    await this.#network.readdress(this.number);
    const text = await readFile(this.node.configFile, "utf8");
    await writeFile(this.node.configFile, text.replaceAll(address, this.#network.address(this.number)));
  }

  /** Stops all processes of the machine and silences its kernel, like a suspended machine. */
  async suspend<T>(work: () => Promise<T>): Promise<T> {
    const startTimeMs = Date.now();
    const pids = await this.#pids();
    for (const pid of pids) signal(pid, "SIGSTOP");
    try {
      return await this.#network.whileDetached(this.number, work);
    } finally {
      for (const pid of pids) signal(pid, "SIGCONT");
      this.#standstills.push({ startTimeMs, endTimeMs: Date.now() + WAKE_UP_MS });
    }
  }

  /** Signals only its consensus member. */
  async signalMember(name: NodeJS.Signals): Promise<void> {
    if (name === "SIGKILL") this.node.watch.expectError(MEMBER_ENDED);
    for (const pid of await pidsMentioning(`${this.node.dataDirectory}/etcd`)) signal(pid, name);
  }

  /** Its guests end with it. */
  async signalGuardian(name: NodeJS.Signals): Promise<void> {
    if (name === "SIGKILL") this.node.watch.expectError(GUARDIAN_DIED);
    for (const pid of await pidsMentioning(`--state-dir=${this.node.dataDirectory}/guardian`)) signal(pid, name);
  }

  async hypervisorPids(): Promise<readonly number[]> {
    const own = (await listHypervisors()).filter(({ directory }) => directory.startsWith(this.node.dataDirectory));
    return own.map(({ pid }) => pid);
  }

  /** Returns the path under which the test finds a file of the machine, which may lie on one of its own mounts. */
  pathOf(path: string): string {
    return join(this.#network.rootOf(this.number), path);
  }

  /** IDs of VMs that have files on it. Simulated ones have none. */
  vmDirectories(): Promise<readonly string[]> {
    return Array.fromAsync(glob("*", { cwd: join(this.node.dataDirectory, "vms") }));
  }

  /** Its consensus member has a small disk of its own, which only the machine sees. */
  async mountMemberDisk(): Promise<void> {
    const directory = join(this.node.dataDirectory, "etcd");
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await this.#network.run(this.number, "mount", "-t", "tmpfs", "-o", `${MEMBER_DISK},mode=700`, "member", directory);
  }

  /** Fills the disk of its member, including the space that the member releases when it ends. */
  async withFullMemberDisk<T>(work: () => Promise<T>): Promise<T> {
    const ballast = join(this.node.dataDirectory, "etcd", "ballast");
    this.node.watch.expectError(MEMBER_ENDED);
    const ended = new AbortController();
    const filling = (async () => {
      while (!ended.signal.aborted) {
        await this.#network.run(this.number, "sh", "-c", `head -c 1G /dev/zero 2> /dev/null >> ${ballast} || true`);
        await delay(FILL_INTERVAL_MS);
      }
    })();
    try {
      return await work();
    } finally {
      ended.abort();
      await filling;
      await this.#network.run(this.number, "rm", "-f", ballast);
    }
  }

  async #pids(): Promise<readonly number[]> {
    const others = await pidsMentioning(this.node.dataDirectory, await this.node.runDirectory());
    return [...others, ...(await this.hypervisorPids())];
  }

  get history(): NodeHistory {
    return { nodeId: this.id, log: this.node.output, deaths: this.#deaths, standstills: this.#standstills };
  }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // It ended by itself meanwhile.
  }
}

/** A test with its own cluster. If it fails, it prints the nodes' warnings and the VMs. Needs root. */
export async function withCluster(
  context: TestContext,
  options: TestClusterOptions,
  work: (cluster: TestCluster) => Promise<void>,
): Promise<void> {
  if (!hasRoot(context)) return;
  const startMs = performance.now();
  await using cluster = await TestCluster.form(options);
  context.diagnostic(`formed after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
  try {
    await work(cluster);
  } catch (error) {
    for (const { id, node } of cluster.machines) {
      const complaints = node.output.split("\n").filter((line) => /"level":"(warn|error)"/.test(line));
      const shortened = complaints.slice(-COMPLAINTS).map((line) => line.slice(0, COMPLAINT_LENGTH));
      context.diagnostic([`${id} complained:`, ...shortened].join("\n"));
    }
    const vms = await Promise.any(cluster.machines.map((machine) => machine.vms())).catch(() => []);
    for (const vm of vms.slice(0, DESCRIBED_VMS)) context.diagnostic(toJsonString(VmSchema, vm));
    throw error;
  }
}

export class TestCluster implements AsyncDisposable {
  readonly network: MachineNetwork;
  readonly machines: ClusterMachine[] = [];
  readonly #options: TestClusterOptions;

  private constructor(network: MachineNetwork, options: TestClusterOptions) {
    this.network = network;
    this.#options = options;
  }

  /** Resolves when the cluster has all its servers. Needs root. */
  static async form(options: TestClusterOptions): Promise<TestCluster> {
    const cluster = new TestCluster(await createMachineNetwork(options.nodes), options);
    try {
      await cluster.#growTo(options.nodesAtFirst ?? options.nodes);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  addRemaining(): Promise<void> {
    return this.#growTo(this.#options.nodes);
  }

  async #growTo(count: number): Promise<void> {
    // Nodes that join earlier get the votes, so the servers are always the machines with the lowest numbers.
    for (const size of [1, voterCountFor(count), count]) {
      const added = [];
      while (this.machines.length < size) added.push(await this.#add(this.machines.length + 1));
      const starts = added.map((machine) => this.#start(machine));
      // After a failure, no daemon may start while the cluster is disposed of.
      await Promise.allSettled(starts);
      await Promise.all(starts);
    }
    await this.waitForVoters();
  }

  async #add(number: number): Promise<ClusterMachine> {
    const { network } = this;
    const toml = configurationOf(number, network.address(number), this.#options);
    const node = await TestNode.prepare({ toml, prefix: network.prefix(number) });
    const machine = new ClusterMachine(number, node, network, (nodeId) => this.machineOf(nodeId));
    this.machines.push(machine);
    await machine.mountMemberDisk();
    await this.#options.prepare?.(machine, network);
    return machine;
  }

  async #start(machine: ClusterMachine): Promise<void> {
    await machine.start(machine.number === 1 ? [] : ["--join", await this.machine(1).node.invite()]);
    this.#options.onStarted?.(machine);
  }

  /** Waits until every node reports this number of healthy voters and servers. */
  async waitForVoters(count: number = voterCountFor(this.machines.length)): Promise<void> {
    for (const machine of this.machines) {
      const agrees = async (): Promise<boolean> => {
        const status = await machine.status().catch(() => undefined);
        if (status?.members.filter(({ learner, healthy }) => healthy && !learner).length !== count) return false;
        const answer = await machine
          .client(NodeService)
          .listNodes({})
          .catch(() => undefined);
        return answer?.nodes.filter(({ server }) => server).length === count;
      };
      await waitFor(`${machine.id} to see ${count} voters`, agrees);
    }
  }

  /** Waits until every node reports that the machine is back. */
  async waitForReturn({ id }: ClusterMachine): Promise<void> {
    for (const machine of this.machines) {
      await waitFor(`${machine.id} to see ${id} again`, async () => (await machine.stateOf(id)) === NodeState.READY);
    }
  }

  /** The machines whose members vote. */
  servers(): Promise<readonly ClusterMachine[]> {
    return waitFor("the members", async () => {
      const voters = (await this.machine(1).status()).members.filter(({ learner }) => !learner);
      return voters.length > 0 && this.machines.filter(({ id }) => voters.some(({ nodeId }) => nodeId === id));
    });
  }

  /** The node whose control loops are active. */
  leader(): Promise<ClusterMachine> {
    return waitFor("a leader", async () => {
      const { leaderNodeId } = await this.machine(1).status();
      return leaderNodeId === "" ? undefined : this.machineOf(leaderNodeId);
    });
  }

  /** The node whose member leads the consensus. */
  consensusLeader(): Promise<ClusterMachine> {
    return waitFor("a leading member", async () => {
      const { members } = await this.machine(1).status();
      const nodeId = members.find(({ leader }) => leader)?.nodeId;
      return nodeId === undefined || nodeId === "" ? undefined : this.machineOf(nodeId);
    });
  }

  /** The first one has number 1. */
  machine(number: number): ClusterMachine {
    const machine = this.machines[number - 1];
    if (machine === undefined) throw new Error(`there is no machine ${number}`);
    return machine;
  }

  machineOf(nodeId: string): ClusterMachine {
    return this.machine(Number(nodeId.replace("node-", "")));
  }

  others(than: ClusterMachine): readonly ClusterMachine[] {
    return this.machines.filter((machine) => machine !== than);
  }

  /** Drops all packets from and to the machine. */
  async isolate(machine: ClusterMachine): Promise<void> {
    for (const { number } of this.others(machine)) {
      await this.network.lose(machine.number, number);
      await this.network.lose(number, machine.number);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // A namespace that stays would keep a failed test from ending.
    await using _network = this.network;
    await Promise.all(this.machines.map(({ node }) => node[Symbol.asyncDispose]()));
  }
}

function configurationOf(number: number, address: string, { driver, runtime = "" }: TestClusterOptions): string {
  return `
[node]
id = "node-${number}"
bind = "${address}:7001"
labels = { machine = "node-${number}" }
[runtime]
driver = "${driver}"
${runtime}
[observability.logging]
format = "json"
[observability.metrics.http_server]
bind = "127.0.0.1:0"
`;
}
