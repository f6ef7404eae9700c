/**
 * On a network that loses and delays packets, no healthy node is declared dead. `BLIXARD_TEST_CALM_MINUTES` sets the
 * duration. The test adds no load, and reports the one that the machine has.
 */
import assert from "node:assert/strict";
import { loadavg } from "node:os";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { waitFor } from "#test/support/wait-for.ts";
import { type TestCluster, withCluster } from "./support/test-cluster.ts";

const MINUTES = Number(process.env["BLIXARD_TEST_CALM_MINUTES"] ?? 3);
assert.ok(Number.isInteger(MINUTES) && MINUTES > 0, "BLIXARD_TEST_CALM_MINUTES must be a whole number from 1 on");
const LONGEST_DELAY_MS = 200;

function linesOf({ machines }: TestCluster, text: string): readonly string[] {
  return machines.flatMap(({ node }) => node.output.split("\n").filter((line) => line.includes(text)));
}

test(`no healthy node is declared dead in ${MINUTES} minutes on a bad network`, (context) =>
  withCluster(context, { nodes: 4, driver: "simulated" }, async (cluster) => {
    const { network, machines } = cluster;
    for (const { number } of machines) await network.loseSome(number);
    await network.delayAll(LONGEST_DELAY_MS);
    const loads: number[] = [];
    for (let minute = 1; minute <= MINUTES; minute++) {
      await delay(60_000);
      loads.push(Math.round(loadavg()[0] ?? 0));
      assert.deepEqual(linesOf(cluster, "declared dead"), [], `in minute ${minute}, at the loads ${loads.join(" ")}`);
    }
    const latencies = (await cluster.machine(1).scrape()).match(/^blixard_peer_latency.*/gm);
    context.diagnostic(`load in each minute: ${loads.join(" ")}`);
    context.diagnostic(`last round trips: ${latencies?.join(", ")}`);
    context.diagnostic(`reports of daemons that lost their leases: ${linesOf(cluster, "has a silent daemon").length}`);
    context.diagnostic(`heartbeats that were late: ${linesOf(cluster, "a heartbeat was not confirmed").length}`);

    // The judges are awake.
    const startMs = performance.now();
    await cluster.machine(4).crash();
    await waitFor("the verdict", () => linesOf(cluster, "declared dead").length > 0);
    context.diagnostic(`a dead machine was declared dead after ${Math.round(performance.now() - startMs)} ms`);
  }));
