/**
 * The service of the tutorial takes orders on five nodes, and users change VMs, while every kind of event happens once.
 * `BLIXARD_TEST_SEED` repeats a plan. `BLIXARD_TEST_ROUNDS` adds rounds, each of which has all events in another order.
 *
 * The run counts events instead of minutes, so that a seed repeats its plan on a slower machine.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withCluster } from "#test/cluster/support/test-cluster.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import type { Outage } from "./support/ended-guests.ts";
import { runEvent } from "./support/events.ts";
import { describeEvent, planEvents } from "./support/plan-events.ts";
import { startProbes } from "./support/probes.ts";
import { createReleases } from "./support/releases.ts";
import { checkNothingIsLeft, checkPromises, type Scene, settle } from "./support/scene.ts";
import { watchSecondHypervisors } from "./support/second-hypervisors.ts";
import { startService } from "./support/service.ts";
import { createWorkload } from "./support/workload.ts";

const SEED = testSeed();
const ROUNDS = Number(process.env["BLIXARD_TEST_ROUNDS"] ?? 1);
assert.ok(Number.isInteger(ROUNDS) && ROUNDS > 0, "BLIXARD_TEST_ROUNDS must be a whole number from 1 on");

function print(line: string): void {
  console.log(`${(performance.now() / 1000).toFixed(0).padStart(5)} s  ${line}`);
}

async function step(what: string, work: () => Promise<unknown>): Promise<void> {
  await work().catch((cause: unknown) => {
    const repeat = `BLIXARD_TEST_SEED=${SEED} BLIXARD_TEST_ROUNDS=${ROUNDS} repeats the plan`;
    throw new Error(`${what} failed; ${repeat}. ${String(cause)}`, { cause });
  });
}

test(`faults lose no order and no change, end no healthy guest, and start no VM twice (seed ${SEED})`, (context) =>
  withCluster(context, { nodes: 5, driver: "qemu" }, async (cluster) => {
    await using hypervisors = watchSecondHypervisors(cluster.machines);
    const probes = await startProbes(cluster);
    await using service = await startService(cluster);
    const outages: Outage[] = [];
    const releases = createReleases(cluster, service, outages);
    const users = createWorkload(cluster, createSeededRandom(SEED));
    const scene: Scene = { cluster, service, releases, probes, users, hypervisors, outages, standstills: [] };
    await step("the start", () => settle(scene));

    const plan = planEvents(SEED, ROUNDS);
    for (const [index, event] of plan.entries()) {
      const what = `event ${index + 1} of ${plan.length} (${describeEvent(event)})`;
      await step(what, async () => {
        const before = service.countOrders();
        try {
          await runEvent(scene, event, (nodeId) => print(nodeId === undefined ? what : `${what}: ${nodeId}`));
          await settle(scene);
          await checkPromises(scene);
        } catch (error) {
          print(await service.blixard("explain group web").catch(String));
          throw error;
        }
        const { confirmed, failures } = service.countOrders(before.total);
        const failed = [...Map.groupBy(failures, String)].map(([answer, { length }]) => `, ${length} × ${answer}`);
        print(`  ${confirmed} orders${failed.join("")}`);
      });
    }

    await step("the last check", async () => {
      await Promise.all([releases.finish(), service.restoresBackup()]);
      await checkPromises(scene);
      await checkNothingIsLeft(scene);
    });
    const { confirmed, total } = service.countOrders();
    print(`${confirmed} of ${total} orders were confirmed, and none of them was lost`);
  }));
