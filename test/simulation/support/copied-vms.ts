/** Steps of simulations with VMs that have a copy of their disks. */
import assert from "node:assert/strict";
import type { Vm } from "#model/vm/vm.ts";
import { ask, type ClusterMember, createSimulatedCluster, type SimulatedCluster } from "./cluster.ts";
import type { SimulatedNode } from "./simulated-node.ts";

/** Only with seed 1, no answer of the store is lost. */
export async function startCluster(
  t: { after(fn: () => Promise<void>): void },
  { seed = 1, nodes = 3, hasVolumes = false } = {},
): Promise<SimulatedCluster> {
  const cluster = await createSimulatedCluster({ seed, nodes, hasVolumes, lostAnswers: seed === 1 ? 0 : 0.05 });
  t.after(() => cluster.end());
  for (const member of cluster.members) member.start();
  await cluster.pass(10_000);
  return cluster;
}

/** Makes a request, and lets the cluster act on it. */
export async function request<T>(
  cluster: SimulatedCluster,
  work: (node: SimulatedNode) => Promise<T>,
  durationMs = 20_000,
): Promise<T> {
  const [answer] = await Promise.allSettled([ask(cluster, work), cluster.pass(durationMs)]);
  if (answer.status === "rejected") throw answer.reason;
  return answer.value;
}

export async function createVm(
  cluster: SimulatedCluster,
  name: string,
  settings: object = { diskCopies: 2 },
): Promise<Vm> {
  const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
  const spec = { image: "demo", restartPolicy: "always", disks, ...settings };
  await request(cluster, ({ admission }) => admission.createVm({ name, operationId: `create-${name}`, spec }));
  return vmOf(cluster, name);
}

/** A deletion leaves nothing in the trash. */
export async function change(cluster: SimulatedCluster, kind: "stop" | "start" | "delete", vm: string): Promise<void> {
  await request(cluster, ({ admission }) => admission.changeVm(kind, { vm, purge: kind === "delete" }));
}

export function vmOf(cluster: SimulatedCluster, name: string): Vm {
  return cluster.serving()?.cache.snapshot().findVm(name) ?? assert.fail(`there is no VM ${name}`);
}

export function memberOf(cluster: SimulatedCluster, nodeId: string | undefined): ClusterMember {
  return cluster.members.find(({ id }) => id === nodeId) ?? assert.fail(`there is no node ${nodeId}`);
}
