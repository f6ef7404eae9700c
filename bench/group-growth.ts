/**
 * Measures the time in which a service grows from two VMs to ten that pass its check: as a group from a template, and as
 * single VMs that boot, in alternating rounds. The VMs run `examples/shop/` on three nodes. Needs root.
 */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { buildShopImage } from "#test/support/example-images.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, quantile } from "./statistics.ts";

const ROUNDS = 5;
const POLL_MS = 200;
const SETTINGS = "--image shop --memory 192MiB --network shop --root ephemeral";

export async function benchGroupGrowth(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 3, driver: "qemu" });
  const machine = cluster.machine(1);
  async function blixard(line: string): Promise<void> {
    const { exitCode, stderr } = await machine.node.cli(line.split(" "), { timeoutMs: DEADLINE_MS });
    assert.equal(exitCode, 0, `${line}: ${stderr}`);
  }
  /** Runs the command, and waits until the service has exactly this many VMs, which all serve. */
  async function measureMs(line: string, name: string, count: number): Promise<number> {
    const startMs = performance.now();
    await blixard(line);
    // `waitFor` pauses for up to two seconds on a busy machine, which would count as time of the VMs.
    for (;;) {
      const members = (await machine.client(ServiceService).getService({ name })).status?.members ?? [];
      const elapsedMs = performance.now() - startMs;
      if (members.length === count && members.every(({ problem }) => problem === "")) return elapsedMs;
      assert.ok(elapsedMs < DEADLINE_MS, `service ${name} has not got ${count} VMs`);
      await delay(POLL_MS);
    }
  }

  await blixard(`image import shop oci:${await buildShopImage()}:shop`);
  await blixard("network create shop");
  for (const name of ["cold", "warm"])
    await blixard(`service create ${name} --network shop --select app=${name} --port 8080 --check http:/health`);
  await measureMs(`vm create first --count 2 ${SETTINGS} --label app=cold`, "cold", 2);
  await blixard("template create ready --vm first-1");
  await measureMs("group create warm --count 2 --template ready --network shop --label app=warm --wait", "warm", 2);

  const ratios: number[] = [];
  for (let round = 1; round <= ROUNDS; round++) {
    const coldMs = await measureMs(`vm create more --count 8 ${SETTINGS} --label app=cold`, "cold", 10);
    await blixard(`vm delete ${Array.from({ length: 8 }, (_, index) => `more-${index + 1}`).join(" ")} --force --wait`);
    const warmMs = await measureMs("group scale warm 10", "warm", 10);
    await blixard("group scale warm 2");
    await waitFor("the end of the further members", async () => (await machine.vms()).length === 4);
    console.error(`Round ${round}: ${Math.round(coldMs)} ms with boots, ${Math.round(warmMs)} ms from the template.`);
    ratios.push(warmMs / coldMs);
  }
  return [
    {
      what: "from 2 to 10 serving VMs, a group from a template over VMs that boot, p50",
      unit: "×",
      interval: bootstrap(ratios, (sample) => quantile(sample, 0.5)),
      budget: speedBudget({ atMost: 0.2 }),
      observations: ROUNDS,
    },
  ];
}
