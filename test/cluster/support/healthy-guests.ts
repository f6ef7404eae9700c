/** Guests that may start elsewhere, so their nodes freeze them if heartbeats are not confirmed in time. */
import assert from "node:assert/strict";
import { NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { livenessKey } from "#store/kv/keys.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readRecords } from "./read-records.ts";
import type { ClusterMachine, TestCluster } from "./test-cluster.ts";

/** Creates a VM for each machine, with the image `demo`. The scheduler spreads them. */
export async function createGuests({ machines }: TestCluster, ...options: readonly string[]): Promise<void> {
  for (const { number, node } of machines) {
    await node.json(["vm", "create", `web-${number}`, "--image", "demo", ...options, "--wait"]);
  }
}

/** Waits until every other node has seen that the machine is lost, and its lease has ended, which is later than any deadline of guests. */
export async function isLost(
  cluster: TestCluster,
  machine: ClusterMachine,
  witnesses = cluster.others(machine),
): Promise<void> {
  const { id } = machine;
  for (const witness of witnesses) {
    await waitFor(
      `${witness.id} to see that ${id} is lost`,
      async () => (await witness.stateOf(id)) === NodeState.DOWN,
    );
  }
  const key = livenessKey(id);
  await waitFor(`the lease of ${id} to end`, async () => {
    // Only servers have a store to read.
    const entries = await Promise.any(witnesses.map(({ node }) => readRecords(node, key))).catch(() => undefined);
    return entries?.every((entry) => entry.key !== key);
  });
}

/** Runs `work`, and checks that none of these machines has frozen a guest at its deadline meanwhile. */
export async function keepsGuests(machines: readonly ClusterMachine[], work: () => Promise<void>): Promise<void> {
  const before = machines.map(({ node }) => node.output.length);
  await work();
  for (const [index, { id, node }] of machines.entries()) {
    const lines = node.output.slice(before[index]).split("\n");
    assert.deepEqual(
      lines.filter((line) => line.includes('"blixard.vm.frozen"')),
      [],
      `${id} has frozen guests`,
    );
  }
}
