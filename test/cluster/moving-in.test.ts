/** A volume begins on one machine with the files of a folder, and survives that machine once two more have joined. */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { applyAt } from "#test/support/apply-scene.ts";
import { ContainerVm, importShellImage } from "#test/support/container-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

const FILE = `[[volume]]
name = "data"
size = "64MiB"
max_size = "1GiB"
copies = 2
min_copies = 1
source = "old"

[[vm]]
name = "db"
image = "db"
memory = "128MiB"
volumes = ["data:/data"]
`;

async function moveIn({ node }: ClusterMachine): Promise<void> {
  await importShellImage(node, "db", { version: "1", script: "echo boot >>/data/rows; sync; sleep 1d" });
  await mkdir(join(node.directory, "old"));
  await writeFile(join(node.directory, "old", "rows"), "old\n");
  const { exitCode, stderr } = await applyAt(node).apply(FILE, "--wait");
  assert.equal(exitCode, 0, stderr);
  assert.doesNotMatch(stderr, /warning/i);
}

test("a volume gets its second copy without a restart, grows with it, and survives its first machine", (context) => {
  let alone: ClusterMachine | undefined;
  async function prepare(machine: ClusterMachine): Promise<void> {
    alone ??= machine;
    if (machine.number === 2) await moveIn(alone);
  }
  return withCluster(context, { nodes: 3, driver: "qemu", prepare }, async (cluster) => {
    const [first, caller] = [cluster.machine(1), cluster.machine(3)];
    const vm = new ContainerVm(caller.node, "db");
    const untilCopied = () =>
      waitFor("both copies", async () => {
        const { status } = await caller.client(VolumeService).getVolume({ name: "data" });
        return status?.nodeIds.length === 2 && status.hasAllCopies;
      });
    await untilCopied();
    await vm.shell("head -c 48m /dev/zero >/data/large; sync");
    await waitFor("the growth", async () => Number(await vm.shell("stat -f -c %b /data")) * 4096 > 100 * 2 ** 20);
    await vm.shell("head -c 30m /dev/zero >>/data/large; echo new >>/data/rows; sync");
    await untilCopied();

    await first.crash();
    await caller.waitForVm(
      "the failover",
      ({ status }) => status?.state === VmState.RUNNING && status.nodeId !== first.id,
    );
    assert.equal(await vm.shell("cat /data/rows; stat -c %s /data/large"), `old\nboot\nnew\nboot\n${78 * 2 ** 20}\n`);
  });
});
