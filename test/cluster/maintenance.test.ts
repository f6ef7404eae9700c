/** Machines are drained, and lose their power as soon as `node drain --wait` has ended with 0. No guest notices. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { createGuests, isLost, keepsGuests } from "./support/healthy-guests.ts";
import { type ClusterMachine, NODES, type TestCluster, withCluster } from "./support/test-cluster.ts";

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

for (const nodes of NODES === 3 ? [2, 3] : [NODES]) {
  test(`each of ${nodes} machines is drained, switched off and started again`, (context) =>
    withCluster(context, { nodes, driver: "simulated" }, async (cluster) => {
      await cluster.machine(1).node.importDisk("demo");
      await createGuests(cluster);
      await cluster.machine(1).node.json(["vm", "create", "db", "--image", "demo", ...PERSISTENT, "--wait"]);
      for (const machine of cluster.machines) {
        await switchOff(cluster, machine);
        await machine.start();
        await cluster.waitForReturn(machine);
        await machine.node.json(["node", "uncordon", machine.id]);
      }
      await cluster.waitForVoters();
    }));
}

test(`a server of ${NODES + 1} nodes with a real guest and a persistent disk is drained and switched off`, (context) =>
  withCluster(context, { nodes: NODES + 1, driver: "qemu" }, async (cluster) => {
    const server = await cluster.consensusLeader();
    const [{ node } = server] = cluster.others(server);
    await importDemoImage(node);
    const common = ["--image", "demo", "--memory", "128MiB", "--wait"];
    await node.json(["vm", "create", "db", ...PERSISTENT, ...common]);
    await node.json(["vm", "create", "web", ...common]);
    const db = (await server.vms()).find(({ name }) => name === "db");
    if (db?.status?.nodeId !== server.id) await node.json(["vm", "migrate", "db", "--to", server.id, "--wait"]);
    const bootId = async () =>
      (await node.cli(["vm", "exec", "db", "--", "cat", "/proc/sys/kernel/random/boot_id"])).stdout;
    const boot = await bootId();
    assert.match(boot, /^[0-9a-f-]{36}/);
    await switchOff(cluster, server);
    assert.equal(await bootId(), boot);
    const { toleratedLosses } = (await cluster.others(server)[0]?.status()) ?? {};
    assert.equal(toleratedLosses, 1, "another node has taken its place");
  }));

test(`two servers of ${NODES} nodes are drained at once`, (context) =>
  withCluster(context, { nodes: NODES, driver: "simulated" }, async (cluster) => {
    await cluster.machine(1).node.importDisk("demo");
    await createGuests(cluster);
    const [first, second, third] = await cluster.servers();
    assert.ok(first !== undefined && second !== undefined && third !== undefined);
    if (NODES === 3) {
      await drain(third, first);
      const { exitCode, stderr } = await third.node.cli(["node", "drain", second.id, "--wait"]);
      assert.equal(exitCode, 1);
      assert.match(stderr, new RegExp(`no majority: ${first.id} is drained too`));
      assert.match(
        (await third.node.cli(["explain", "node", second.id])).stdout,
        /cannot be switched off\n.*no majority/,
      );
      return;
    }
    await keepsGuests(cluster.machines, async () => {
      await Promise.all([first, second].map((machine) => drain(third, machine).then(() => machine.crash())));
      for (const machine of [first, second]) await isLost(cluster, machine, [third]);
    });
    await allRun(third);
  }));
