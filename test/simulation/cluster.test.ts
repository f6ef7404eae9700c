/** Simulates several nodes: what happens to VMs when a machine is lost, disconnected, drained or removed. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import type { NodeAdmission } from "#control/cluster/node-admission.ts";
import type { VmAdmission } from "#control/vm/vm-admission.ts";
import { explainDrain } from "#control/moves/plan-drain.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import { nodeToMessage } from "#wire/node-message.ts";
import { ask, createSimulatedCluster, type SimulatedCluster } from "./support/cluster.ts";

const SEEDS = 8;
const chosenSeed = process.env["BLIXARD_SIMULATION_SEED"];

async function startCluster(t: { after(fn: () => Promise<void>): void }, nodes = 3): Promise<SimulatedCluster> {
  const cluster = await createSimulatedCluster({ seed: 1, nodes });
  t.after(() => cluster.end());
  for (const member of cluster.members) member.start();
  await cluster.pass(10_000);
  return cluster;
}

async function createVms(cluster: SimulatedCluster, count: number, spec: Partial<VmSpecInput> = {}): Promise<string[]> {
  const names = Array.from({ length: count }, (_, index) => `vm-${index}`);
  for (const name of names) {
    const created = ask(cluster, ({ admission }) =>
      admission.createVm({ name, operationId: `create-${name}`, spec: { image: "demo", ...spec } }),
    );
    await cluster.pass(300);
    await created;
  }
  await cluster.pass(8000);
  return names;
}

function vmOf(cluster: SimulatedCluster, name: string) {
  return cluster.serving()?.cache.snapshot().findVm(name) ?? assert.fail(`there is no VM ${name}`);
}

function whereabouts(cluster: SimulatedCluster, names: readonly string[]): readonly (string | undefined)[] {
  return names.map((name) =>
    vmOf(cluster, name).status.state === "running" ? vmOf(cluster, name).status.nodeId : undefined,
  );
}

function launchesOf({ members }: SimulatedCluster): number {
  return members.reduce((sum, { host }) => sum + host.launches, 0);
}

describe("a cluster", () => {
  test("never shows a VM as running between a power failure and its next boot", async (t) => {
    const cluster = await startCluster(t);
    const [name = ""] = await createVms(cluster, 1, { onNodeLoss: "hold" });
    const before = vmOf(cluster, name).status;
    const lost = cluster.members.find(({ id }) => id === before.nodeId);
    lost?.crash();
    await cluster.pass(30_000);
    const { cache } = cluster.serving() ?? assert.fail("other nodes run");
    const shown = new Set<number | undefined>();
    const done = new AbortController();
    const watching = (async () => {
      for await (const _change of cache.subscribe(done.signal)) {
        const { status } = cache.snapshot().findVm(name) ?? assert.fail("the VM stays");
        if (status.state === "running") shown.add(status.startTimeMs);
      }
    })();
    lost?.start();
    await cluster.pass(30_000);
    done.abort();
    await watching;
    assert.deepEqual([...shown], [vmOf(cluster, name).status.startTimeMs]);
    assert.notEqual(vmOf(cluster, name).status.startTimeMs, before.startTimeMs);
  });

  test("starts the VMs of a lost machine on other nodes when its lease has expired, and never twice", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 6);
    const [lost] = cluster.members;
    assert.ok(whereabouts(cluster, names).includes("node-1"));
    lost?.crash();
    await cluster.pass(30_000);
    const places = whereabouts(cluster, names);
    assert.ok(
      places.every((place) => place === "node-2" || place === "node-3"),
      String(places),
    );
    const moved = names.map((name) => vmOf(cluster, name)).find((vm) => vm.placement?.move !== undefined);
    assert.equal(moved?.placement?.move?.reason, "node_lost");
    assert.equal(moved.placement.epoch, 2);
    // The move has its own trace, with links to the VM's creation and to the loss.
    const place = cluster.telemetry.spans.find((span) => span.spanId === moved.placement?.move?.trace?.spanId);
    assert.deepEqual(
      place?.links.map((link) => link.attributes["blixard.link.relation"]).filter((relation) => relation !== "origin"),
      ["cause"],
    );
    const loss = cluster.telemetry.spans.find((span) => span.name === "node.lost");
    assert.ok(Number(loss?.attributes["blixard.node.moved_vm_count"]) > 0);
    // It returns, and the VMs stay where they are.
    lost?.start();
    await cluster.pass(30_000);
    assert.deepEqual(whereabouts(cluster, names), places);
    assert.deepEqual([...(lost?.host.keptVmIds ?? [])], []);
    assert.deepEqual(cluster.violations, []);
  });

  test("places a waiting VM when its new settings fit, and starts a stopped one with them only on request", async (t) => {
    const cluster = await startCluster(t, 1);
    const [name = ""] = await createVms(cluster, 1, { memoryBytes: 16 * 1024 ** 3 });
    const request = async (send: (admission: VmAdmission & NodeAdmission) => Promise<unknown>): Promise<void> => {
      const sent = ask(cluster, ({ admission }) => send(admission));
      await cluster.pass(8000);
      await sent;
    };
    const update = (spec: VmSpecInput) =>
      request((admission) => admission.updateVm({ vm: name, spec, removedLabels: [] }));
    const seen = () => {
      const { intent, status } = vmOf(cluster, name);
      const spec = cluster.serving()?.cache.snapshot().assignment("node-1", intent.id)?.value.spec;
      return [status.state, spec?.vcpus, spec?.memoryBytes];
    };
    await update({ memoryBytes: 12 * 1024 ** 3 });
    assert.match(vmOf(cluster, name).status.message, /12 GiB are needed/);
    await update({ memoryBytes: 1024 ** 3 });
    assert.deepEqual(seen(), ["running", 1, 1024 ** 3]);
    await request((admission) => admission.changeVm("stop", { vm: name }));
    await update({ vcpus: 2 });
    assert.equal(seen()[0], "stopped");
    await request((admission) => admission.changeVm("start", { vm: name }));
    assert.deepEqual(seen(), ["running", 2, 1024 ** 3]);
  });

  test("deletes the remains of an earlier placement before a VM starts on the same node again", async (t) => {
    const cluster = await startCluster(t, 2);
    const names = await createVms(cluster, 4);
    const [first, second] = cluster.members;
    assert.ok(first !== undefined && second !== undefined);
    const returning = names.filter((_, index) => whereabouts(cluster, names)[index] === "node-1");
    assert.notEqual(returning.length, 0);
    first.crash();
    await cluster.pass(30_000);
    // The other node is lost before the first one knows that its VMs have moved.
    second.crash();
    await cluster.pass(1000);
    first.start();
    await cluster.pass(60_000);
    assert.ok(whereabouts(cluster, names).every((place) => place === "node-1"));
    for (const name of returning) {
      const { placement, status } = vmOf(cluster, name);
      assert.deepEqual([placement?.epoch, status.epoch, status.restarts], [3, 3, 0], "another life, not a restart");
    }
    assert.deepEqual(cluster.violations, []);
  });

  test("keeps the VMs of a daemon that was stopped for a moment, and starts no others there until it is back", async (t) => {
    const cluster = await startCluster(t);
    const [first] = cluster.members;
    const stateOfFirst = () => {
      const view = cluster.serving()?.cache.snapshot();
      const node = view?.node("node-1") ?? assert.fail("the node is known");
      return nodeToMessage(node, view?.allocation("node-1") ?? assert.fail("its share is known")).state;
    };
    assert.equal(stateOfFirst(), NodeState.READY);
    const stopped = first?.node?.agent.stop({ timeoutMs: 1000 });
    await cluster.pass(2_000);
    await stopped;
    assert.equal(stateOfFirst(), NodeState.STOPPED);
    const names = await createVms(cluster, 4);
    const places = whereabouts(cluster, names);
    assert.ok(
      places.every((place) => place === "node-2" || place === "node-3"),
      String(places),
    );
    first?.kill();
    first?.start();
    await cluster.pass(10_000);
    assert.equal(stateOfFirst(), NodeState.READY);
  });

  test("does not wait longer if the lost machine led the store, although this renews every lease", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 6);
    assert.ok(whereabouts(cluster, names).includes("node-1"));
    cluster.members[0]?.crash();
    await cluster.pass(8000);
    cluster.electStoreLeader();
    // The leases would last until second 23.
    await cluster.pass(11_000);
    const places = whereabouts(cluster, names);
    assert.ok(
      places.every((place) => place === "node-2" || place === "node-3"),
      String(places),
    );
    assert.deepEqual(cluster.violations, []);
  });

  test("keeps VMs that wait for their node during ten minutes without a quorum, and does not move them afterwards", async (t) => {
    const cluster = await startCluster(t);
    const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
    const held = await createVms(cluster, 6, { disks });
    const running = (): readonly string[] => cluster.members.flatMap(({ host }) => [...host.runningVmIds]);
    const before = { places: whereabouts(cluster, held), running: running(), launches: launchesOf(cluster) };
    assert.equal(before.running.length, held.length);
    await cluster.loseQuorum(600_000);
    assert.deepEqual(running(), before.running);
    await cluster.pass(30_000);
    assert.deepEqual({ places: whereabouts(cluster, held), running: running(), launches: launchesOf(cluster) }, before);
    assert.deepEqual(cluster.violations, []);
  });

  test("restarts VMs on the same nodes after a lost quorum", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 6);
    const places = whereabouts(cluster, names);
    await cluster.loseQuorum(60_000);
    await cluster.pass(40_000);
    assert.deepEqual(whereabouts(cluster, names), places);
    assert.deepEqual(cluster.violations, []);
  });

  test("does not move VMs whose disks are on the lost machine, and reports the reason", async (t) => {
    const cluster = await startCluster(t);
    const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
    const names = await createVms(cluster, 3, { disks });
    const places = whereabouts(cluster, names);
    const name = names[places.indexOf("node-1")] ?? assert.fail(String(places));
    cluster.members[0]?.crash();
    await cluster.pass(40_000);
    const { status } = vmOf(cluster, name);
    assert.deepEqual([status.state, status.reason], ["lost", "waits_for_node"]);
    assert.match(status.message, /node-1 does not answer. The VM waits for it/);
    cluster.members[0]?.start();
    await cluster.pass(30_000);
    assert.deepEqual(whereabouts(cluster, names), places);
    assert.deepEqual(cluster.violations, []);
  });

  test("runs every acknowledged VM exactly once, whatever happens to its nodes", async () => {
    const seeds =
      chosenSeed === undefined ? Array.from({ length: SEEDS }, (_, index) => index + 1) : [Number(chosenSeed)];
    for (const seed of seeds) assert.deepEqual(await runFaults(seed), [], `seed ${seed}`);
  });
});

describe("a drained node", () => {
  test("loses its VMs a few at a time, and forgets the node when it is removed", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 9);
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: "node-1", operationId: "drain" }));
    await cluster.pass(60_000);
    await drained;
    const places = whereabouts(cluster, names);
    assert.ok(
      places.every((place) => place === "node-2" || place === "node-3"),
      String(places),
    );
    assert.equal(cluster.members[0]?.host.runningVmIds.size, 0);
    cluster.members[0].kill();
    await cluster.pass(20_000);
    const removed = ask(cluster, ({ admission }) =>
      admission.removeNode({ node: "node-1", operationId: "remove", force: false }),
    );
    await cluster.pass(20_000);
    await removed;
    assert.equal(cluster.serving()?.cache.snapshot().node("node-1"), undefined);
    assert.deepEqual(cluster.violations, []);
  });

  test("says why a VM cannot leave a drained node, and moves it when another node has room", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 1);
    async function setCordoned(node: string, cordoned: boolean): Promise<void> {
      const done = ask(cluster, ({ admission }) => admission.setNodeCordoned({ node, cordoned }));
      await cluster.pass(1_000);
      await done;
    }
    const [home = ""] = whereabouts(cluster, names);
    const others = ["node-1", "node-2", "node-3"].filter((id) => id !== home);
    for (const id of others) await setCordoned(id, true);
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: home, operationId: "drain" }));
    await cluster.pass(30_000);
    await drained;
    assert.deepEqual(whereabouts(cluster, names), [home], "it runs until there is another place");
    const view = cluster.serving()?.cache.snapshot() ?? assert.fail("a node serves");
    const [{ name, stays, refusals } = assert.fail("it is still there")] = explainDrain(view, home, 1000);
    assert.deepEqual([name, stays, refusals], [names[0], false, [`each of ${others.join(" and ")} is cordoned`]]);
    await setCordoned(others[1] ?? "", false);
    await cluster.pass(30_000);
    assert.deepEqual(whereabouts(cluster, names), others.slice(1));
  });

  test("keeps the memory of paused and suspended VMs when their node is drained", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 6);
    const places = whereabouts(cluster, names);
    const onNode = names.filter((_, index) => places[index] === "node-1");
    const [paused = "", suspended = ""] = onNode;
    const change = async (kind: "pause" | "suspend" | "stop" | "resume", vm: string): Promise<void> => {
      const changed = ask(cluster, ({ admission }) => admission.changeVm(kind, { vm }));
      await cluster.pass(5_000);
      await changed;
    };
    await change("pause", paused);
    await change("suspend", suspended);
    await change("stop", suspended);
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: "node-1", operationId: "drain" }));
    await cluster.pass(30_000);
    await drained;
    const view = cluster.serving()?.cache.snapshot() ?? assert.fail("a node serves");
    assert.deepEqual(
      explainDrain(view, "node-1", 1000).map(({ name, stays }) => [name, stays]),
      [paused, suspended].toSorted().map((name) => [name, true]),
    );
    assert.equal(vmOf(cluster, paused).status.state, "paused");
    assert.equal(vmOf(cluster, suspended).status.reason, "suspended");
    await change("resume", paused);
    await cluster.pass(30_000);
    assert.notEqual(vmOf(cluster, paused).status.nodeId, "node-1", "it moves as soon as it runs");
    assert.deepEqual(cluster.violations, []);
  });

  test("keeps the memory of a VM that is still being suspended when its node is drained", async (t) => {
    const cluster = await startCluster(t);
    const names = await createVms(cluster, 1);
    const [name = ""] = names;
    const [home = ""] = whereabouts(cluster, names);
    const asked = [
      ask(cluster, ({ admission }) => admission.changeVm("suspend", { vm: name })),
      ask(cluster, ({ admission }) => admission.drainNode({ node: home, operationId: "drain" })),
    ];
    await cluster.pass(30_000);
    await Promise.all(asked);
    const { nodeId, reason } = vmOf(cluster, name).status;
    assert.deepEqual([nodeId, reason], [home, "suspended"]);
    assert.deepEqual(cluster.violations, []);
  });

  /** One suspended VM on a node that is drained. */
  async function drainSuspendedVm(cluster: SimulatedCluster) {
    const names = await createVms(cluster, 1);
    const [name = ""] = names;
    const [place] = whereabouts(cluster, names);
    const home = cluster.members.find(({ id }) => id === place) ?? assert.fail("the VM runs");
    const request = async (call: (admission: VmAdmission & NodeAdmission) => Promise<unknown>): Promise<void> => {
      const answered = ask(cluster, ({ admission }) => call(admission));
      await cluster.pass(30_000);
      await answered;
    };
    const change = (kind: "suspend" | "resume" | "restart") =>
      request((admission) => admission.changeVm(kind, { vm: name }));
    await change("suspend");
    await request((admission) => admission.drainNode({ node: home.id, operationId: "drain" }));
    return { name, home, change };
  }

  test("keeps the memory of a suspended VM that cannot continue, until its user restarts it", async (t) => {
    const cluster = await startCluster(t);
    const { name, home, change } = await drainSuspendedVm(cluster);
    home.host.unusableMemoryVmIds.add(vmOf(cluster, name).intent.id);
    await change("resume");
    const { nodeId, errorCode } = vmOf(cluster, name).status;
    assert.deepEqual([nodeId, errorCode], [home.id, "SAVED_STATE_UNUSABLE"]);
    const view = cluster.serving()?.cache.snapshot() ?? assert.fail("a node serves");
    assert.equal(explainDrain(view, home.id, 1000)[0]?.stays, true);

    await change("restart");
    const { status } = vmOf(cluster, name);
    assert.equal(status.state, "running");
    assert.notEqual(status.nodeId, home.id);
    assert.deepEqual(cluster.violations, []);
  });

  test("lets a suspended VM continue before it moves", async (t) => {
    const cluster = await startCluster(t);
    const { name, home, change } = await drainSuspendedVm(cluster);
    await change("resume");
    const { status } = vmOf(cluster, name);
    assert.equal(status.state, "running");
    assert.notEqual(status.nodeId, home.id);
    assert.equal(cluster.telemetry.spans.filter((span) => span.name === "vm.receive").length, 1, "it has not booted");
    assert.deepEqual(cluster.violations, []);
  });

  test("says that a VM cannot leave the only node", async (t) => {
    const cluster = await startCluster(t, 1);
    await createVms(cluster, 1);
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: "node-1", operationId: "drain" }));
    await cluster.pass(5_000);
    await drained;
    const view = cluster.serving()?.cache.snapshot() ?? assert.fail("the node serves");
    assert.deepEqual(
      explainDrain(view, "node-1", 1000).map(({ refusals }) => refusals),
      [["the cluster has no other node"]],
    );
  });
});

/** One run: VMs are created while machines crash, lose their network, and have their clocks changed. */
async function runFaults(seed: number): Promise<readonly string[]> {
  const cluster = await createSimulatedCluster({ seed, nodes: 5, lostAnswers: 0.02 });
  const { random, members } = cluster;
  for (const member of members) member.start();
  await cluster.pass(10_000);
  const created: Promise<string>[] = [];
  for (let round = 0; round < 25; round++) {
    const name = `vm-${round}`;
    created.push(
      ask(cluster, ({ admission }) =>
        admission.createVm({ name, operationId: `${seed}-${name}`, spec: { image: "demo", restartPolicy: "always" } }),
      ).then(() => name),
    );
    const member = random.pick(members);
    const trouble = random.pick(["kill", "crash", "cut", "clock", "none", "none"] as const);
    if (trouble === "kill" || trouble === "crash") {
      member[trouble]();
      void cluster.clock.delay(random.between(500, 60_000)).then(() => member.start());
    }
    if (trouble === "cut") member.cutOff(random.between(1000, 40_000));
    if (trouble === "clock") member.stepClock(random.between(-3_600_000, 3_600_000));
    await cluster.pass(random.between(500, 8000));
  }
  for (const member of members) member.start();
  await cluster.pass(180_000);
  const names = await Promise.all(created);
  const down = names.filter((name) => vmOf(cluster, name).status.state !== "running");
  const problems = [
    ...cluster.violations,
    ...down.map((name) => `${name} is ${vmOf(cluster, name).status.state}: ${vmOf(cluster, name).status.message}`),
    ...members.flatMap(({ id, host }) =>
      [...host.keptVmIds]
        .filter((vmId) => cluster.serving()?.cache.snapshot().placements.get(vmId)?.value.nodeId !== id)
        .map((vmId) => `${id} still keeps something of VM ${vmId}`),
    ),
  ];
  await cluster.end();
  return problems;
}
