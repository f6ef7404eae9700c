/**
 * CPU time of private networks. Namespaces stand in for machines and guests. Needs root.
 *
 * It counts the processes that take part and all threads of the kernel, which do some of the work for packets.
 */
import { once as onceEvent } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { addressFromNumber, readRange } from "#model/address-range.ts";
import { createEdge } from "#network/edge/edge.ts";
import { wireGuardDirOf } from "#network/host/wireguard-go.ts";
import { findTool } from "#process/find-tool.ts";
import { readProcessStat } from "#process/identity.ts";
import { findServing } from "#process/keeper/program-directory.ts";
import { spawnProcess } from "#process/spawn.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { LAB_PROXY } from "#test/support/lab-edge.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { type LabNamespace, labTools } from "#test/support/network-lab.ts";
import { aMember, aNetwork, aService, createNetworkScene, type NetworkScene } from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type Budget, speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const BLOCKS = 5;
const GIB = 2 ** 30;
/** wireguard-go can need a minute for one GiB. */
const ENCRYPTED_GIBS = 1 / 8;
const PORT = 9000;
/** The regular checks of a network are not part of a transfer or a change. */
const WITHOUT_CHECKS = { checkIntervalMs: 3_600_000 };

export async function benchPrivateNetworks(): Promise<BenchmarkRow[]> {
  return [...(await benchTransfers()), ...(await benchNewVm())];
}

function rowOf(what: string, unit: string, values: readonly number[], budget?: Budget): BenchmarkRow {
  return { what, unit, interval: bootstrap(values, median), budget, observations: values.length };
}

const ratios = (values: readonly number[], others: readonly number[]) =>
  values.map((value, index) => value / (others[index] ?? 0));

/** Runs the variants in turns. The first block warms them up. */
async function alternate(variants: readonly (() => Promise<number>)[]): Promise<number[][]> {
  const results = variants.map((): number[] => []);
  for (let block = 0; block <= BLOCKS; block++) {
    for (const [index, variant] of variants.entries()) results[index]?.push(await variant());
  }
  return results.map((values) => values.slice(1));
}

// --- Transfers

interface Way {
  readonly client: LabNamespace;
  readonly server: LabNamespace;
  readonly address: string;
  readonly port: number;
  /** The size of one transfer. Default 1. */
  readonly gibs?: number;
}

async function benchTransfers(): Promise<BenchmarkRow[]> {
  await using scene = await createNetworkScene(2, WITHOUT_CHECKS);
  const [client, server] = [await scene.lab.addMachine(11), await scene.lab.addMachine(12)];
  await server.call("pour", { address: server.address, port: PORT });
  const ways = [
    { client, server, address: server.address, port: PORT },
    await throughNetwork(scene, false),
    await throughNetwork(scene, true),
  ];
  // Without the kernel's WireGuard, each node runs wireguard-go.
  const programs = scene.nodes.flatMap(({ runDir }) => findServing(wireGuardDirOf(runDir))?.identity.pid ?? []);
  const [bridge = [], plain = [], encrypted = []] = await alternate(ways.map((way) => () => transfer(way, programs)));
  const wireGuard = programs.length > 0 ? "wireguard-go" : "the kernel's WireGuard";
  return [
    rowOf("CPU per GiB: plain bridge", "s", bridge),
    rowOf("CPU per GiB: private network on two nodes, with a rule", "s", plain),
    rowOf("  over a plain bridge", "×", ratios(plain, bridge), speedBudget({ atMost: 1.6 })),
    rowOf(`CPU per GiB: the same with ${wireGuard}`, "s", encrypted),
    rowOf("  over the network without encryption", "×", ratios(encrypted, plain)),
  ];
}

async function transfer(
  { client, server, address, port, gibs = 1 }: Way,
  programs: readonly number[],
): Promise<number> {
  const kernelThreads = allPids().filter((pid) => readProcessStat(pid)?.parentPid === 2);
  const pids = [process.pid, client.pid, server.pid, ...programs, ...kernelThreads];
  const before = pids.map(cpuSecondsOf);
  await client.call("drain", { address, port, bytes: gibs * GIB });
  const used = pids.map((pid, index) => Math.max(0, cpuSecondsOf(pid) - (before[index] ?? 0)));
  return used.reduce((sum, seconds) => sum + seconds) / gibs;
}

async function throughNetwork(scene: NetworkScene, isEncrypted: boolean): Promise<Way> {
  const networkId = isEncrypted ? "encrypted" : "plain";
  const rule = { id: networkId, name: "all", networkId, from: [], to: [], ports: [] };
  const network = aNetwork({ id: networkId, tunnelId: isEncrypted ? 2 : 1, isEncrypted });
  await scene.change({ networks: { [networkId]: network }, rules: { [networkId]: rule } });
  const [client, server] = await Promise.all(
    scene.nodes.map((node, index) =>
      scene.addGuest(`${networkId}-${index}`, node, { networkId, address: `10.9.0.1${index}` }),
    ),
  );
  if (client === undefined || server === undefined) throw new Error("the scene needs two nodes");
  await server.call("pour", { address: server.address, port: PORT });
  return { client, server, address: server.address, port: PORT, ...(isEncrypted && { gibs: ENCRYPTED_GIBS }) };
}

// --- One new VM

const VMS_IN_BLOCK = 20;

async function benchNewVm(): Promise<BenchmarkRow[]> {
  await using parts = new AsyncDisposableStack();
  const [small = [], large = []] = await alternate([await networkOf(10, parts), await networkOf(10_000, parts)]);
  return [
    rowOf("CPU on another node for one new VM in a network of 10", "ms", small),
    rowOf("  in a network of 10,000", "ms", large),
    rowOf("  the large one over the small one", "×", ratios(large, small), speedBudget({ atMost: 2 })),
  ];
}

/** All VMs match a rule and belong to a service. Returns what adds VMs, and measures the CPU time of each in ms. */
async function networkOf(size: number, parts: AsyncDisposableStack): Promise<() => Promise<number>> {
  const scene = parts.use(
    await createNetworkScene(2, WITHOUT_CHECKS, (_, place) =>
      createEdge({
        ...place,
        egressGuard: undefined,
        proxy: LAB_PROXY,
        ownPorts: [],
        tools: labTools,
        clock: createSystemClock(),
        telemetry: createMemoryTelemetry(),
      }),
    ),
  );
  const [node, other] = scene.nodes;
  if (node === undefined || other === undefined) throw new Error("the scene needs two nodes");
  other.isCutOff = true;
  const { base = 0 } = readRange(aNetwork().range) ?? {};
  const values = { nodeId: other.id, labels: { app: "web" }, serviceIds: ["web"] };
  const memberOf = (index: number) =>
    aMember(`vm-${index}`, { ...values, address: addressFromNumber(base + 10 + index) });
  const to = [{ key: "app", value: "web", negated: false }];
  await scene.change({
    networks: { shop: aNetwork() },
    rules: { web: { id: "web", name: "web", networkId: "shop", from: to, to, ports: [] } },
    services: { web: aService("web", { address: "10.9.255.1" }) },
    members: Object.fromEntries(Array.from({ length: size }, (_, index) => [`vm-${index}`, memberOf(index)])),
  });
  const { routerPath } = await scene.addGuest("own", node, { address: "10.9.0.2" });
  // The route is the last step of a change.
  const args = [`--net=${routerPath}`, findTool("ip", labTools), "monitor", "route"];
  const monitor = await spawnProcess({
    command: findTool("nsenter", labTools),
    args,
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
  parts.defer(() => monitor.kill("SIGKILL"));
  await waitFor("the monitor", () =>
    /\n\S+ +0 +\d+ +0*[1-9a-f]/.test(readFileSync(`/proc/${monitor.pid}/net/netlink`, "utf8")),
  );
  const unchanged = {
    isComplete: false,
    networks: new Map(),
    rules: new Map(),
    services: new Map(),
    routes: new Map(),
    certificates: new Map(),
    peers: new Map(),
  };
  const added = Array.from({ length: VMS_IN_BLOCK }, (_, index) => memberOf(size + index));
  async function tell(members: typeof added, isThere: boolean): Promise<void> {
    const last = ` ${members.at(-1)?.address} `;
    node?.plane.update({ ...unchanged, members: new Map(members.map((one) => [one.id, isThere ? one : undefined])) });
    for (let seen = " "; monitor.stdout && !seen.replaceAll("\n", " ").includes(last);)
      seen += String(await onceEvent(monitor.stdout, "data"));
  }
  return async () => {
    const programs = allPids().filter((pid) => readOrEmpty(`/proc/${pid}/cmdline`).includes(node.runDir));
    const cpuSeconds = () =>
      [process.pid, ...programs].reduce((sum, pid) => sum + cpuSecondsOf(pid), childrenCpuSeconds());
    const before = cpuSeconds();
    for (const member of added) await tell([member], true);
    const seconds = cpuSeconds() - before;
    await tell(added, false);
    return (seconds * 1000) / VMS_IN_BLOCK;
  };
}

// --- CPU time

const allPids = (): number[] => readdirSync("/proc").map(Number).filter(Number.isInteger);
const TICKS_PER_SECOND = 100;

function cpuSecondsOf(pid: number): number {
  const { userTicks = 0, systemTicks = 0 } = readProcessStat(pid) ?? {};
  return (userTicks + systemTicks) / TICKS_PER_SECOND;
}

/** Of those that have ended: fields 16 and 17, see proc(5). */
function childrenCpuSeconds(): number {
  const [user = 0, system = 0] =
    readFileSync("/proc/self/stat", "utf8").split(") ")[1]?.split(" ").slice(13, 15).map(Number) ?? [];
  return (user + system) / TICKS_PER_SECOND;
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
