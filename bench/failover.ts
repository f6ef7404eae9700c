/**
 * Measures how long a VM is down when its machine loses its power: from the kill until the guest reports on another
 * node that it is ready. There are three nodes in network namespaces, with a real guest. In every second round, the
 * machine also leads the consensus, which is the harder case. The boot of that guest, as its trace shows it, does not
 * count. Needs root.
 */
import { randomUUID } from "node:crypto";
import { loadavg } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { guestBoot } from "#gen/telemetry/spans.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, TestCluster } from "../test/cluster/support/test-cluster.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, quantile } from "./statistics.ts";

const ROUNDS = 20;
const MEMORY_BYTES = 128n * 1024n ** 2n;
const TIMEOUT_MS = 300_000;
/** Rare enough not to affect the nodes. */
const LOOK_INTERVAL_MS = 100;
/** Additional time after the TTL, without the guest's boot. */
const BUDGET_MS = LEASE_TTL_MS + 3_000;

interface Failover {
  /** When each part of the move ended, from the kill on. */
  readonly parts: string;
  /** From the start of the hypervisor on the new node to the guest's report. */
  readonly bootMs: number;
  readonly absenceMs: number;
}

export async function benchFailover(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 3, driver: "qemu" });
  await importDemoImage(cluster.machine(1).node);
  const failovers: Failover[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const leader = await consensusLeaderOf(cluster);
    const isLeader = round % 2 === 0;
    const failover = await failOver(cluster, isLeader ? leader : (cluster.others(leader)[0] ?? leader), `web-${round}`);
    failovers.push(failover);
    const [total, boot] = [failover.absenceMs, failover.bootMs].map((ms) => (ms / 1000).toFixed(1));
    const whose = isLeader ? "the consensus leader's node" : "another node";
    process.stderr.write(
      `${whose} killed: ready elsewhere after ${total} s, boot ${boot} s, load ${loadavg()[0]?.toFixed(1)}\n` +
        `  ${failover.parts}\n`,
    );
  }
  return [0.5, 0.99].flatMap((q) => rowsAt(failovers, q));
}

function rowsAt(failovers: readonly Failover[], q: number): BenchmarkRow[] {
  const bootMs = quantile(
    failovers.map((failover) => failover.bootMs),
    q,
  );
  const row = (what: string, measure: (failover: Failover) => number, atMostMs: number): BenchmarkRow => ({
    what: `${what}, p${q * 100}`,
    unit: "s",
    interval: bootstrap(
      failovers.map((failover) => measure(failover) / 1000),
      (sample) => quantile(sample, q),
    ),
    budget: speedBudget({ atMost: Math.round(atMostMs / 100) / 10 }),
    observations: failovers.length,
  });
  return [
    row("node killed to guest ready elsewhere", ({ absenceMs }) => absenceMs, BUDGET_MS + bootMs),
    row("the same without the guest's boot", ({ absenceMs, bootMs: own }) => absenceMs - own, BUDGET_MS),
  ];
}

async function failOver(cluster: TestCluster, machine: ClusterMachine, name: string): Promise<Failover> {
  const [witness = machine] = cluster.others(machine);
  const vms = witness.client(VmService);
  const nodes = witness.client(NodeService);
  for (const { id } of cluster.others(machine)) await nodes.cordonNode({ node: id, operationId: randomUUID() });
  await vms.createVm({ name, operationId: randomUUID(), spec: { image: "demo", memoryBytes: MEMORY_BYTES } });
  await waitFor("the guest to be ready", () => isReadyOn(witness, name, (nodeId) => nodeId === machine.id), TIMEOUT_MS);
  for (const { id } of cluster.others(machine)) await nodes.uncordonNode({ node: id, operationId: randomUUID() });

  const killedMs = performance.now();
  const killTimeMs = Date.now();
  await machine.crash();
  await waitFor("the guest elsewhere", () => isReadyOn(witness, name, (nodeId) => nodeId !== machine.id), TIMEOUT_MS);
  const absenceMs = performance.now() - killedMs;
  const { parts, bootMs } = await readTrace(witness, name, killTimeMs);

  await machine.start();
  await cluster.waitForVoters(3);
  await vms.deleteVm({ vm: name, force: true, operationId: randomUUID() });
  return { bootMs, absenceMs, parts };
}

/**
 * Reads the duration of each step from the trace of the move. The new node reports the boot shortly after the guest is
 * ready.
 */
async function readTrace(
  witness: ClusterMachine,
  vm: string,
  killTimeMs: number,
): Promise<Pick<Failover, "parts" | "bootMs">> {
  return waitFor("the guest's boot in the trace of its move", async () => {
    const { spans } = await witness
      .client(TelemetryService)
      .getTrace({ subject: { case: "vm", value: vm }, operation: "move" });
    const boot = spans.find(({ name }) => name === guestBoot.name);
    if (boot === undefined) return undefined;
    const parts = spans.map(({ name, endTimeUnixNano }) => {
      const seconds = (toMs(endTimeUnixNano) - killTimeMs) / 1000;
      return `${name} ${seconds.toFixed(1)} s`;
    });
    return { parts: parts.join(", "), bootMs: toMs(boot.endTimeUnixNano) - toMs(boot.startTimeUnixNano) };
  });
}

function toMs(unixNano: bigint): number {
  return Number(unixNano / 1_000_000n);
}

async function isReadyOn(witness: ClusterMachine, name: string, isRight: (nodeId: string) => boolean) {
  await delay(LOOK_INTERVAL_MS);
  const all: readonly Vm[] = await witness.vms().catch(() => []);
  const status = all.find((vm) => vm.name === name)?.status;
  return status?.state === VmState.RUNNING && isRight(status.nodeId);
}

function consensusLeaderOf(cluster: TestCluster): Promise<ClusterMachine> {
  return waitFor("a leading member", async () => {
    const { members } = await cluster.machine(1).status();
    const nodeId = members.find(({ leader }) => leader)?.nodeId;
    return nodeId === undefined || nodeId === "" ? undefined : cluster.machineOf(nodeId);
  });
}
