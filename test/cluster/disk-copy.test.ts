/** A real VM survives the loss of its node with its data, without shared storage. */
import assert from "node:assert/strict";
import { open, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import type { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

test("a VM with two disk copies starts on the second node with everything that it has synced", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { node } = cluster.machine(1);
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent"];
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    const before = await copied(cluster.machine(1));
    const write = ["vm", "exec", "db", "--", "sh", "-c", "echo precious >/dev/sda; sync"];
    assert.equal((await node.cli(write)).exitCode, 0);
    const shown = await node.cli(["vm", "get", "db"]);
    assert.match(shown.stdout, new RegExp(`Disk copy +complete on ${before.diskCopy?.nodeId}`));

    const lost = cluster.machineOf(before.status?.nodeId ?? "");
    await lost.crash();
    const witness = cluster.others(lost)[0] ?? assert.fail("the cluster has other nodes");
    const after = await copied(witness, before.diskCopy?.nodeId);
    assert.notEqual(after.diskCopy?.nodeId, lost.id);
    const read = await witness.node.cli(["vm", "exec", "db", "--", "head", "-n", "1", "/dev/sda"]);
    assert.equal(read.stdout, "precious\n", read.stderr);
    const explained = await witness.node.cli(["explain", "vm", "db"]);
    assert.match(explained.stdout, /has a complete copy of its disks/);

    // No guest has had this disk when the node is lost.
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
    const disks = await caller.node.cli(["vm", "exec", "db", "--", "sh", "-c", "head -n 1 /dev/sda; ls /dev/sdb"]);
    assert.equal(disks.stdout, "precious\n/dev/sdb\n", disks.stderr);
  }));

test("snapshots survive moves and a failover, and a move to the copy leaves the VM protected", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const { node } = cluster.machine(1);
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent"];
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    const first = await copied(cluster.machine(1));
    await run(node, "echo one >/dev/sda; sync");
    await node.json(["vm", "snapshot", "create", "db", "one"]);
    await run(node, "echo two >/dev/sda; sync");
    assert.deepEqual((await copied(cluster.machine(1))).diskCopy, first.diskCopy, "it is still the same copy");

    await node.json(["vm", "migrate", "db", "--wait"]);
    await run(node, "echo three >/dev/sda; sync");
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
    const [moved] = await third.vms();
    assert.deepEqual([moved?.diskCopy?.nodeId, moved?.diskCopy?.state], [swapped?.status?.nodeId, "complete"]);
    const keeper = cluster.machineOf((await copied(third, third.id)).diskCopy?.nodeId ?? "");
    await third.crash();
    await copied(keeper, keeper.id);
    assert.equal(await run(keeper.node, "head -n 1 /dev/sda"), "three\n");
    await keeper.node.json(["vm", "stop", "db", "--wait"]);
    await keeper.node.json(["vm", "snapshot", "restore", "db", "one"]);
    await keeper.node.json(["vm", "start", "db", "--wait"]);
    assert.equal(await run(keeper.node, "head -n 1 /dev/sda"), "one\n");
  }));

test("a clone with a volume keeps its copy through a restart, is drained to it, and survives a failover", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const caller = cluster.machine(1);
    const { node } = caller;
    const disk = join(node.directory, "root.raw");
    await writeFile(disk, Buffer.alloc(8 * 2 ** 20));
    await importDemoImage(node, "demo", ["--disk", disk]);
    await node.json(["vm", "create", "db", "--image", "demo", "--memory", "128MiB", "--wait"]);
    await run(node, "echo template >/dev/vda; sync");
    await node.json(["template", "create", "ready", "--vm", "db"]);
    await node.json(["vm", "delete", "db", "--yes", "--wait"]);

    await node.json(["vm", "create", "db", "--template", "ready", "--disk-copies", "2", "--wait"]);
    assert.match((await node.cli(["vm", "trace", "db"])).stdout, /continues from a saved state/);
    await copied(caller);
    await node.json(["volume", "create", "data", "--size", "16MiB", "--copies", "2"]);
    await node.json(["volume", "attach", "data", "db", "--wait"]);
    await run(node, "until [ -b /dev/sda ]; do sleep 1; done; echo one >/dev/sda; sync");
    const first = await copied(caller);
    await node.json(["vm", "snapshot", "create", "db", "one"]);
    await node.json(["vm", "restart", "db", "--wait"]);
    await run(node, "echo two >/dev/sda; echo clone | dd of=/dev/vda seek=2048; sync");
    assert.deepEqual((await copied(caller)).diskCopy, first.diskCopy, "it is still the same copy");

    const [drained, keeper] = [first.status?.nodeId ?? "", cluster.machineOf(first.diskCopy?.nodeId ?? "")];
    const drain = await node.cli(["node", "drain", drained, "--wait"]);
    assert.equal(drain.exitCode, 0, drain.stderr);
    const third = cluster.machineOf((await copied(keeper, keeper.id)).diskCopy?.nodeId ?? "");
    assert.notEqual(third.id, drained);
    await node.json(["node", "uncordon", drained]);
    await keeper.crash();
    await copied(third, third.id);
    const read = "head -qn 1 /dev/vda /dev/sda; dd if=/dev/vda skip=2048 count=1 | head -c 5 | tr -d '\\0'";
    assert.equal(await run(third.node, read), "template\ntwo\nclone");
    await third.node.json(["vm", "stop", "db", "--wait"]);
    await third.node.json(["vm", "snapshot", "restore", "db", "one"]);
    await third.node.json(["vm", "start", "db", "--wait"]);
    assert.equal(await run(third.node, read), "template\none\n");
  }));

test("a scrub in the background finds a changed block on either node, and a repair keeps what it replaces", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu", runtime: 'scrub_interval = "2s"' }, async (cluster) => {
    const caller = cluster.machine(1);
    const { node } = caller;
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent"];
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    await run(node, "echo precious >/dev/sda; sync");
    const { id, status, diskCopy } = await copied(caller);
    const fileOn = (nodeId = "", directory = id): string =>
      join(cluster.machineOf(nodeId).node.dataDirectory, "vms", directory, "guest", "disk-data.qcow2");

    async function damageAndRepair(path: string): Promise<void> {
      await using file = await open(path, "r+");
      await file.write("PRECIOUS", (await readFile(path)).indexOf("precious"));
      await file.sync();
      await waitFor("a scrub to find it", async () => (await copied(caller)).diskCopy?.scrub?.differences.length === 1);
      assert.match((await node.cli(["vm", "get", "db"])).stdout, /4 ?KiB.*differ/);
      assert.match(await (await cluster.leader()).scrape(), /_differing_bytes\{.*\} 4096/);
      assert.equal((await node.cli(["vm", "scrub", "db", "--wait"])).exitCode, 1);
      await node.json(["vm", "scrub", "db", "--repair", "--wait"]);
      assert.match((await node.cli(["vm", "scrub", "db", "--wait"])).stdout, /both copies are equal/);
    }

    async function differingDisks() {
      const { olderDisks } = await copied(caller);
      return olderDisks.find(({ state }) => state === "differing") ?? assert.fail("the replaced copy is not kept");
    }

    await damageAndRepair(fileOn(diskCopy?.nodeId));
    const kept = await differingDisks();
    assert.ok((await readFile(fileOn(kept.nodeId, `${id}.older/${kept.id}`))).includes("PRECIOUS"));
    await node.json(["trash", "purge", kept.id, "--yes"]);

    // The repair copies the damage. The runbook gets the good data back.
    await damageAndRepair(fileOn(status?.nodeId));
    const good = await differingDisks();
    await node.json(["vm", "stop", "db", "--wait"]);
    await node.json(["trash", "restore", good.id, "--yes"]);
    await node.json(["vm", "start", "db", "--wait"]);
    assert.equal(await run(node, "head -n 1 /dev/sda"), "precious\n");
  }));

async function run(caller: TestNode, script: string): Promise<string> {
  const { exitCode, stdout, stderr } = await caller.cli(["vm", "exec", "db", "--", "sh", "-c", script]);
  assert.equal(exitCode, 0, stderr);
  return stdout;
}

/** The VM when it runs and its copy is complete. */
function copied(machine: ClusterMachine, nodeId?: string): Promise<Vm> {
  return waitFor(`the VM to run${nodeId === undefined ? "" : ` on ${nodeId}`}, with a complete copy`, async () => {
    const vm = (await machine.vms().catch(() => [])).find(({ name }) => name === "db");
    const isThere = vm?.status?.state === VmState.RUNNING && (nodeId === undefined || vm.status.nodeId === nodeId);
    return isThere && vm.diskCopy?.state === "complete" ? vm : undefined;
  });
}
