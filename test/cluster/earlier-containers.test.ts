/** The containers of the last release through an upgrade: their guests go on, and a boot gives them the node's kernel. */
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { buildEarlierRelease } from "#test/support/earlier-release.ts";
import { importShellImage } from "#test/support/shell-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
const CONFIG = { Env: ["OF_IMAGE=it's me"], WorkingDir: "/srv", Volumes: { "/data": {} } };
/** Only the first boot of a guest has the file in /dev/shm. */
const LOOK = ["sh", "-c", 'echo "$OF_IMAGE, $OF_VM, $(pwd), $(cat /data/file), $(cat /dev/shm/file 2>/dev/null)"'];
const CONTINUED = "it's me, set, /srv, on disk, in memory\n";
const BOOTED = "it's me, set, /srv, on disk, \n";

async function run({ node }: ClusterMachine, line: string, ...more: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await node.cli([...line.split(" "), ...more], { timeoutMs: 600_000 });
  assert.equal(exitCode, 0, `${line}: ${stderr}`);
  return stdout;
}

async function upgrade(cluster: TestCluster, machine: ClusterMachine): Promise<void> {
  await machine.node.endDaemon();
  machine.node.launcher = LAUNCHER;
  await machine.start();
  await cluster.waitForVoters();
  await cluster.waitForReturn(machine);
}

test("containers of the last release resume, move, fail over and come from templates, and then get the new kernel", async (context) => {
  await using old = await buildEarlierRelease();
  const prepare = async ({ node }: ClusterMachine): Promise<void> => void (node.launcher = old.launcher);
  await withCluster(context, { nodes: 3, driver: "qemu", prepare }, async (cluster) => {
    const [first, second, third] = [cluster.machine(1), cluster.machine(2), cluster.machine(3)];
    const look = (vm: string): Promise<string> => run(first, `vm exec ${vm} --`, ...LOOK);
    const kernelOf = async (name: string) =>
      (await first.vms()).find((vm) => vm.name === name)?.status?.machine?.runtime?.kernel;
    const hasKernel = async (image: string): Promise<boolean> => {
      const { images } = await first.node.json<{ images: { name: string; files: { role: string }[] }[] }>([
        "image",
        "list",
      ]);
      const { files } = images.find(({ name }) => name === image) ?? assert.fail(image);
      return files.some(({ role }) => role === "IMAGE_FILE_ROLE_KERNEL");
    };
    /** Places what `line` creates on the first machine. */
    async function createOnFirst(line: string): Promise<void> {
      for (const { id } of [second, third]) await run(first, `node cordon ${id}`);
      await run(first, `${line} --wait`);
      for (const { id } of [second, third]) await run(first, `node uncordon ${id}`);
    }

    await assert.rejects(importShellImage(first.node, "app", CONFIG), /needs a kernel in the image/);
    await importShellImage(old.clientOf(first.node), "app", CONFIG);
    await createOnFirst("vm create db --image app --memory 128MiB --env OF_VM=set");
    await run(first, "vm exec db -- sh -c", "echo on disk >/data/file; echo in memory >/dev/shm/file; sync");
    await run(first, "template create saved --vm db");
    await run(first, "vm suspend db --wait");

    await upgrade(cluster, first);
    await run(first, "vm resume db --wait");
    assert.equal(await look("db"), CONTINUED);
    await createOnFirst("vm create clone --template saved");
    assert.equal(await look("clone"), CONTINUED);
    await run(first, "vm restart clone --wait");
    assert.equal(await look("clone"), BOOTED);
    await run(first, "vm delete clone --force --wait");
    await run(first, `vm migrate db --to ${second.id} --wait`);

    // An image of this time boots on both releases. Its guest cannot move to the earlier one, but fails over to it.
    await importShellImage(first.node, "between", { Env: ["OF_IMAGE=between"] });
    assert.equal(await hasKernel("between"), true);
    await createOnFirst("vm create web --image between --memory 128MiB --root ephemeral");
    assert.match((await kernelOf("web")) ?? "", /^\d+\.\d+/);
    const refused = await first.node.cli(["vm", "migrate", "web", "--to", second.id, "--wait"]);
    assert.match(refused.stderr, /has release 0\.2/);
    await first.crash();
    await second.waitForVm(
      "the failover to the last release",
      ({ name, status }) => name === "web" && status?.state === VmState.RUNNING && status.nodeId !== first.id,
    );
    assert.equal(await run(second, "vm exec web -- sh -c", "echo $OF_IMAGE"), "between\n");
    await run(second, "vm delete web --force --wait");
    await first.start();
    await cluster.waitForVoters();
    await cluster.waitForReturn(first);
    await run(first, `vm migrate db --to ${first.id} --wait`);
    assert.equal(await look("db"), CONTINUED);

    for (const machine of [second, third]) await upgrade(cluster, machine);
    await importShellImage(first.node, "after");
    assert.equal(await hasKernel("after"), false);
    await waitFor("the problem", async () => /VM db has an older/.test((await first.node.cli(["problems"])).stdout));
    await run(first, "vm renew-kernel");
    assert.equal(await look("db"), BOOTED);
    const release = (await run(first, "vm exec db -- sh -c", "uname -r")).trim();
    assert.match(
      await run(first, "vm get db"),
      new RegExp(`^Kernel:? +${RegExp.escape(release)}[^;]*$\\n^Runtime`, "m"),
    );
    assert.match(await run(first, "vm renew-kernel"), /no guest is older/);

    // A guest with the node's runtime becomes a template and moves too, although its image has another runtime.
    await run(first, "vm exec db -- sh -c", "echo in memory >/dev/shm/file");
    await run(first, "template create renewed --vm db");
    await run(first, "vm create copy --template renewed --wait");
    await run(first, `vm migrate db --to ${third.id} --wait`);
    for (const vm of ["db", "copy"]) {
      assert.deepEqual([await look(vm), (await kernelOf(vm))?.startsWith(release)], [CONTINUED, true]);
    }
  });
});
