/** A real VM survives the loss of its node with its data, without shared storage. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

test("a VM with two disk copies starts on the second node with everything that it has synced", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { node } = cluster.machine(1);
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent"];
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    const before = await copied(cluster.machine(1));
    const write = ["vm", "exec", "db", "--", "sh", "-c", "echo precious >/dev/vda; sync"];
    assert.equal((await node.cli(write)).exitCode, 0);
    const shown = await node.cli(["vm", "get", "db"]);
    assert.match(shown.stdout, new RegExp(`Disk copy +complete on ${before.diskCopy?.nodeId}`));

    const lost = cluster.machineOf(before.status?.nodeId ?? "");
    await lost.crash();
    const witness = cluster.others(lost)[0] ?? assert.fail("the cluster has other nodes");
    const after = await copied(witness, before.diskCopy?.nodeId);
    assert.notEqual(after.diskCopy?.nodeId, lost.id);
    const read = await witness.node.cli(["vm", "exec", "db", "--", "head", "-n", "1", "/dev/vda"]);
    assert.equal(read.stdout, "precious\n", read.stderr);
    const explained = await witness.node.cli(["explain", "vm", "db"]);
    assert.match(explained.stdout, /has a complete copy of its disks/);

    // Its copy does not have this disk yet when the node is lost.
    await lost.start();
    await cluster.waitForVoters(3);
    await witness.node.json(["vm", "stop", "db", "--wait"]);
    await witness.node.json(["vm", "update", "db", "--disk", "name=more,size=16MiB,persistent"]);
    const next = cluster.machineOf(after.status?.nodeId ?? "");
    await next.crash();
    const [caller = witness] = cluster.others(next);
    await waitFor(
      "the others to start the VM",
      async () => (await caller.node.cli(["vm", "start", "db"])).exitCode === 0,
    );
    await copied(caller, after.diskCopy?.nodeId);
    const disks = await caller.node.cli(["vm", "exec", "db", "--", "sh", "-c", "head -n 1 /dev/vda; ls /dev/vdb"]);
    assert.equal(disks.stdout, "precious\n/dev/vdb\n", disks.stderr);
  }));

test("snapshots survive moves and a failover, and a move to the copy leaves the VM protected", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { node } = cluster.machine(1);
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent"];
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    const first = await copied(cluster.machine(1));
    async function run(script: string, caller = node): Promise<string> {
      const { exitCode, stdout, stderr } = await caller.cli(["vm", "exec", "db", "--", "sh", "-c", script]);
      assert.equal(exitCode, 0, stderr);
      return stdout;
    }
    await run("echo one >/dev/vda; sync");
    await node.json(["vm", "snapshot", "create", "db", "one"]);
    await run("echo two >/dev/vda; sync");
    assert.deepEqual((await copied(cluster.machine(1))).diskCopy, first.diskCopy, "it is still the same copy");

    await node.json(["vm", "migrate", "db", "--wait"]);
    await run("echo three >/dev/vda; sync");
    const [swapped] = await cluster.machine(1).vms();
    assert.deepEqual(
      [swapped?.status?.nodeId, swapped?.diskCopy?.nodeId, swapped?.diskCopy?.state, swapped?.olderDisks],
      [first.diskCopy?.nodeId, first.status?.nodeId, "complete", []],
    );
    const scrubbed = await node.cli(["vm", "scrub", "db", "--wait"]);
    assert.match(scrubbed.stdout, /both copies are equal/, scrubbed.stderr);

    const holders = [first.status?.nodeId, first.diskCopy?.nodeId];
    const third = cluster.machines.find(({ id }) => !holders.includes(id)) ?? assert.fail("there are three nodes");
    await node.json(["vm", "migrate", "db", "--to", third.id, "--wait"]);
    const keeper = cluster.machineOf((await copied(third, third.id)).diskCopy?.nodeId ?? "");
    await third.crash();
    await copied(keeper, keeper.id);
    assert.equal(await run("head -n 1 /dev/vda", keeper.node), "three\n");
    await keeper.node.json(["vm", "stop", "db", "--wait"]);
    await keeper.node.json(["vm", "snapshot", "restore", "db", "one"]);
    await keeper.node.json(["vm", "start", "db", "--wait"]);
    assert.equal(await run("head -n 1 /dev/vda", keeper.node), "one\n");
  }));

/** The VM when it runs and its copy is complete. */
function copied(machine: ClusterMachine, nodeId?: string): Promise<Vm> {
  return waitFor(`the VM to run${nodeId === undefined ? "" : ` on ${nodeId}`}, with a complete copy`, async () => {
    const vm = (await machine.vms().catch(() => [])).find(({ name }) => name === "db");
    const isThere = vm?.status?.state === VmState.RUNNING && (nodeId === undefined || vm.status.nodeId === nodeId);
    return isThere && vm.diskCopy?.state === "complete" ? vm : undefined;
  });
}
