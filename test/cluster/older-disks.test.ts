/** Real nodes and real guests: the last good disks are never deleted, and a broken copy never stops a guest for long. */
import assert from "node:assert/strict";
import { glob, readFile, rename, rm, stat, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

interface Scene {
  /** Runs VM db, whose disk says "precious". */
  readonly first: ClusterMachine;
  /** Has its complete copy. */
  readonly second: ClusterMachine;
  /** Has nothing of it, and gets nothing. */
  readonly witness: ClusterMachine;
  readonly until: (what: string, isReached: (vm: Vm) => boolean) => Promise<Vm>;
  readonly inGuest: (script: string) => Promise<string>;
}

/** The limit for waiting writes, and time for a busy machine. */
const WRITE_LIMIT_MS = 20_000 + 10_000;

function withScene(context: TestContext, work: (scene: Scene) => Promise<void>): Promise<void> {
  return withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const witness = cluster.machine(1);
    const { node } = witness;
    const until: Scene["until"] = (what, isReached) =>
      waitFor(what, async () => (await witness.vms().catch(() => [])).find(isReached));
    async function inGuest(script: string): Promise<string> {
      const { exitCode, stdout, stderr } = await node.cli(["vm", "exec", "db", "--", "sh", "-c", script]);
      assert.equal(exitCode, 0, stderr);
      return stdout;
    }
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=64MiB,persistent"];
    await node.json(["node", "cordon", witness.id]);
    await node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--wait"]);
    const { status, diskCopy } = await until("the copy", isWhole);
    // `sync` does not flush a device without a file system, so a power failure could lose the write.
    await inGuest("echo precious | dd of=/dev/sda conv=fsync");
    const [first, second] = [cluster.machineOf(status?.nodeId ?? ""), cluster.machineOf(diskCopy?.nodeId ?? "")];
    await work({ first, second, witness, until, inGuest });
  });
}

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

test("a copy whose file is gone is made again, and a VM whose copy is gone goes back to its intact disk", (context) =>
  withScene(context, async ({ first, second, witness, until, inGuest }) => {
    const before = await until("the copy", isWhole);
    await rm(await onlyDiskFile(second));
    await until("a new copy", (vm) => isWhole(vm) && vm.diskCopy?.time?.seconds !== before.diskCopy?.time?.seconds);

    // The copy of a stopped VM is not checked between the failover and the next start.
    await witness.node.json(["vm", "stop", "db", "--wait"]);
    await first.crash();
    await until("the failover", ({ status }) => status?.nodeId === second.id && status.state === VmState.STOPPED);
    await rm(await onlyDiskFile(second));
    const started = await witness.node.cli(["vm", "start", "db", "--wait"]);
    assert.notEqual(started.exitCode, 0);
    assert.match(started.stderr, /the copy of its disks is unusable: .*disk-data.qcow2 is missing/);
    await first.start();
    await until("the VM to be back", (vm) => isWhole(vm) && vm.status?.nodeId === first.id);
    assert.equal(await inGuest("head -n 1 /dev/sda"), "precious\n");
  }));

test("after two failures in a row, the older disk is kept and shown, and the VM can continue from it", (context) =>
  withScene(context, async ({ first, second, witness, until, inGuest }) => {
    await first.crash();
    await until("the failover", ({ status }) => status?.nodeId === second.id && status.state === VmState.RUNNING);
    await inGuest("echo newer | dd of=/dev/sda conv=fsync");
    await second.crash();
    await first.start();
    await until("the second loss", ({ status }) => status?.state === VmState.LOST);
    const shown = await witness.node.cli(["vm", "get", "db"]);
    assert.match(shown.stdout, new RegExp(`Older disks +[0-9a-f]{12}: older, on ${first.id}, with the data until`));
    assert.match(shown.stdout, /blixard trash list/);

    const unconfirmed = await witness.node.cli(["trash", "restore", "db"]);
    assert.notEqual(unconfirmed.exitCode, 0);
    assert.match(unconfirmed.stderr, /Everything that was written after .* is lost/);
    await waitFor("the first node to be ready", async () => {
      return (await witness.node.cli(["trash", "restore", "db", "--yes"])).exitCode === 0;
    });
    const restored = await until("the VM to run", ({ status }) => status?.state === VmState.RUNNING);
    assert.equal(await inGuest("head -n 1 /dev/sda"), "precious\n");
    assert.deepEqual(
      restored.olderDisks.map(({ nodeId }) => nodeId),
      [second.id],
    );

    await second.start();
    await until("a complete copy", isWhole);
    await Promise.all([first, second].map(onlyDiskFile));
    await witness.node.json(["vm", "delete", "db", "--wait", "--force", "--purge"]);
    await waitFor(
      "the files to be gone",
      async () => (await first.vmDirectories()).length + (await second.vmDirectories()).length === 0,
    );
  }));

test("a guest's writes do not wait longer than the limit, if the copy's file is missing or its node hangs", (context) =>
  withScene(context, async ({ second, until, inGuest }) => {
    async function write(text: string): Promise<void> {
      // By the guest's clock, because a connection to the guest takes seconds on a busy machine.
      const uptimes = await inGuest(`cat /proc/uptime; echo ${text} >/dev/sda; sync; cat /proc/uptime`);
      const [before = 0, after = Number.NaN] = uptimes.split("\n").map((line) => Number.parseFloat(line));
      const tookMs = Math.round((after - before) * 1000);
      context.diagnostic(`${text}: the write took ${tookMs} ms`);
      assert.ok(tookMs < WRITE_LIMIT_MS, `${text}: ${tookMs} ms`);
    }
    const path = await onlyDiskFile(second);
    await second.node.endDaemon("SIGTERM");
    await rename(path, join(second.node.dataDirectory, "away"));
    await second.start();
    await write("missing");
    await until("a new copy", isWhole);
    await second.suspend(() => write("hanging"));
    await until("a new copy", isWhole);
  }));

test("a VM does not start from a copy that was truncated unnoticed, and goes back to its intact disk", (context) =>
  withScene(context, async ({ first, second, until, inGuest }) => {
    const path = await onlyDiskFile(second);
    const record = join(path, "../../copy-files.json");
    const earlier = await readFile(record);
    await inGuest("dd if=/dev/urandom of=/dev/sda bs=1M seek=1 count=8; sync");
    await Promise.all([first.crash(), second.node.endDaemon("SIGKILL")]);
    // As if the file had grown only after the last check.
    await writeFile(record, earlier);
    await truncate(path, (await stat(path)).size / 2);
    await second.start();
    const { status } = await until("the refusal", (vm) => vm.status?.state === VmState.FAILED);
    assert.match(status?.message ?? "", /disk-data.qcow2 is corrupt/);
    await first.start();
    await until("the VM to be back", (vm) => isWhole(vm) && vm.status?.nodeId === first.id);
    assert.equal(await inGuest("head -n 1 /dev/sda"), "precious\n");
  }));
