/**
 * A network for tests whose machines are namespaces. Each has its own address and mounts, and all share one bridge.
 * Packets between two machines can be dropped, in one direction or in both, without an error for either of them. Idle
 * processes keep the namespaces open. They end with the test, and nothing is left.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { findCacheDir } from "#config/paths.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";

const run = promisify(execFile);
const JAMMED_BYTES_PER_MS = 500;

export interface MachineNetwork extends AsyncDisposable {
  /** Address of a machine. The first one has number 1. */
  address(machine: number): string;
  /** Prefix of commands that run on the machine. */
  prefix(machine: number): readonly string[];
  /** This folder shows the files as the machine sees them. */
  rootOf(machine: number): string;
  /** Drops all packets from `from` to `to` from now on. */
  lose(from: number, to: number): Promise<void>;
  /** Drops the connections that the machine has opened or opens to other nodes. It still answers their calls. */
  loseCalls(from: number): Promise<void>;
  /** Drops five percent of the packets to the machine from now on. */
  loseSome(to: number): Promise<void>;
  /** Delays packets from the machine by up to 0.4 s from now on. */
  slowDown(from: number): Promise<void>;
  /** Delays all packets by a varying time of up to this, until the network ends. */
  delayAll(longestMs: number): Promise<void>;
  /** Takes the machine's link down, as a power failure does. */
  unplug(machine: number): Promise<void>;
  plug(machine: number): Promise<void>;
  /** During `work`, no packet leaves or reaches the machine, but its link stays up. */
  whileDetached<T>(machine: number, work: () => Promise<T>): Promise<T>;
  /** Gives the machine a new address, like DHCP. */
  readdress(machine: number): Promise<void>;
  /** Ends all losses and delays. */
  heal(): Promise<void>;
  /** What all machines have sent to each other so far, with headers. */
  sentBytes(): Promise<number>;
  /** Runs a command on the machine. */
  run(machine: number, ...command: readonly string[]): Promise<void>;
}

/** Needs root. */
export async function createMachineNetwork(machines: number): Promise<MachineNetwork> {
  const holders: ChildProcess[] = [];
  const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
  const nft = findTool("nft", tools);
  const environment = { ...process.env, ...toolEnvironment(nft, tools) };
  const all = Array.from({ length: machines }, (_, index) => index + 1);
  const addresses = new Map(all.map((machine) => [machine, `10.77.0.${machine}`]));
  const address = (machine: number): string => addresses.get(machine) ?? "";
  const hardware = (machine: number): string => `02:77:00:00:00:${machine.toString(16).padStart(2, "0")}`;
  /** An unused address. The bridge forwards frames to it, and nobody receives them. */
  const nobody = hardware(255);
  let moves = 0;

  async function end(): Promise<void> {
    const ended = holders.map(async (holder) => {
      if (holder.exitCode !== null || holder.signalCode !== null) return;
      holder.kill("SIGKILL");
      await once(holder, "exit");
    });
    await Promise.all(ended);
  }

  /** Of the bridge (0) or a machine. */
  const prefix = (machine: number): readonly string[] => {
    const namespaces = `/proc/${holders[machine]?.pid}/ns`;
    return ["nsenter", `--net=${namespaces}/net`, `--mount=${namespaces}/mnt`];
  };

  async function runOn(machine: number, ...command: readonly string[]): Promise<void> {
    const [program = "", ...args] = prefix(machine);
    await run(program, [...args, ...command], { env: environment });
  }

  async function configure(machine: number, ...lines: readonly string[]): Promise<void> {
    for (const line of lines) await runOn(machine, "ip", ...line.split(" "));
  }

  /** Machines have static entries for the hardware addresses of others, which can be wrong. */
  const direct = (from: number, to: number, where: string): Promise<void> =>
    configure(from, `neigh replace ${address(to)} lladdr ${where} dev eth0 nud permanent`);

  async function heal(): Promise<void> {
    for (const from of all) {
      for (const to of all) if (from !== to) await direct(from, to, hardware(to));
      // The node's own tables stay. Adding a table first avoids an error if it does not exist.
      await runOn(
        from,
        nft,
        "add table inet loss; delete table inet loss; add table inet calls; delete table inet calls",
      );
      await runOn(from, "tc", "qdisc", "replace", "dev", "eth0", "root", "pfifo");
    }
  }

  async function readdress(machine: number): Promise<void> {
    moves += 1;
    addresses.set(machine, `10.77.${moves}.${machine}`);
    await configure(machine, "addr flush dev eth0", `addr add ${address(machine)}/16 dev eth0`);
    await heal();
  }

  const loseSome = (to: number): Promise<void> =>
    runOn(
      to,
      nft,
      "table inet loss { chain input { type filter hook input priority 0; " +
        'iifname "eth0" numgen random mod 100 < 5 drop; }; }',
    );

  const loseCalls = (from: number): Promise<void> =>
    runOn(
      from,
      nft,
      "table inet calls { chain output { type filter hook output priority 0; tcp dport 7001-7002 drop; }; }",
    );

  /** Few kernels have the delaying queue (netem), but all have one with a limited rate. */
  const slowDown = (from: number): Promise<void> =>
    runOn(from, ..."tc qdisc replace dev eth0 root tbf rate 1mbit burst 2kb latency 400ms".split(" "));

  /** A queue with a limited rate only delays packets while it is full, so a program fills it. */
  async function delayAll(longestMs: number): Promise<void> {
    const queueBytes = JAMMED_BYTES_PER_MS * longestMs;
    const queue = `root tbf rate ${JAMMED_BYTES_PER_MS * 8}kbit burst 2kb limit ${queueBytes}`;
    await configure(0, "addr add 10.77.255.254/16 dev bridge");
    for (const machine of all) await runOn(0, ...`tc qdisc replace dev port${machine} ${queue}`.split(" "));
    const jam = [join(import.meta.dirname, "jam-links.ts"), `${queueBytes}`, `${longestMs}`, ...all.map(address)];
    holders.push(
      spawn("setpriv", ["--pdeathsig", "KILL", ...prefix(0), process.execPath, ...jam], { stdio: "inherit" }),
    );
  }

  try {
    for (const machine of [0, ...all]) holders[machine] = await holdNamespace();
    await configure(0, "link add bridge type bridge", "link set bridge up");
    for (const machine of all) {
      const port = `port${machine}`;
      await configure(
        0,
        `link add ${port} type veth peer name eth0 address ${hardware(machine)} netns ${holders[machine]?.pid}`,
        `link set ${port} master bridge up`,
      );
      await configure(machine, "link set lo up", `addr add ${address(machine)}/16 dev eth0`, "link set eth0 up");
    }
    await heal();
  } catch (error) {
    await end();
    throw error;
  }
  return {
    address,
    prefix,
    rootOf: (machine) => `/proc/${holders[machine]?.pid}/root`,
    lose: (from, to) => direct(from, to, nobody),
    loseCalls,
    loseSome,
    slowDown,
    delayAll,
    unplug: (machine) => configure(0, `link set port${machine} down`),
    plug: (machine) => configure(0, `link set port${machine} up`),
    async whileDetached(machine, work) {
      await configure(0, `link set port${machine} nomaster`);
      try {
        return await work();
      } finally {
        await configure(0, `link set port${machine} master bridge`);
      }
    },
    readdress,
    heal,
    async sentBytes() {
      const counters = await readFile(`/proc/${holders[0]?.pid}/net/dev`, "utf8");
      // The first number of a port is what the bridge has received there.
      return counters.matchAll(/port\d+: *(\d+)/g).reduce((sum, [, bytes]) => sum + Number(bytes), 0);
    },
    run: runOn,
    [Symbol.asyncDispose]: end,
  };
}

async function holdNamespace(): Promise<ChildProcess> {
  const script = "echo there; exec sleep infinity";
  const command = ["--pdeathsig", "KILL", "unshare", "--net", "--mount", "sh", "-c", script];
  const holder = spawn("setpriv", command, { stdio: ["ignore", "pipe", "inherit"] });
  await Promise.race([
    once(holder.stdout, "data"),
    once(holder, "exit").then(() => Promise.reject(new Error("no network namespace could be made"))),
  ]);
  return holder;
}
