/** Backups of a real guest with two copies of its disks, while everything else happens to it. */
import assert from "node:assert/strict";
import { chown, mkdir, readdir, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { archive } from "#test/support/archive-contract.ts";
import { folderTarget, KEY_TEXT, readPart, temporaryFolder } from "#test/support/archive-scene.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const APP = "--image app --memory 128MiB --ready-command true --wait";

async function prepare(context: TestContext, cluster: TestCluster) {
  const folder = await temporaryFolder(context);
  const [place, key] = [newTargetFolder(), join(folder, "key")];
  const scene = {
    caller: cluster.machine(1),
    async run(line: string, ...more: readonly string[]): Promise<string> {
      const words = [...line.split(" "), ...more];
      const { exitCode, stdout, stderr } = await scene.caller.node.cli(words, { timeoutMs: 300_000 });
      assert.equal(exitCode, 0, `${line}: ${stderr}`);
      return stdout;
    },
    inGuest: (vm: string, script: string) => scene.run(`vm exec ${vm} --user root -- sh -c`, script),
    partOf: (id: string, name: string) => readPart(archive, folderTarget(place), folder, id, name),
    /** Does `work` while a backup holds the disks, and waits for a prune of another cluster. Resolves with its ID. */
    async duringBackup(vm: string, work: () => Promise<unknown>): Promise<string> {
      const locks = join(place, "locks");
      const prune = join(locks, `prune-${"0".repeat(16)}-1-1-${"0".repeat(16)}`);
      await rm(locks, { recursive: true, force: true });
      await mkdir(locks);
      const { uid, gid } = await stat(place);
      await chown(locks, uid, gid);
      await writeFile(prune, "");
      const { id, backupId } = await scene.caller.node.json<Pick<BackupJob, "id" | "backupId">>([
        "backup",
        "create",
        vm,
      ]);
      await waitFor("the backup to hold the disks", async () => (await readdir(locks)).length > 1);
      await work();
      await rm(prune);
      await scene.run("backup job wait", id);
      return backupId;
    },
  };
  await writeContainerImage(folder, ["-c", "trap exit QUIT; while :; do sleep 1; done"]);
  await writeFile(key, KEY_TEXT);
  await scene.run("image import app", join(folder, "layers"));
  await scene.run(`backup target create nas ${place} --key-file ${key}`);
  return scene;
}

test("a backup completes beside a copy, and through a snapshot, changes of volumes, a move, a reboot and a failover", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const scene = await prepare(context, cluster);
    const { run, inGuest } = scene;
    await run("volume create data --size 64MiB --copies 2");
    await run("volume create logs --size 64MiB");
    await run(`vm create db --volume data:/data ${APP}`);
    async function protectedNode(): Promise<ClusterMachine> {
      const { nodeIds } = await waitFor("both copies", async () => {
        const { status } = await scene.caller.client(VolumeService).getVolume({ name: "data" });
        return status?.hasAllCopies === true && status;
      });
      return cluster.machineOf(nodeIds[0] ?? "");
    }
    const events: Record<string, (machine: ClusterMachine) => Promise<unknown>> = {
      nothing: async () => {},
      snapshot: () => run("vm snapshot create db one").then(() => run("vm snapshot delete db one")),
      attach: () => run("volume attach logs:/logs db --wait"),
      grow: () => run("volume update data --size 80MiB"),
      move: () => run("vm migrate db --wait"),
      reboot: () => run("vm restart db --wait"),
      daemon: (machine) => machine.killDaemon().then(() => machine.start()),
      async failover(machine) {
        scene.caller = cluster.others(machine)[0] ?? assert.fail("the cluster has other nodes");
        await machine.crash();
        const answers = async () =>
          (await scene.caller.node.cli(["vm", "exec", "db", "--", "sh", "-c", ":"])).exitCode === 0;
        await waitFor("the guest on another node", answers);
      },
    };
    let last = "";
    for (const [name, event] of Object.entries(events)) {
      const machine = await protectedNode();
      // Only the freeze brings it to the disk.
      await inGuest("db", `echo before-${name} >>/data/file`);
      last = await scene.duringBackup("db", async () => {
        await inGuest("db", `echo during-${name} >>/data/file; sync`);
        await event(machine);
      });
      const data = await scene.partOf(last, "data");
      assert.ok(data.includes(`before-${name}`), name);
      if (name === "nothing") assert.ok(!data.includes("during-nothing"), "it shows the moment at which it began");
    }

    const written = Object.keys(events).map((name) => `before-${name}\nduring-${name}\n`);
    assert.equal(await inGuest("db", "cat /data/file"), written.join(""));
    await run("vm delete db --force --wait");
    await run(`backup restore ${last} --as db-2 --wait`);
    assert.equal(await inGuest("db-2", "cat /data/file; grep -c ' /logs ' /proc/mounts"), `${written.join("")}1\n`);
  }));

test("a clone of a template is backed up, running or stopped, and is restored without the template", (context) =>
  withCluster(context, { nodes: 1, driver: "qemu" }, async (cluster) => {
    const { run, inGuest } = await prepare(context, cluster);
    await run(`vm create first ${APP}`);
    await inGuest("first", "echo template >/file");
    await run("template create ready --vm first");
    await run("vm create clone --template ready --wait");
    await inGuest("clone", "echo clone >>/file");
    await run("backup create clone --wait");
    await run("backup restore clone --as beside --wait");
    assert.equal(await inGuest("beside", "cat /file"), "template\nclone\n");
    await inGuest("clone", "echo later >>/file");
    await run("vm stop clone --wait");
    await run("backup create clone --wait");
    for (const vm of ["first", "clone", "beside"]) await run(`vm delete ${vm} --force --purge --wait`);
    await run("template delete ready");
    await run("backup restore clone --wait");
    assert.equal(await inGuest("clone", "cat /file"), "template\nclone\nlater\n");
  }));
