/**
 * Users, operators and faults change a cluster at random. When they rest, each VM must be as its user wants it. To repeat a
 * run, set BLIXARD_SIMULATION_SEED.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import type { DesiredVmState, Vm, VmState } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { ask, type ClusterMember, createSimulatedCluster, type SimulatedCluster } from "./support/cluster.ts";
import type { SimulatedNode } from "./support/simulated-node.ts";
import { expectsDisks } from "#model/vm/older-disks.ts";

const SEEDS = 4;
const ROUNDS = 40;
const chosenSeed = process.env["BLIXARD_SIMULATION_SEED"];

const VM_NAMES = ["ada", "bob", "cyd", "dee", "eve", "fay"];
const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
const specs: readonly Partial<VmSpecInput>[] = [{}, {}, { disks }, { disks, diskCopies: 2 }];
const operations = ["start", "stop", "restart", "pause", "resume", "suspend", "delete"] as const;
const requests = [...operations, "create", "create", "create", "update", "migrate", "drain", "cordon", "open"] as const;

/** Chooses a request. The returned function sends it, also repeatedly. */
function chooseRequest({ random, members }: SimulatedCluster, operationId: string) {
  const kind = random.pick(requests);
  const vm = random.pick(VM_NAMES);
  const node = random.pick([...members]).id;
  const more = random.pick(specs);
  const force = random.chance(0.2);
  const spec = { image: "demo", restartPolicy: "always", stopTimeoutMs: 5000, ...more };
  return async ({ admission, migrations }: SimulatedNode): Promise<unknown> => {
    switch (kind) {
      case "create":
        return admission.createVm({ name: vm, operationId, spec });
      case "update":
        return admission.updateVm({ vm, operationId, spec: { vcpus: 2 }, removedLabels: [] });
      case "migrate":
        return migrations.migrate({ vm, node: "", operationId });
      case "drain":
        return admission.drainNode({ node, operationId });
      case "cordon":
      case "open":
        return admission.setNodeCordoned({ node, operationId, cordoned: kind === "cordon" });
      default:
        return admission.changeVm(kind, { vm, operationId, force, purge: kind === "delete" });
    }
  };
}

function disturb({ clock, random }: SimulatedCluster, member: ClusterMember): void {
  const fault = random.pick(["kill", "crash", "cut", "clock", "none", "none", "none", "none"] as const);
  if (fault === "kill" || fault === "crash") {
    member[fault]();
    void clock.delay(random.between(500, 40_000)).then(() => member.start());
  }
  if (fault === "cut") member.cutOff(random.between(1000, 30_000));
  if (fault === "clock") member.stepClock(random.between(-600_000, 600_000));
}

const wanted: Readonly<Record<DesiredVmState, VmState | "gone">> = {
  running: "running",
  paused: "paused",
  stopped: "stopped",
  deleted: "gone",
};

function* problemsOf({ intent, status, placement }: Vm): Generator<string> {
  const { name, desiredState, generation, spec } = intent;
  if (status.state !== wanted[desiredState])
    yield `${name} should be ${desiredState}: ${status.state}, ${status.message}`;
  if (status.observedGeneration !== generation) yield `${name} has not got its last request`;
  const copy = placement?.diskCopy;
  if (spec.diskCopies > 1 && status.state === "running" && copy?.state !== "complete") {
    yield `${name} has no copy of its disks: ${copy?.reason}`;
  }
}

/** VMs of which the host has something that it should not have. */
function leftOn({ id, host }: ClusterMember, view: StoreView): readonly string[] {
  return [...host.keptVmIds].filter((vmId) => {
    const { placement, status } = view.vm(vmId) ?? {};
    // A VM that has not run since it moved, or since its copy ended, still needs its older disks.
    if (status?.state !== "running" && expectsDisks(placement, id)) return false;
    const copy = placement?.diskCopy?.state === "ended" ? undefined : placement?.diskCopy;
    return placement?.nodeId !== id && copy?.toNodeId !== id;
  });
}

async function runSeed(seed: number): Promise<readonly string[]> {
  const cluster = await createSimulatedCluster({ seed, nodes: 4, lostAnswers: 0.02 });
  const { random, members, telemetry } = cluster;
  const startAll = async (): Promise<void> => {
    for (const member of members) member.start();
    await cluster.pass(60_000);
  };
  await startAll();
  const sent: Promise<unknown>[] = [];
  const send = (request: (node: SimulatedNode) => Promise<unknown>): void =>
    // Many requests are refused, because the VM does not exist or is in another state.
    void sent.push(ask(cluster, request).catch(() => undefined));
  for (let round = 0; round < ROUNDS; round++) {
    send(chooseRequest(cluster, `request-${round}`));
    disturb(cluster, random.pick([...members]));
    await cluster.pass(random.between(100, 6000));
  }
  await startAll();
  for (const { id: node } of members) send(({ admission }) => admission.setNodeCordoned({ node, cordoned: false }));
  await cluster.pass(200_000);
  await Promise.all(sent);
  const view = cluster.serving()?.cache.snapshot() ?? assert.fail("a node serves");
  const problems = [
    ...cluster.violations,
    ...view.vms().flatMap(problemsOf),
    ...view.orphans().map(({ vmId, nodeId }) => `${nodeId} has an orphan, ${vmId}`),
    ...members.flatMap((member) => leftOn(member, view).map((vmId) => `${member.id} still has something of ${vmId}`)),
  ];
  const spansBefore = telemetry.spans.length;
  await cluster.pass(30_000);
  const work = telemetry.spans.slice(spansBefore).map(({ name }) => name);
  await cluster.end();
  return work.length === 0 ? problems : [...problems, `it does not come to rest: ${[...new Set(work)].join(", ")}`];
}

test("every VM is as its user wants it, whatever users, operators and machines did before", async () => {
  const seeds =
    chosenSeed === undefined ? Array.from({ length: SEEDS }, (_, index) => index + 1) : [Number(chosenSeed)];
  for (const seed of seeds) assert.deepEqual(await runSeed(seed), [], `seed ${seed}`);
});
