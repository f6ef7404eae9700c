/** Machines are drained, and lose their power as soon as `node drain --wait` has ended with 0. No guest notices. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { createGuests, isLost, keepsGuests } from "./support/healthy-guests.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const PERSISTENT = ["--disk", "name=data,size=16MiB,persistent"];

/** Returns what the command has said on stderr. */
async function drain(through: ClusterMachine, { id }: ClusterMachine): Promise<string> {
  const { exitCode, stdout, stderr } = await through.node.cli(["node", "drain", id, "--wait"]);
  assert.equal(exitCode, 0, stderr);
  assert.match(stdout, new RegExp(`^${id} can be switched off`));
  return stderr;
}

/** Checks that every VM runs, and that none has booted again. */
async function allRun(machine: ClusterMachine): Promise<void> {
  for (const { name, status, lastMove } of await machine.vms()) {
    const seen = [status?.state, status?.lastExit, lastMove?.reason ?? "drained"];
    assert.deepEqual(seen, [VmState.RUNNING, undefined, "drained"], `${name}: ${status?.message}`);
  }
}

/** The command runs on the drained machine itself, as it often does. */
async function switchOff(cluster: TestCluster, machine: ClusterMachine): Promise<void> {
  const others = cluster.others(machine);
  await keepsGuests(cluster.machines, async () => {
    assert.doesNotMatch(await drain(machine, machine), /could not move/);
    await machine.crash();
    await isLost(cluster, machine);
  });
  await allRun(others[0] ?? machine);
}

/** The leader of the consensus is the machine whose loss the others notice most. */
async function maintainLeader(cluster: TestCluster): Promise<void> {
  await cluster.machine(1).node.importDisk("demo");
  await createGuests(cluster);
  await cluster.machine(1).node.json(["vm", "create", "db", "--image", "demo", ...PERSISTENT, "--wait"]);
  const machine = await cluster.consensusLeader();
  await switchOff(cluster, machine);
  await machine.start();
  await cluster.waitForReturn(machine);
  await machine.node.json(["node", "uncordon", machine.id]);
  await cluster.waitForVoters();
}

test("the only server of two machines is drained, switched off and started again", (context) =>
  withCluster(context, { nodes: 2, driver: "simulated" }, maintainLeader));

test("one of three servers is drained, switched off and started again, but two are not drained at once", (context) =>
  withCluster(context, { nodes: 3, driver: "simulated" }, async (cluster) => {
    await maintainLeader(cluster);
    const [first, second, third] = [cluster.machine(1), cluster.machine(2), cluster.machine(3)];
    await drain(third, first);
    const { exitCode, stderr } = await third.node.cli(["node", "drain", second.id, "--wait"]);
    assert.equal(exitCode, 1);
    assert.match(stderr, new RegExp(`no majority: ${first.id} is drained too`));
    const explained = await third.node.cli(["explain", "node", second.id]);
    assert.match(explained.stdout, /cannot be switched off\n.*no majority/);
  }));

test("two servers of five nodes with real guests are drained at once, switched off and replaced", (context) =>
  withCluster(context, { nodes: 5, driver: "qemu" }, async (cluster) => {
    const first = await cluster.consensusLeader();
    const [second = assert.fail(), third = assert.fail()] = (await cluster.servers()).filter((one) => one !== first);
    const { node } = third;
    await importDemoImage(node);
    for (const [name, home, options] of [
      ["db", first, PERSISTENT],
      ["web", second, []],
    ] as const) {
      await node.json(["vm", "create", name, "--image", "demo", "--memory", "128MiB", ...options, "--wait"]);
      const { status } = await third.waitForVm(name, (vm) => vm.name === name);
      if (status?.nodeId !== home.id) await node.json(["vm", "migrate", name, "--to", home.id, "--wait"]);
    }
    const bootId = async () =>
      (await node.cli(["vm", "exec", "db", "--", "cat", "/proc/sys/kernel/random/boot_id"])).stdout;
    const boot = await bootId();
    assert.match(boot, /^[0-9a-f-]{36}/);
    await keepsGuests(cluster.machines, async () => {
      await Promise.all([first, second].map((machine) => drain(third, machine).then(() => machine.crash())));
      for (const machine of [first, second]) await isLost(cluster, machine, [third]);
    });
    await allRun(third);
    assert.equal(await bootId(), boot);
    assert.equal((await third.status()).toleratedLosses, 1, "other nodes have taken their places");
  }));
