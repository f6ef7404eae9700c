/**
 * Measures what users notice when a machine loses its power and its link. Three nodes in network namespaces run real
 * guests. The machine has PostgreSQL, a member of a group, and the copy of another guest's disk. In turn, it is the
 * leader's, that of etcd's leader, and one that leads nothing. `BLIXARD_BENCH_ROUNDS` is 30 by default. Needs root.
 */
import assert from "node:assert/strict";
import { loadavg } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { type ClusterMachine, TestCluster } from "../test/cluster/support/test-cluster.ts";
import { type Budget, speedBudget } from "./budget.ts";
import { createGuests, deleteWriter, gatherOn, membersOf, startClients, waitForVms, WRITER } from "./failover-scene.ts";
import { longestWriteMs } from "./longest-write.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const ROUNDS = Number(process.env["BLIXARD_BENCH_ROUNDS"] ?? 30);
/** The power fails at a random moment between two probes and heartbeats, when the clients have run for this long. */
const WARM_UP_MS = 3_000;
/** A request that began this soon after the power loss has been answered, or has timed out. */
const REQUEST_WINDOW_MS = 15_000;

/** Times are in seconds, and begin at the power loss unless they say otherwise. */
const measures = {
  verdict: { what: "the machine is declared dead" },
  member: { what: "QEMU runs for its member", medianAtMost: 3, atMost: 5 },
  database: { what: "QEMU runs for its guest with two copies", medianAtMost: 3, atMost: 5 },
  reset: { what: "the client's dead connection to PostgreSQL ends" },
  commit: { what: "the client commits again" },
  commitWithoutBoot: { what: "the same without the boot and the recovery", medianAtMost: 4, atMost: 6 },
  // Without KVM, the first query after a boot takes a second or more. This row leaves that out.
  refusalWithoutBoot: { what: "the same until its last refused connection" },
  stall: { what: "longest write of a guest whose copy was there", atMost: 3 },
  slowestRequest: { what: "slowest request through the other nodes" },
} as const;

type Round = Readonly<Record<keyof typeof measures | "failedRequests" | "requests", number>>;

export async function benchFailover(): Promise<BenchmarkRow[]> {
  assert.ok(Number.isInteger(ROUNDS) && ROUNDS > 0, "BLIXARD_BENCH_ROUNDS must be a whole number from 1 on");
  await using cluster = await TestCluster.form({ nodes: 3, driver: "qemu" });
  await createGuests(cluster);
  const rounds: Round[] = [];
  for (let number = 0; number < ROUNDS; number++) {
    const [leader, consensusLeader] = [await cluster.leader(), await cluster.consensusLeader()];
    const [follower = assert.fail()] = cluster.others(leader).filter((other) => other !== consensusLeader);
    const machine = [leader, consensusLeader, follower][number % 3] ?? follower;
    const roles = `${machine === leader ? ", the leader" : ""}${machine === consensusLeader ? ", etcd's leader" : ""}`;
    process.stderr.write(`round ${number + 1}: ${machine.id}${roles}\n`);
    const round = await failOver(cluster, machine);
    rounds.push(round);
    const figures = Object.entries(round).map(([name, value]) => `${name} ${Number(value.toFixed(1))}`);
    process.stderr.write(`  ${figures.join(", ")}, load ${loadavg()[0]?.toFixed(1)}\n`);
  }
  return rowsOf(rounds);
}

async function failOver(cluster: TestCluster, machine: ClusterMachine): Promise<Round> {
  const [witness = assert.fail()] = cluster.others(machine);
  const members = await gatherOn(cluster, machine);
  const loss = Promise.withResolvers<Omit<Round, "stall">>();
  const stallMs = await longestWriteMs(witness, WRITER, async () =>
    loss.resolve(await losePower(cluster, machine, members)),
  );
  await machine.start();
  await cluster.waitForVoters();
  await cluster.waitForReturn(machine);
  await deleteWriter(witness);
  return { ...(await loss.promise), stall: stallMs / 1000 };
}

async function losePower(
  cluster: TestCluster,
  machine: ClusterMachine,
  members: readonly Vm[],
): Promise<Omit<Round, "stall">> {
  const [witness = assert.fail()] = cluster.others(machine);
  await using clients = startClients(cluster, machine);
  await clients.waitFor("a commit", ({ kind }) => kind === "committed");
  await delay(WARM_UP_MS + Math.random() * 1_000);
  let lossTimeMs = 0;
  await machine.crash(() => (lossTimeMs = Date.now()));
  const since = (timeMs: number): number => (timeMs - lossTimeMs) / 1000;

  const reset = await clients.waitFor("a reset", (one) => one.kind === "disconnected" && one.endTimeMs > lossTimeMs);
  const commit = await clients.waitFor(
    "a commit",
    (one) => one.kind === "committed" && one.endTimeMs > reset.endTimeMs,
  );
  const isElsewhere = (vm: Vm): boolean => vm.status?.nodeId !== machine.id;
  const isNew = (vm: Vm): boolean => !members.some((old) => old.id === vm.id && isElsewhere(old));
  const member = await waitForVms(witness, "a member", (vms) => membersOf(vms).filter(isElsewhere).find(isNew));
  const database = await waitForVms(witness, "db", (vms) => vms.filter(isElsewhere).find(({ name }) => name === "db"));
  await delay(Math.max(0, lossTimeMs + REQUEST_WINDOW_MS - Date.now()));
  process.stderr.write(`  ${await describeMove(witness, since)}\n`);

  const requests = clients.outcomes.filter(
    ({ kind, startTimeMs }) => (kind === "served" || kind === "failed") && startTimeMs > lossTimeMs,
  );
  const refusal = clients.outcomes.findLast((one) => one.kind === "disconnected" && one.endTimeMs < commit.endTimeMs);
  const bootMs = timeOf(database, "stateTime") - timeOf(database, "startTime");
  return {
    verdict: since(findVerdictTimeMs(cluster, machine, lossTimeMs)),
    member: since(timeOf(member, "startTime")),
    database: since(timeOf(database, "startTime")),
    reset: since(reset.endTimeMs),
    commit: since(commit.endTimeMs),
    commitWithoutBoot: since(commit.endTimeMs - bootMs),
    refusalWithoutBoot: since((refusal ?? reset).endTimeMs - bootMs),
    slowestRequest: Math.max(...requests.map(({ startTimeMs, endTimeMs }) => (endTimeMs - startTimeMs) / 1000)),
    failedRequests: requests.filter(({ kind }) => kind === "failed").length,
    requests: requests.length,
  };
}

function timeOf({ name, status }: Vm, field: "startTime" | "stateTime"): number {
  return timestampMs(status?.[field] ?? assert.fail(`${name} has no ${field}`));
}

function findVerdictTimeMs({ machines }: TestCluster, { id }: ClusterMachine, lossTimeMs: number): number {
  const lines = machines.flatMap(({ node }) => node.output.split("\n"));
  const timesMs = lines
    .filter((line) => line.includes(`${id} is declared dead`))
    .map((line) => Date.parse((JSON.parse(line) as { time: string }).time));
  return Math.min(...timesMs.filter((timeMs) => timeMs > lossTimeMs));
}

/** Says when each step of the database's move has ended. */
async function describeMove(witness: ClusterMachine, since: (timeMs: number) => number): Promise<string> {
  const subject = { case: "vm", value: "db" } as const;
  const { spans } = await witness.client(TelemetryService).getTrace({ subject, operation: "move" });
  return spans.map((span) => `${span.name} ${since(Number(span.endTimeUnixNano / 1_000_000n)).toFixed(1)}`).join(", ");
}

function rowsOf(rounds: readonly Round[]): BenchmarkRow[] {
  const budgetOf = (atMost: number | undefined): Budget | undefined =>
    atMost === undefined ? undefined : speedBudget({ atMost });
  const times = Object.entries(measures).flatMap(([name, measure]) => {
    const { what, medianAtMost, atMost } = { medianAtMost: undefined, atMost: undefined, ...measure };
    const seconds = rounds.map((round) => round[name as keyof Round]);
    const observations = rounds.length;
    const interval = bootstrap(seconds, median);
    return [
      { what: `${what}, median`, unit: "s", interval, budget: budgetOf(medianAtMost), observations },
      { ...once("  at worst", "s", Math.max(...seconds), budgetOf(atMost)), observations },
    ];
  });
  const total = (name: keyof Round): number => rounds.reduce((sum, round) => sum + round[name], 0);
  // On a busy machine, requests also time out, so this count fails no run.
  const failed = once("failed requests that began after the power loss", "", total("failedRequests"), budgetOf(0));
  return [...times, { ...failed, observations: total("requests") }];
}
