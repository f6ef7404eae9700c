/** Real guests move between real nodes while they run. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hypervisorsOf } from "./support/hypervisors.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

test("a running guest", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    await importDemoImage(cluster.machine(1).node);
    await context.test("moves to another node with its memory and its disk, and leaves when its node is drained", () =>
      moveAndDrain(cluster),
    );
    await context.test("says why it has not moved: because of the hypervisor, the new node or the old one", (inner) =>
      failMigrations(inner, cluster),
    );
  }));

async function moveAndDrain(cluster: TestCluster): Promise<void> {
  const first = cluster.machine(1);
  const { node } = first;
  const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent"];
  await node.json(["vm", "create", "web", ...create, "--publish", "0.0.0.0:8080:80", "--wait"]);
  const from = await whereabouts(first);
  const bootId = async (): Promise<string> =>
    (await node.cli(["vm", "exec", "web", "--", "cat", "/proc/sys/kernel/random/boot_id"])).stdout;
  const boot = await bootId();
  assert.match(boot, /^[0-9a-f-]{36}/);

  const moved = await node.cli(["vm", "migrate", "web", "--wait"]);
  assert.equal(moved.exitCode, 0, moved.stderr);
  const to = await whereabouts(first);
  assert.notEqual(to.nodeId, from.nodeId);
  const { id } = to;
  await waitFor("the old hypervisor to end", async () => (await hypervisorsOf(id)).length === 1);
  const trace = await node.cli(["vm", "trace", "web", "--operation", "move"]);
  for (const span of ["vm.migrate", "vm.receive", "vm.migrate.memory", "vm.migrate.pause"])
    assert.match(trace.stdout, new RegExp(`${span} +node-\\d`));

  const drained = await node.cli(["node", "drain", to.nodeId, "--wait"]);
  assert.equal(drained.exitCode, 0, drained.stderr);
  assert.notEqual((await whereabouts(first)).nodeId, to.nodeId);
  assert.equal(await bootId(), boot, "it is the same run of the same guest, with its persistent disk");
  for (const machine of cluster.machines)
    assert.doesNotMatch(machine.node.output, /blixard\.vm\.exited/, "a guest that has moved has not ended");
  await node.json(["vm", "delete", "web", "--wait", "--force", "--purge"]);
  await node.json(["node", "uncordon", to.nodeId]);
}

async function failMigrations(context: TestContext, cluster: TestCluster): Promise<void> {
  await cluster.machine(1).node.json(["vm", "create", "web", "--image", "demo", "--memory", "128MiB", "--wait"]);

  /** Returns the error of the command, which runs on the third machine. */
  async function migrate(fault: (from: ClusterMachine, to: ClusterMachine) => Promise<void>): Promise<string> {
    const from = cluster.machineOf((await whereabouts(cluster.machine(1))).nodeId);
    const [to = from, third = from] = cluster.others(from);
    await cluster.network.slowDown(from.number);
    const logLength = to.node.output.length;
    const command = third.node.cli(["vm", "migrate", "web", "--to", to.id, "--wait"]);
    await waitFor("the transfer to begin", () => to.node.output.includes("guest_arriving", logLength));
    await fault(from, to);
    const { exitCode, stderr } = await command;
    assert.equal(exitCode, 1, stderr);
    await cluster.network.heal();
    context.diagnostic(/error: .*/.exec(stderr)?.[0] ?? stderr);
    return stderr;
  }

  const killed = await migrate(async (from) => {
    for (const pid of await from.hypervisorPids()) process.kill(pid, "SIGKILL");
  });
  assert.match(killed, /has not moved to node-\d: the hypervisor was killed during the transfer/);

  let lost = cluster.machine(1);
  const crash = async (machine: ClusterMachine): Promise<void> => (lost = machine).crash();
  assert.match(await migrate((_from, to) => crash(to)), /has not moved to (node-\d): (\1 |.*the other node)/);
  await lost.start();
  await cluster.waitForReturn(lost);
  await waitFor("the old files to be gone", async () => (await lost.vmDirectories()).length === 0);

  assert.match(await migrate(crash), new RegExp(`has not moved to node-\\d: ${lost.id} was lost`));
}

async function whereabouts(machine: ClusterMachine): Promise<{ readonly id: string; readonly nodeId: string }> {
  const isRunning = ({ name, status }: Vm): boolean => name === "web" && status?.state === VmState.RUNNING;
  const { id, status } = await machine.waitForVm("the VM to run", isRunning);
  return { id, nodeId: status?.nodeId ?? "" };
}
