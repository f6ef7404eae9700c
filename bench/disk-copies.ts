/**
 * Copies of disks as a user sees them: three real nodes in network namespaces, a real guest, and the command line. Bytes are
 * all that the nodes' interfaces have sent, including the consensus. `BLIXARD_BENCH_DISK_MIB` is the amount of data (default
 * 1024), of which a hundredth changes before each step. Needs root.
 */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, TestCluster } from "../test/cluster/support/test-cluster.ts";
import { countBudget, speedBudget } from "./budget.ts";
import { longestWriteMs, runInGuest } from "./longest-write.ts";
import { type BenchmarkRow, once } from "./report.ts";

const MEBIBYTE = 2 ** 20;
const DATA_MIB = Number(process.env["BLIXARD_BENCH_DISK_MIB"] ?? 1024);
const MEMORY_MIB = 128;
/** Each change has 64 KiB. */
const CHANGES_PER_MIB = 16;
const LOOK_INTERVAL_MS = 200;
const TIMEOUT_MS = 600_000;
const DOWNTIME_MS = 1_000;
const LOG_DISK = { vm: "db", device: "/dev/sdb" };

export async function benchDiskCopies(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 3, driver: "qemu" });
  // The third node only keeps the majority, and gets the commands.
  const [first, second, witness] = [cluster.machine(1), cluster.machine(2), cluster.machine(3)];
  const { node } = witness;
  const rows: BenchmarkRow[] = [];
  const readVm = async (): Promise<Vm | undefined> => (await witness.vms().catch(() => []))[0];

  /** Counts from the beginning of `step` until the VM runs with a complete copy. */
  async function measure(what: string, budget: { sentMib?: number; isProtected?: true }, step: () => Promise<unknown>) {
    const before = await cluster.network.sentBytes();
    let [isDone, unprotectedMs] = [false, 0];
    async function watch(): Promise<void> {
      const untilMs = performance.now() + TIMEOUT_MS;
      while (performance.now() < untilMs) {
        const [wasDone, startMs] = [isDone, performance.now()];
        await delay(LOOK_INTERVAL_MS);
        const vm = await readVm();
        if (vm?.diskCopy?.state !== "complete") unprotectedMs += performance.now() - startMs;
        else if (wasDone && vm.status?.state === VmState.RUNNING) return;
      }
      assert.fail(`there is no complete copy ${what}`);
    }
    await Promise.all([step().finally(() => (isDone = true)), watch()]);
    const sentMib = ((await cluster.network.sentBytes()) - before) / MEBIBYTE;
    process.stderr.write(`${what}: ${sentMib.toFixed(1)} MiB, ${(unprotectedMs / 1000).toFixed(1)} s\n`);
    rows.push(
      once(`sent ${what}`, "MiB", sentMib, budget.sentMib === undefined ? undefined : countBudget(budget.sentMib)),
      once("  without a complete copy", "s", unprotectedMs / 1000, budget.isProtected && speedBudget({ atMost: 0 })),
    );
  }

  async function afterNextBoot(step: () => Promise<unknown>): Promise<void> {
    const before = (await readVm())?.status?.startTime;
    await step();
    await waitFor("the next boot", async () => {
      const status = (await readVm())?.status;
      return status?.state === VmState.RUNNING && !isDeepStrictEqual(status.startTime, before);
    });
  }

  await importDemoImage(node);
  for (const { id } of [second, witness]) await node.json(["node", "cordon", id]);
  const disks = [`name=data,size=${DATA_MIB}MiB,persistent`, "name=log,size=1MiB,persistent"];
  const settings = ["--memory", `${MEMORY_MIB}MiB`, "--disk-copies", "2", ...disks.flatMap((disk) => ["--disk", disk])];
  await node.json(["vm", "create", "db", "--image", "demo", "--restart", "always", ...settings, "--wait"]);
  // `sync` does not flush a device without a file system. A crash then loses data, which has to be sent again.
  const fill = `for i in $(seq 0 ${Math.ceil(DATA_MIB / 16) - 1}); do dd if=/tmp/some of=/dev/sda bs=16M seek=$i oflag=direct conv=fsync; done`;
  await runInGuest(witness, "db", `head -c ${16 * MEBIBYTE} /dev/urandom >/tmp/some; ${fill}; rm /tmp/some`);
  await measure(`for the first copy of ${DATA_MIB} MiB`, {}, () => node.json(["node", "uncordon", second.id]));

  const catchesUp = { sentMib: DATA_MIB / 20 };
  await changeData(witness);
  await measure("after a reboot", { ...catchesUp, isProtected: true }, () =>
    afterNextBoot(() => runInGuest(witness, "db", "setsid sh -c 'sleep 1; reboot -f' >/dev/null 2>&1 &")),
  );
  await changeData(witness);
  await measure("after a crash of the hypervisor", catchesUp, () =>
    afterNextBoot(async () => process.kill((await first.hypervisorPids())[0] ?? assert.fail(), "SIGKILL")),
  );
  await second.crash();
  await changeData(witness);
  await measure("when the copy's node returns", catchesUp, () => second.start());
  await cluster.waitForVoters(3);
  await afterNextBoot(() => first.crash());
  await changeData(witness);
  await measure("when the old node returns after a failover", catchesUp, () => first.start());
  await cluster.waitForVoters(3);
  await measure("for a move to the copy's node (budget: the memory)", { sentMib: MEMORY_MIB, isProtected: true }, () =>
    node.json(["vm", "migrate", "db", "--wait"]),
  );

  const before = await readVm();
  rows.push(once("longest write without a restart", "ms", await longestWriteMs(witness, LOG_DISK, () => delay(5_000))));
  for (const [whose, machine] of [["VM's", first] as const, ["copy's", second] as const]) {
    for (const signal of ["SIGTERM", "SIGKILL"] as const) {
      const longestMs = await longestWriteMs(witness, LOG_DISK, () => restart(cluster, machine, signal));
      process.stderr.write(`${signal} to the ${whose} daemon: ${longestMs} ms\n`);
      rows.push(
        once(
          `longest write while the ${whose} daemon restarts (${signal})`,
          "ms",
          longestMs,
          speedBudget({ atMost: 1000 }),
        ),
      );
    }
  }
  await node.json(["vm", "scrub", "db", "--wait"]);
  assert.deepEqual((await readVm())?.diskCopy?.time, before?.diskCopy?.time, "it is still the same copy");
  return rows;
}

function changeData(caller: ClusterMachine): Promise<string> {
  const count = DATA_MIB * CHANGES_PER_MIB;
  const places = Array.from({ length: Math.ceil(count / 100) }, () => randomInt(count)).join(" ");
  const write = "dd if=/dev/urandom of=/dev/sda bs=64k count=1 seek=$i iflag=fullblock oflag=direct";
  return runInGuest(
    caller,
    "db",
    `set -e; for i in ${places}; do ${write}; done; dd if=/dev/null of=/dev/sda conv=fsync`,
  );
}

async function restart(cluster: TestCluster, machine: ClusterMachine, signal: NodeJS.Signals): Promise<void> {
  await machine.node.endDaemon(signal);
  await delay(DOWNTIME_MS);
  await machine.start();
  await cluster.waitForVoters(3);
}
