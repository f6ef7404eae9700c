/** Simulates guests that move between nodes while they run, also when nodes, the store or users interfere. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { explainVm } from "#control/explain/explain-vm.ts";
import { explainDrain } from "#control/moves/plan-drain.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import type { Vm } from "#model/vm/vm.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { milan, naples, rome } from "#test/support/processors.ts";
import { ask, createSimulatedCluster, type SimulatedCluster } from "./support/cluster.ts";
import type { SimulatedNodeOptions } from "./support/simulated-node.ts";

const SEEDS = 4;
const chosenSeed = process.env["BLIXARD_SIMULATION_SEED"];

async function startCluster(
  t: { after(fn: () => Promise<void>): void },
  seed = 1,
  hypervisors: readonly SimulatedNodeOptions["hypervisor"][] = [],
): Promise<SimulatedCluster> {
  const lostAnswers = seed === 1 ? 0 : 0.05;
  const cluster = await createSimulatedCluster({ seed, nodes: 3, lostAnswers, hypervisors });
  t.after(() => cluster.end());
  for (const member of cluster.members) member.start();
  await cluster.pass(10_000);
  return cluster;
}

async function createVm(cluster: SimulatedCluster, name: string, more: Partial<VmSpecInput> = {}): Promise<Vm> {
  const spec = { image: "demo", restartPolicy: "always", ...more };
  const created = ask(cluster, ({ admission }) => admission.createVm({ name, operationId: `create-${name}`, spec }));
  await cluster.pass(8000);
  await created;
  return vmOf(cluster, name);
}

/** A VM on each of the three nodes. Resolves with a function that returns the name of the one on a node. */
async function createOnEach(cluster: SimulatedCluster, kind: string, more: Partial<VmSpecInput>) {
  const names = [1, 2, 3].map((number) => `${kind}-${number}`);
  for (const name of names) await createVm(cluster, name, more);
  return (node: string): string =>
    names.find((name) => vmOf(cluster, name).status.nodeId === node) ?? assert.fail(node);
}

function vmOf(cluster: SimulatedCluster, name: string): Vm {
  return cluster.serving()?.cache.snapshot().findVm(name) ?? assert.fail(`there is no VM ${name}`);
}

async function migrate(cluster: SimulatedCluster, vm: string, node = ""): Promise<void> {
  const { tracing } = cluster.telemetry;
  const asked = ask(cluster, ({ migrations }) =>
    tracing.run(createTrace, () => migrations.migrate({ vm, node, caller: "user ada" })),
  );
  await cluster.pass(500);
  await asked;
}

async function refuseMigration(cluster: SimulatedCluster, vm: string, node: string, message: RegExp): Promise<void> {
  const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm, node })).then(
    () => assert.fail("it was accepted"),
    (error: unknown) => error,
  );
  await cluster.pass(500);
  const error = await asked;
  assert.ok(error instanceof BlixardError && error.hint !== undefined, String(error));
  assert.match(error.message, message);
}

describe("a running VM", () => {
  test("moves to the node that the user names, and its guest is the same", async (t) => {
    const cluster = await startCluster(t);
    const { status, placement } = await createVm(cluster, "web");
    const target = cluster.members.find(({ id }) => id !== status.nodeId);
    const launches = cluster.members.map(({ host }) => host.launches);
    await migrate(cluster, "web", target?.id);
    await cluster.pass(10_000);
    const moved = vmOf(cluster, "web");
    assert.deepEqual([moved.status.state, moved.status.nodeId], ["running", target?.id]);
    assert.deepEqual([moved.placement?.move?.reason, moved.placement?.move?.fromNodeId], ["requested", status.nodeId]);
    assert.equal(moved.placement?.epoch, (placement?.epoch ?? 0) + 1);
    assert.equal(moved.status.restarts, 0);
    assert.ok(moved.status.migrationPauseMs !== undefined && moved.status.migrationPauseMs < 1000);
    const { summary, entries } = explainVm(await ask(cluster, async ({ cache }) => cache.snapshot()), moved);
    assert.match(summary, /user ada asked for the move$/);
    assert.equal(entries.find(({ kind }) => kind === "moved")?.actor, "user ada");
    // Both nodes' parts belong to the trace of the move.
    const { traceId } = moved.placement?.move?.trace ?? assert.fail("the move has a trace");
    const names = cluster.telemetry.spans.filter((span) => span.traceId === traceId).map(({ name }) => name);
    for (const name of ["vm.migrate", "vm.receive", "vm.migrate.pause", "vm.stop"])
      assert.ok(names.includes(name), name);
    // One machine received the guest, and nothing booted.
    assert.equal(
      cluster.members.reduce((sum, { host }) => sum + host.launches, 0),
      launches.reduce((sum, count) => sum + count, 0) + 1,
    );
    assert.deepEqual(
      cluster.members.filter(({ host }) => host.keptVmIds.size > 0).map(({ id }) => id),
      [target?.id],
    );
    assert.deepEqual(cluster.violations, []);
  });

  test("runs on where it is if the other node is lost meanwhile, and says why", async (t) => {
    const cluster = await startCluster(t);
    const { status } = await createVm(cluster, "web");
    const target = cluster.members.find(({ id }) => id !== status.nodeId);
    target?.kill();
    await migrate(cluster, "web", target?.id);
    await cluster.pass(20_000);
    const { placement, status: now } = vmOf(cluster, "web");
    assert.deepEqual([now.state, now.nodeId], ["running", status.nodeId]);
    assert.match(placement?.migration?.failure ?? "", new RegExp(target?.id ?? "no node"));
    target?.start();
    await cluster.pass(20_000);
    assert.deepEqual([...(target?.host.keptVmIds ?? [])], []);
    await migrate(cluster, "web", target?.id);
    await cluster.pass(10_000);
    assert.equal(vmOf(cluster, "web").status.nodeId, target?.id, "the next attempt succeeds");
    assert.deepEqual(cluster.violations, []);
  });

  test("says that the other node was lost if the leader notices that first", async (t) => {
    const cluster = await startCluster(t);
    const { status } = await createVm(cluster, "web");
    const target = cluster.members.find(({ id }) => id !== status.nodeId) ?? assert.fail();
    // It never hears of the migration, so the sender waits for it.
    target.cutOff(60_000);
    await cluster.pass(5_000);
    const from = cluster.members.find(({ id }) => id === status.nodeId)?.node ?? assert.fail();
    const asked = from.migrations.migrate({ vm: "web", node: target.id });
    await cluster.pass(14_000);
    await asked;
    assert.equal(from.cache.snapshot().findVm("web")?.status.message, `it could not move: ${target.id} was lost`);
  });

  test("runs on, and can move later, if its own node was lost meanwhile and no other had room", async (t) => {
    const cluster = await startCluster(t);
    const { status } = await createVm(cluster, "web");
    const from = cluster.members.find(({ id }) => id === status.nodeId) ?? assert.fail();
    const cordonOthers = async (cordoned: boolean): Promise<void> => {
      const others = cluster.members.filter((member) => member !== from);
      const asked = others.map(({ id: node }) =>
        ask(cluster, ({ admission }) => admission.setNodeCordoned({ node, cordoned })),
      );
      await cluster.pass(6000);
      await Promise.all(asked);
    };
    const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "web", node: "" }));
    // If the lost node had to answer, another one refuses the repeated request.
    const answered = asked.catch(() => undefined);
    while (vmOf(cluster, "web").placement?.migration === undefined) await cluster.clock.advance(1);
    from.kill();
    await cordonOthers(true);
    await answered;
    await cluster.pass(20_000);
    const { placement, status: now } = vmOf(cluster, "web");
    assert.deepEqual([now.state, placement?.migration?.failure], ["lost", `${from.id} was lost`]);
    from.start();
    await cluster.pass(20_000);
    assert.deepEqual([vmOf(cluster, "web").status.state, vmOf(cluster, "web").status.nodeId], ["running", from.id]);
    await cordonOthers(false);
    await migrate(cluster, "web");
    await cluster.pass(10_000);
    assert.notEqual(vmOf(cluster, "web").status.nodeId, from.id);
    assert.deepEqual(cluster.violations, []);
  });

  test("takes its snapshots along", async (t) => {
    const cluster = await startCluster(t);
    const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
    const { intent, status } = await createVm(cluster, "db", { disks });
    const first = cluster.members.find(({ id }) => id === status.nodeId) ?? assert.fail("it has a node");
    first.host.snapshotVmIds.add(intent.id);
    await first.node?.agent.listSnapshots(intent.id);
    await cluster.pass(1000);
    const asked = ask(cluster, ({ migrations }) => migrations.migrate({ vm: "db", node: "" }));
    await cluster.pass(20_000);
    assert.equal((await asked).placement?.migration?.sendsSnapshots, true);
    const { status: now, placement } = vmOf(cluster, "db");
    assert.deepEqual([now.state, placement?.move?.fromNodeId, placement?.exits], ["running", first.id, []]);
    assert.deepEqual(cluster.violations, []);
  });

  test("stays, rather than lose a snapshot that the cluster does not know of, also if the node is drained", async (t) => {
    const cluster = await startCluster(t);
    const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
    const { intent, status } = await createVm(cluster, "db", { disks });
    const node = status.nodeId ?? "";
    cluster.members.find(({ id }) => id === node)?.host.snapshotVmIds.add(intent.id);
    await migrate(cluster, "db");
    await cluster.pass(10_000);
    assert.match(vmOf(cluster, "db").placement?.migration?.failure ?? "", /first snapshot/);
    // The attempts end, also if the clock of the server was wrong when it got the request.
    const attempts = (): number => cluster.telemetry.spansNamed("vm.migrate").length;
    const attemptsBefore = attempts();
    for (const member of cluster.members) member.stepClock(3_600_000);
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node }));
    await cluster.clock.advance(0);
    for (const member of cluster.members) member.stepClock(-3_600_000);
    await cluster.pass(90_000);
    await drained;
    const { status: now, placement } = vmOf(cluster, "db");
    assert.deepEqual([now.state, now.nodeId], ["running", node]);
    assert.match(placement?.migration?.failure ?? "", /first snapshot/);
    assert.equal(attempts() - attemptsBefore, 4);
    assert.deepEqual(cluster.violations, []);
  });

  test("leaves a drained node without a stop, although its persistent disk is there", async (t) => {
    const cluster = await startCluster(t);
    const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
    const { status } = await createVm(cluster, "db", { disks });
    const node = status.nodeId ?? "";
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node }));
    await cluster.pass(20_000);
    await drained;
    const { placement, status: now } = vmOf(cluster, "db");
    assert.deepEqual([now.state, placement?.move?.reason, placement?.move?.fromNodeId], ["running", "drained", node]);
    assert.notEqual(now.nodeId, node);
    assert.deepEqual(placement?.exits, [], "its guest has not ended");
    assert.deepEqual(cluster.violations, []);
  });

  test("stays where it is if its move is cancelled in time, and otherwise the request fails", async (t) => {
    const cluster = await startCluster(t);
    await createVm(cluster, "web");
    const outcomes = new Set<string>();
    for (const afterMs of [0, 20, 50, 100, 200, 400, 3000]) {
      const { nodeId: before, startTimeMs } = vmOf(cluster, "web").status;
      const asked = ask(cluster, async ({ migrations }) => {
        await migrations.migrate({ vm: "web", node: "" });
        await cluster.clock.delay(afterMs);
        return migrations.cancel({ vm: "web" }).then(() => "stays", String);
      });
      await cluster.pass(20_000);
      const [outcome, { status, placement }] = [await asked, vmOf(cluster, "web")];
      outcomes.add(outcome.replace(/node-\d/, "X"));
      assert.deepEqual([status.state, status.nodeId === before], ["running", outcome === "stays"], outcome);
      if (outcome !== "stays") continue;
      assert.deepEqual(
        [status.startTimeMs, placement?.migration?.failure],
        [startTimeMs, "it was cancelled on request"],
      );
      assert.equal(cluster.members.filter(({ host }) => host.keptVmIds.size > 0).length, 1);
    }
    assert.deepEqual([...outcomes], ["stays", "BlixardError: VM web is not moving; it is on X"]);
    assert.deepEqual(cluster.violations, []);
  });

  test("obeys a request to stop while it moves", async (t) => {
    const cluster = await startCluster(t);
    await createVm(cluster, "web");
    await migrate(cluster, "web");
    const stopped = ask(cluster, ({ admission }) => admission.changeVm("stop", { vm: "web" }));
    await cluster.pass(30_000);
    await stopped;
    assert.equal(vmOf(cluster, "web").status.state, "stopped");
    assert.equal(cluster.members.filter(({ host }) => host.keptVmIds.size > 0).length, 1);
    assert.deepEqual(cluster.violations, []);
  });
});

describe("a VM that should move", () => {
  test("moves to a newer hypervisor, but not back, and only if its machine exists there", async (t) => {
    const versions = ["7.2.22", "10.0.13", "10.0.2"].map((hypervisorVersion) => ({ hypervisorVersion }));
    const cluster = await startCluster(t, 1, versions);
    const nodeOf = (name: string): string => vmOf(cluster, name).status.nodeId ?? "";
    const q35On = await createOnEach(cluster, "q35", { machine: "q35" });
    const vmOn = await createOnEach(cluster, "any", {});

    const q35 = q35On("node-1");
    await refuseMigration(cluster, vmOn("node-1"), "node-2", /node-2 has hypervisor 10\.0, not 7\.2/);
    await migrate(cluster, q35, "node-2");
    await cluster.pass(10_000);
    assert.equal(nodeOf(q35), "node-2");
    await refuseMigration(cluster, q35, "node-1", /node-1 has hypervisor 7\.2, not 10\.0/);

    const any = vmOn("node-2");
    await migrate(cluster, any, "node-3");
    await cluster.pass(10_000);
    assert.equal(nodeOf(any), "node-3", "patch releases do not matter");
  });

  test("moves to a newer hypervisor without KVM, where it only has another machine on request", async (t) => {
    const versions = ["7.2.22", "10.0.13", "10.0.13"];
    const hypervisors = versions.map((hypervisorVersion) => ({ hypervisorVersion, accelerator: "tcg" }) as const);
    const cluster = await startCluster(t, 1, hypervisors);
    const vmOn = await createOnEach(cluster, "any", {});
    const microvmOn = await createOnEach(cluster, "microvm", { machine: "microvm" });
    await refuseMigration(cluster, microvmOn("node-1"), "node-2", /node-2 has hypervisor 10\.0, not 7\.2/);
    const any = vmOn("node-1");
    await migrate(cluster, any, "node-2");
    await cluster.pass(10_000);
    assert.equal(vmOf(cluster, any).status.nodeId, "node-2");
  });

  test("cannot move if it does not run, or if no other node fits", async (t) => {
    const cluster = await startCluster(t);
    const { status } = await createVm(cluster, "web");
    await refuseMigration(cluster, "web", status.nodeId ?? "", /is on node-\d already/);
    await refuseMigration(cluster, "web", "node-9", /no node node-9/);
    const stopped = ask(cluster, ({ admission }) => admission.changeVm("stop", { vm: "web" }));
    await cluster.pass(10_000);
    await stopped;
    await refuseMigration(cluster, "web", "", /it is stopped/);
  });
});

describe("with mixed processors,", () => {
  const startMixed = (t: Parameters<typeof startCluster>[0]) =>
    startCluster(
      t,
      1,
      [naples, rome, milan].map((processor) => ({ processor })),
    );
  const placeOf = (cluster: SimulatedCluster, name: string): string => {
    const { nodeId, machine } = vmOf(cluster, name).status;
    return `${nodeId} ${machine?.cpu}`;
  };

  test("a guest gets the best model of all nodes, and keeps it on each of them", async (t) => {
    const cluster = await startMixed(t);
    const name = (await createOnEach(cluster, "web", {}))("node-3");
    for (const node of ["node-1", "node-2"]) {
      await migrate(cluster, name, node);
      await cluster.pass(10_000);
      assert.equal(placeOf(cluster, name), `${node} EPYC-v2,+ibpb,+pdpe1gb`);
    }
  });

  test("a guest with its host's processor moves to a better one and back, but not to a worse one", async (t) => {
    const cluster = await startMixed(t);
    const name = (await createOnEach(cluster, "web", { cpu: "host" }))("node-2");
    await migrate(cluster, name, "node-3");
    await cluster.pass(10_000);
    assert.equal(placeOf(cluster, name), "node-3 host,-invpcid,-pku,-svm");
    await refuseMigration(cluster, name, "node-1", /node-1 lacks amd-ssbd, clwb for the processor host/);
    await migrate(cluster, name, "node-2");
    await cluster.pass(10_000);
    assert.equal(placeOf(cluster, name), "node-2 host,-svm");
  });

  test("a VM with a named model is placed where it can run, or says what each node lacks", async (t) => {
    const cluster = await startMixed(t);
    await createVm(cluster, "new", { cpu: "EPYC-Milan" });
    assert.equal(placeOf(cluster, "new"), "node-3 EPYC-Milan-v1");
    const { status } = await createVm(cluster, "odd", { cpu: "EPYC-Rome,+vmx" });
    assert.deepEqual([status.state, status.reason], ["pending", "processor"]);
    assert.match(status.message, /lacks clwb, vmx for the processor EPYC-Rome/);
  });

  test("a drain moves a guest to the node that fits at the first attempt, although another one is emptier", async (t) => {
    const cluster = await startMixed(t);
    const name = (await createOnEach(cluster, "web", { cpu: "host" }))("node-2");
    await createVm(cluster, "large", { cpu: "EPYC-Milan", vcpus: 2 });
    const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: "node-2", operationId: "drain" }));
    await cluster.pass(4000);
    await drained;
    const { status } = vmOf(cluster, name);
    assert.deepEqual([status.nodeId, status.reason], ["node-3", "guest_arrived"]);
    assert.equal(cluster.telemetry.spansNamed("vm.migrate").length, 1);
  });
});

test("no guest runs twice or is lost, whatever happens to the nodes while it moves", async (t) => {
  const seeds =
    chosenSeed === undefined ? Array.from({ length: SEEDS }, (_, index) => index + 2) : [Number(chosenSeed)];
  let moves = 0;
  for (const seed of seeds) {
    const cluster = await startCluster(t, seed);
    const { random, members } = cluster;
    const names = ["ada", "bob", "cyd"];
    for (const name of names) await createVm(cluster, name);
    const asked: Promise<unknown>[] = [];
    for (let round = 0; round < 12; round++) {
      const request = ask(cluster, ({ migrations }) => migrations.migrate({ vm: random.pick(names), node: "" })).catch(
        () => undefined,
      );
      asked.push(request);
      await cluster.pass(random.between(0, 60) * 100);
      const member = random.pick([...members]);
      const fault = random.pick(["kill", "crash", "cut", "none", "none"] as const);
      if (fault === "kill") member.kill();
      if (fault === "crash") member.crash();
      if (fault === "cut") member.cutOff(random.between(100, 25_000));
      await cluster.pass(random.between(0, 200) * 100);
      member.start();
      await cluster.pass(5000);
    }
    await cluster.pass(120_000);
    await Promise.all(asked);
    const vms = names.map((name) => vmOf(cluster, name));
    moves += vms
      .flatMap(({ placement }) => placement?.history ?? [])
      .filter(({ move }) => move?.reason === "requested").length;
    assert.deepEqual(cluster.violations, [], `seed ${seed}`);
    for (const { intent, status } of vms) {
      const places = members.filter(({ host }) => host.keptVmIds.has(intent.id)).map(({ id }) => id);
      assert.deepEqual(
        [status.state, places],
        ["running", [status.nodeId]],
        `seed ${seed}: ${intent.name}, ${status.message}`,
      );
      assert.ok(
        members.some(({ host }) => host.runningVmIds.has(intent.id)),
        `seed ${seed}: ${intent.name}`,
      );
    }
    await cluster.end();
  }
  assert.ok(moves > seeds.length, `only ${moves} guests have moved`);
});

test("a VM with a port at one machine's address runs only there, and says why it does not move", async (t) => {
  const cluster = await startCluster(t);
  const at = (hostAddress: string) => ({ network: { kind: "user", ports: [{ hostAddress, guestPort: 80 }] } }) as const;
  const nowhere = await createVm(cluster, "nowhere", at("10.0.0.9"));
  assert.match(nowhere.status.message, /^each of node-1, node-2 and node-3 does not have the address 10\.0\.0\.9/);
  for (const name of ["web", "shop"]) await createVm(cluster, name, at("10.0.0.3"));
  const seen = () =>
    ["web", "shop"].map((name) => `${vmOf(cluster, name).status.state} ${vmOf(cluster, name).status.nodeId}`);
  const atHome = ["running node-3", "running node-3"];
  assert.deepEqual(seen(), atHome);

  const why = /each of node-1 and node-2 does not have the address 10\.0\.0\.3, at which the VM publishes a port/;
  await refuseMigration(cluster, "web", "", why);
  const home = cluster.members[2] ?? assert.fail();
  home.kill();
  await cluster.pass(90_000);
  assert.deepEqual(seen(), ["lost node-3", "lost node-3"]);
  assert.match(vmOf(cluster, "web").status.message, why);
  home.start();
  await cluster.pass(30_000);
  const drained = ask(cluster, ({ admission }) => admission.drainNode({ node: "node-3" }));
  await cluster.pass(60_000);
  await drained;
  assert.deepEqual(seen(), atHome);
  const view = cluster.serving()?.cache.snapshot() ?? assert.fail();
  assert.match(explainDrain(view, "node-3", 1000)[0]?.refusals.join() ?? "", why);
});

test("a limit that changes while a VM moves reaches its new node, and neither restarts nor ends anything", async (t) => {
  const cluster = await startCluster(t);
  const before = await createVm(cluster, "web", { diskIops: 100 });
  await migrate(cluster, "web");
  const change = { vm: "web", spec: { cpuLimit: 0.5, diskIops: 0 }, removedLabels: [] };
  const updated = ask(cluster, ({ admission }) => admission.updateVm(change));
  await cluster.pass(15_000);
  await updated;
  const { intent, status } = vmOf(cluster, "web");
  const { spec } =
    cluster
      .serving()
      ?.cache.snapshot()
      .assignment(status.nodeId ?? "", intent.id)?.value ?? {};
  assert.notEqual(status.nodeId, before.status.nodeId);
  assert.deepEqual([spec?.cpuLimit, spec?.diskIops, status.state, status.restarts], [0.5, undefined, "running", 0]);
  assert.deepEqual([intent.generation, intent.pending], [before.intent.generation, undefined]);
});
