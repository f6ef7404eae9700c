/** The member that leads the consensus fails in every way. The election ends before other nodes must end their guests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { leaseHolderCodec } from "#store/records/codecs.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createGuests, isLost, keepsGuests } from "./support/healthy-guests.ts";
import { readRecords } from "./support/read-records.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

/** Three are servers, and two are agents, which must find another server in time. */
const NODE_COUNT = 5;

/** Causes the fault, waits for `lost`, and ends the fault. */
type Fault = (cluster: TestCluster, leader: ClusterMachine, lost: () => Promise<void>) => Promise<void>;

const faults: Readonly<Record<string, Fault>> = {
  async "its outgoing calls are dropped"({ network }, leader, lost) {
    await network.loseCalls(leader.number);
    await lost();
  },
  async "it hears the others, but cannot send"(cluster, leader, lost) {
    for (const { number } of cluster.others(leader)) await cluster.network.lose(leader.number, number);
    await lost();
  },
  async "it sends, but hears nothing"(cluster, leader, lost) {
    for (const { number } of cluster.others(leader)) await cluster.network.lose(number, leader.number);
    await lost();
  },
  "its machine is frozen": (_cluster, leader, lost) => leader.suspend(lost),
};

/** The store has the length of each server's lease. Other nodes always have short ones. */
async function waitForShortLeases({ node }: ClusterMachine): Promise<void> {
  await waitFor("all nodes to have short leases", async () => {
    const entries = await readRecords(node, kindPrefix("live"));
    const lengthsMs = entries.map((entry) => leaseHolderCodec.decode(entry).value.silenceLimitMs ?? LEASE_TTL_MS);
    return lengthsMs.length === NODE_COUNT && lengthsMs.every((lengthMs) => lengthMs < PLANNED_ABSENCE_MS);
  });
}

test("guests on healthy servers and agents survive the loss of the leader", (context) =>
  withCluster(context, { nodes: NODE_COUNT, driver: "simulated" }, async (cluster) => {
    await cluster.machine(1).node.importDisk("demo");
    await createGuests(cluster);
    for (const [name, fault] of Object.entries(faults)) {
      const leader = await cluster.consensusLeader();
      const healthy = cluster.others(leader);
      const hosts = new Set((await leader.vms()).map(({ status }) => status?.nodeId));
      assert.ok(
        healthy.some(({ id }) => hosts.has(id)),
        "healthy nodes have guests",
      );
      const startMs = performance.now();
      await keepsGuests(healthy, () =>
        fault(cluster, leader, async () => {
          await isLost(cluster, leader);
          context.diagnostic(`${name}: lost after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
        }),
      );
      await cluster.network.heal();
      await cluster.waitForVoters();
      await cluster.waitForReturn(leader);
      // While a server is missing, the others hold leases of a minute, with which the next round could not fail.
      await waitForShortLeases(await cluster.consensusLeader());
    }
  }));
