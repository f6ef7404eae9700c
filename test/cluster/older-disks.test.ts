/** Real nodes and real guests: the last good disks are never deleted, and a broken copy never stops a guest for long. */
import assert from "node:assert/strict";
import { glob, readFile, rename, stat, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

/** The limit for waiting writes, and time for a busy machine. */
const WRITE_LIMIT_MS = 20_000 + 10_000;

function isWhole({ status, diskCopy, olderDisks }: Vm): boolean {
  return status?.state === VmState.RUNNING && diskCopy?.state === "complete" && olderDisks.length === 0;
}

async function diskFiles({ node }: ClusterMachine): Promise<readonly string[]> {
  const cwd = join(node.dataDirectory, "vms");
  return (await Array.fromAsync(glob("**/*.qcow2", { cwd }))).map((path) => join(cwd, path));
}

async function onlyDiskFile(machine: ClusterMachine): Promise<string> {
  return waitFor(`${machine.id} to have one disk`, async () => {
    const files = await diskFiles(machine);
    return files.length === 1 ? files[0] : undefined;
  });
}

test("a VM with a copy of its disk", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    // It has nothing of the VM, and gets nothing.
    const witness = cluster.machine(1);
    const { node } = witness;
    async function inGuest(script: string): Promise<string> {
      const { exitCode, stdout, stderr } = await node.cli(["vm", "exec", "db", "--", "sh", "-c", script]);
      assert.equal(exitCode, 0, stderr);
      return stdout;
    }
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=64MiB,persistent"];
    await node.json(["node", "cordon", witness.id]);
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    const { status, diskCopy } = await witness.waitForVm("the copy", isWhole);
    const [first, second] = [cluster.machineOf(status?.nodeId ?? ""), cluster.machineOf(diskCopy?.nodeId ?? "")];

    async function getsNewCopy(work: () => Promise<void>): Promise<void> {
      const before = (await witness.waitForVm("the copy", isWhole)).diskCopy?.time?.seconds;
      await work();
      await witness.waitForVm("a new copy", (vm) => isWhole(vm) && vm.diskCopy?.time?.seconds !== before);
    }

    await context.test("writes within the limit, if the copy's file is missing or its node hangs", async (own) => {
      async function write(text: string): Promise<void> {
        // By the guest's clock, because a connection to the guest takes seconds on a busy machine.
        const uptimes = await inGuest(`cat /proc/uptime; echo ${text} >/dev/sda; sync; cat /proc/uptime`);
        const [before = 0, after = Number.NaN] = uptimes.split("\n").map((line) => Number.parseFloat(line));
        const tookMs = Math.round((after - before) * 1000);
        own.diagnostic(`${text}: the write took ${tookMs} ms`);
        assert.ok(tookMs < WRITE_LIMIT_MS, `${text}: ${tookMs} ms`);
      }
      await getsNewCopy(async () => {
        const path = await onlyDiskFile(second);
        await second.node.endDaemon("SIGTERM");
        await rename(path, join(second.node.dataDirectory, "away"));
        await second.start();
        await write("missing");
      });
      await getsNewCopy(() => second.suspend(() => write("hanging")));
    });

    await context.test("does not start from a copy that was truncated unnoticed, and goes back", async () => {
      await cluster.waitForVoters();
      // `sync` does not flush a device without a file system, so a power failure could lose the write.
      await inGuest("echo precious | dd of=/dev/sda conv=fsync");
      const path = await onlyDiskFile(second);
      const record = join(path, "../../copy-files.json");
      const earlier = await readFile(record);
      await inGuest("dd if=/dev/urandom of=/dev/sda bs=1M seek=1 count=8; sync");
      await Promise.all([first.crash(), second.node.endDaemon("SIGKILL")]);
      // As if the file had grown only after the last check.
      await writeFile(record, earlier);
      await truncate(path, (await stat(path)).size / 2);
      await second.start();
      const refused = await witness.waitForVm("the refusal", (vm) => vm.status?.state === VmState.FAILED);
      assert.match(refused.status?.message ?? "", /the copy of its disks is unusable: .*disk-data.qcow2 is corrupt/);
      await first.start();
      await witness.waitForVm("the VM to be back", (vm) => isWhole(vm) && vm.status?.nodeId === first.id);
      assert.equal(await inGuest("head -n 1 /dev/sda"), "precious\n");
    });

    await context.test("has one file on each node, and leaves none when it is purged", async () => {
      await Promise.all([first, second].map(onlyDiskFile));
      await node.json(["vm", "delete", "db", "--wait", "--force", "--purge"]);
      await waitFor(
        "the files to be gone",
        async () => (await first.vmDirectories()).length + (await second.vmDirectories()).length === 0,
      );
    });
  }));
