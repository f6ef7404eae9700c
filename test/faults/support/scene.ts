/** All that runs on the cluster during a fault run, and the promises that must hold after every event. */
import assert from "node:assert/strict";
import { NETWORK_HOLD_MS } from "#disks/rules/copy-lease.ts";
import { NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { leaseHolderCodec } from "#store/records/codecs.ts";
import { findDoubles, type GuestRun, readGuestRuns } from "#test/cluster/support/guest-history.ts";
import { readRecords } from "#test/cluster/support/read-records.ts";
import type { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { findEndedGuests, type Outage } from "./ended-guests.ts";
import type { Probes } from "./probes.ts";
import type { Releases } from "./releases.ts";
import type { SecondHypervisors } from "./second-hypervisors.ts";
import type { Service } from "./service.ts";
import { showsWholeTrace } from "./whole-trace.ts";
import type { Workload } from "./workload.ts";

export interface Scene {
  readonly cluster: TestCluster;
  readonly service: Service;
  readonly releases: Releases;
  readonly probes: Probes;
  readonly users: Workload;
  readonly hypervisors: SecondHypervisors;
  readonly outages: Outage[];
  /** Times in which a daemon stood still, so that it logged the ends of its guests late. */
  readonly standstills: Outage[];
}

/** Waits until all is repaired, and every acknowledged change has taken effect. A release may be in progress. */
export async function settle({ cluster, service, probes, users }: Scene): Promise<void> {
  for (const { id } of cluster.machines) {
    await waitFor(`${id} to be ready`, async () => (await cluster.machine(1).stateOf(id)) === NodeState.READY);
  }
  await cluster.waitForVoters();
  const traced = await users.create();
  await users.settle();
  for (const machine of cluster.machines) await showsWholeTrace(machine, traced);
  await users.delete(traced);
  await Promise.all([service.settle().then(() => service.takesOrders()), probes.settle(), waitForShortLeases(cluster)]);
}

/** While a server is missing, the others hold long leases, with which the next fault could not end healthy guests. */
async function waitForShortLeases(cluster: TestCluster): Promise<void> {
  await waitFor("the usual leases", async () => {
    const entries = await readRecords((await cluster.consensusLeader()).node, kindPrefix("live"));
    return entries.every((entry) => (leaseHolderCodec.decode(entry).value.silenceLimitMs ?? 0) < PLANNED_ABSENCE_MS);
  });
}

export async function checkPromises(scene: Scene): Promise<void> {
  const { cluster, service, releases, hypervisors, outages, standstills } = scene;
  const histories = cluster.machines.map(({ id, history }) => ({
    ...history,
    standstills: [...history.standstills, ...standstills.filter(({ nodeId }) => nodeId === id)],
  }));
  assert.deepEqual(hypervisors.found, [], "a VM had two hypervisors that ran");
  assert.deepEqual(findDoubles(histories.flatMap(readGuestRuns).map(afterHold)), [], "a VM ran on two nodes");
  assert.deepEqual(await service.findLostOrders("db"), [], "confirmed orders are missing");
  await releases.check();
  assert.deepEqual(findEndedGuests(histories, outages, releases.started), [], "healthy guests were ended");
}

/** The database has two copies, so a guest that takes over boots before the old one must be frozen. */
function afterHold(run: GuestRun): GuestRun {
  return run.vm === "db" ? { ...run, startTimeMs: run.startTimeMs + NETWORK_HOLD_MS } : run;
}

export async function checkNothingIsLeft({ cluster, service, users }: Scene): Promise<void> {
  await users.settle();
  for (const machine of cluster.machines) {
    const { exitCode, stdout, stderr } = await machine.node.cli(["trash", "list", "--all-projects"]);
    assert.equal(exitCode, 0, stderr);
    assert.doesNotMatch(stdout, /orphaned|found/, "something is left without an owner");
    await waitFor(`${machine.id} to have no files of deleted VMs`, async () => {
      const known = new Set([...(await machine.vms()), ...(await service.listVms())].map(({ id }) => id));
      return (await machine.vmDirectories()).every((vmId) => known.has(vmId));
    });
  }
}
