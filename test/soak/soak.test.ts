/**
 * The service of the tutorial takes orders on five nodes for two hours. About every minute, something happens to it.
 * `BLIXARD_TEST_SOAK_MINUTES` shortens the test, which then counts as waived. `BLIXARD_TEST_SEED` chooses the nodes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withCluster } from "#test/cluster/support/test-cluster.ts";
import { WAIVED } from "#test/support/capability.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { findEndedGuests } from "./support/ended-guests.ts";
import { createEvents } from "./support/events.ts";
import { describeLevels, findGrowth, type Sample } from "./support/levels.ts";
import { measureNode } from "./support/measure-node.ts";
import { startService } from "./support/service.ts";

const FULL_MINUTES = 120;
const MINUTES = Number(process.env["BLIXARD_TEST_SOAK_MINUTES"] ?? FULL_MINUTES);
const ORDERS_PER_ROUND = 60;

test("a service under load loses no order and no healthy guest, and its nodes do not grow", (context) =>
  withCluster(context, { nodes: 5, driver: "qemu" }, async (cluster) => {
    await using service = await startService(cluster);
    const { events, outages, releases } = createEvents(cluster, service, createSeededRandom(testSeed()));
    const startMs = performance.now();
    const minutes = (): number => (performance.now() - startMs) / 60_000;
    const samples: Sample[] = [];

    let round = 0;
    for (; minutes() < MINUTES; round++) {
      const { name, run } = events[round % events.length] ?? assert.fail();
      const [minute, before] = [minutes(), service.countOrders()];
      const details = await run();
      await service.settle();
      const settled = service.countOrders().confirmed;
      await waitFor("more orders", () => service.countOrders().confirmed >= settled + ORDERS_PER_ROUND);
      const { confirmed, failures } = service.countOrders(before.total);
      const failed = [...Map.groupBy(failures, String)].map(([answer, { length }]) => `, ${length} × ${answer}`);
      console.log(`minute ${minute.toFixed(1)}: ${name} (${details}); ${confirmed} orders${failed.join("")}`);

      assert.deepEqual(await service.findLostOrders("db"), [], "confirmed orders are missing");
      await releases.check();
      const logs = cluster.machines.map(({ history }) => history);
      assert.deepEqual(findEndedGuests(logs, outages, releases.started), [], "healthy guests were ended");
      for (const machine of cluster.machines) {
        const values = await measureNode(machine, service.listVms);
        samples.push({ minute: minutes(), nodeId: machine.id, values });
        const figures = Object.entries(values).map(([quantity, value]) => `${Math.round(value)} ${quantity}`);
        console.log(`  ${machine.id}: ${figures.join(", ")}`);
      }
    }
    await releases.finish();
    await service.restoresBackup();

    const { confirmed, total } = service.countOrders();
    console.log(`${round} events in ${minutes().toFixed(0)} minutes; ${confirmed} of ${total} orders were confirmed`);
    console.log(describeLevels(samples));
    // In a short run, the daemons still fill their caches.
    if (MINUTES < FULL_MINUTES) context.skip(`${WAIVED}the soak's full time`);
    else assert.deepEqual(findGrowth(samples), []);
  }));
